"""The managers refuse new labels that would have no effect, and keep working with those of older releases."""

from __future__ import annotations

import random
import re
from typing import Any

import pytest
from msgspec.structs import replace

from swarm_agent.manager.control import cluster, labels, levels, networks, nodes, runs, secrets, services
from swarm_agent.model.errors import FailedPrecondition, InvalidArgument
from swarm_agent.model.levels import CURRENT
from swarm_agent.model.objects import Cluster, Config, Node, Secret, Service
from swarm_agent.model.requests import InitRequest, NetworkCreateRequest
from swarm_agent.model.service.runs import RunRequest
from swarm_agent.model.specs import ConfigSpec, NodeSpec, SecretSpec, ServiceSpec, SwarmSpec
from swarm_agent.model.stack.deployments import KeptService
from swarm_agent.node import bootstrap
from swarm_agent.store.tx import Tx
from tests.memory_store import memory_store
from tests.unit.control.test_services import spec

RNG = random.Random(1)
NEAR_MISS = {"swarm.https.allow": "192.0.2.0/24"}
ON_CONTAINERS = {"swarm.publish.addresses": "127.0.0.1", "swarm.task.shm_size": "1g"}


def mounting(given: dict[str, str]) -> dict[str, Any]:
    return {"Mounts": [{"Type": "volume", "Source": "data", "Target": "/data", "VolumeOptions": {"Labels": given}}]}


def wrong_in_all_places(replicas: int = 1) -> ServiceSpec:
    container = {"Labels": ON_CONTAINERS, **mounting({"swarm.backup.keep": "7"})}
    return spec(Labels=NEAR_MISS, container=container, Mode={"Replicated": {"Replicas": replicas}})


@pytest.fixture
async def tx() -> Tx:
    tx = memory_store().draft()
    tx.create(Cluster(id="cluster", spec=SwarmSpec(name="default")))
    return tx


def stored_unchecked(tx: Tx, given: ServiceSpec) -> None:
    service = services.create_service(tx, spec(), RNG)
    tx.update(replace(service, spec=given))


def update(tx: Tx, given: ServiceSpec, **options: str) -> Service:
    service = tx.by_name(Service, "web")
    assert service is not None
    return services.update_service(tx, "web", service.version.index, given, RNG, **options)


@pytest.mark.parametrize(
    ("given", "part", "words"),
    [
        (spec(Labels=NEAR_MISS), "Labels", r"swarm\.https\.allow .*swarm\.http\.allow\?"),
        (spec(Labels={"Swarm.Job.Cron": "@daily"}), "Labels", r"Swarm\.Job\.Cron .*swarm\.job\.cron\?"),
        (spec(Labels={"swarm.task.size": "1g"}), "Labels", r"swarm\.task\.size .*swarm\.task\.devices,"),
        (spec(Labels={"swarm.images": "off"}), "Labels", r"swarm\.images .*swarm_cluster"),
        (
            spec(container={"Labels": ON_CONTAINERS}),
            "Labels",
            r"swarm\.publish\.addresses .*containers.*deploy\.labels",
        ),
        (spec(container=mounting({"swarm.volumes": "managed"})), "Mounts", r"swarm\.volumes .*a volume"),
    ],
)
def test_a_wrong_label_is_refused_in_a_new_service_and_in_an_update(
    tx: Tx, given: ServiceSpec, part: str, words: str
) -> None:
    with pytest.raises(InvalidArgument, match=words) as refusal:
        services.create_service(tx, given, RNG)
    assert refusal.value.part == part
    services.create_service(tx, spec(), RNG)
    with pytest.raises(InvalidArgument, match=words):
        update(tx, given)


def test_containers_may_have_a_copy_of_a_label_and_their_own_choice_of_socket(tx: Tx) -> None:
    container = {"Labels": {**ON_CONTAINERS, "swarm.task.socket": "engine"}}
    service = services.create_service(tx, spec(Labels=ON_CONTAINERS, container=container), RNG)
    assert labels.service_warnings(service.spec) == []
    changed = update(tx, spec(Labels={**ON_CONTAINERS, "swarm.task.shm_size": "2g"}, container=container))
    assert re.search(r"swarm\.task\.shm_size .*containers", labels.service_warnings(changed.spec)[0])


def test_another_tools_label_gets_a_warning(tx: Tx) -> None:
    service = services.create_service(tx, spec(Labels={"swarm.cronjob.enable": "true", "team": "a"}), RNG)
    (warning,) = labels.service_warnings(service.spec)
    assert "swarm.cronjob.enable" in warning and "not known" in warning


def test_an_older_service_can_be_scaled_run_corrected_and_rolled_back(tx: Tx) -> None:
    stored_unchecked(tx, wrong_in_all_places())
    scaled = update(tx, wrong_in_all_places(replicas=3))
    assert len(labels.service_warnings(scaled.spec)) == 4
    job, _warnings = runs.create(tx, RunRequest(service="web"), RNG)
    assert job.spec.labels["swarm.run.of"] == "web"
    corrected = update(tx, spec())
    assert update(tx, corrected.spec, rollback="previous").spec == scaled.spec


def test_a_new_value_of_a_stored_near_miss_is_refused(tx: Tx) -> None:
    stored_unchecked(tx, spec(Labels=NEAR_MISS))
    with pytest.raises(InvalidArgument, match=r"swarm\.https\.allow .*swarm\.http\.allow\?"):
        update(tx, spec(Labels={"swarm.https.allow": "10.0.0.0/8"}))


def test_the_rollback_of_a_stack_brings_back_what_its_history_has(tx: Tx) -> None:
    network = NetworkCreateRequest(name="back", driver="overlay", labels=NEAR_MISS)
    tx.create(KeptService(id="kept", spec=wrong_in_all_places(), networks={"id": network}))
    assert networks.create_network(tx, network, RNG).spec.labels == NEAR_MISS
    assert services.create_service(tx, wrong_in_all_places(), RNG).spec.labels == NEAR_MISS
    with pytest.raises(InvalidArgument, match=r"swarm\.https\.allow .*swarm\.http\.allow\?"):
        services.create_service(tx, replace(wrong_in_all_places(), name="other"), RNG)
    with pytest.raises(InvalidArgument, match=r"swarm\.https\.allow .*swarm\.http\.allow,"):
        networks.create_network(tx, replace(network, name="other"), RNG)


def test_a_label_is_refused_below_its_level(tx: Tx) -> None:
    given = spec(Labels={"swarm.deploy.reversible": "true"})
    with pytest.raises(FailedPrecondition, match=r"swarm.deploy.reversible .*level 9"):
        services.create_service(tx, given, RNG)
    services.create_service(tx, spec(), RNG)
    with pytest.raises(FailedPrecondition, match=r"swarm.deploy.reversible .*level 9"):
        update(tx, given)
    levels.raise_to(tx, CURRENT)
    assert labels.service_warnings(update(tx, given).spec) == []


@pytest.mark.parametrize(("kind", "kind_of_spec"), [(Secret, SecretSpec), (Config, ConfigSpec)])
def test_secrets_and_configs(tx: Tx, kind: Any, kind_of_spec: Any) -> None:
    wrong = kind_of_spec(name="users", data="YQ==", labels={"swarm.http.basic_auth": "users"})
    with pytest.raises(InvalidArgument, match=r"no effect .*secret"):
        secrets.create(tx, kind, wrong, RNG)
    created = secrets.create(tx, kind, replace(wrong, labels={}), RNG)
    with pytest.raises(InvalidArgument, match=r"no effect .*secret"):
        secrets.relabel(tx, kind, "users", created.version.index, wrong)


def test_nodes(tx: Tx) -> None:
    old = NodeSpec(role="worker", availability="active", labels={"swarm.https.router": "true"})
    node = tx.create(Node(id="node", spec=old))

    def change(given: NodeSpec) -> Node:
        return nodes.update_node(tx, "node", node.version.index, given, can_remove=lambda _id: True)

    with pytest.raises(InvalidArgument, match=r"swarm\.publish\.addresses .*a node"):
        change(replace(old, labels={"swarm.publish.addresses": "10.0.0.5"}))
    assert change(replace(old, availability="drain")).spec.labels == old.labels


def test_the_cluster(tx: Tx) -> None:
    wrong = SwarmSpec(labels={"swarm.image": "off"})
    with pytest.raises(InvalidArgument, match=r"swarm\.images\?"):
        bootstrap.with_defaults(InitRequest(spec=wrong))
    present = cluster.get_cluster(tx)
    with pytest.raises(InvalidArgument, match=r"swarm\.images\?"):
        cluster.update_cluster(tx, present.version.index, wrong, RNG)
    present = tx.update(replace(present, spec=wrong))
    assert bootstrap.with_defaults(InitRequest(spec=wrong, force_new_cluster=True)).spec.labels == wrong.labels
    assert cluster.update_cluster(tx, present.version.index, wrong, RNG).spec.labels == wrong.labels
