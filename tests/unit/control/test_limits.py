"""Requests above a limit are refused with the limit; stored objects above one keep working."""

from __future__ import annotations

import subprocess
import sys

import pytest
from msgspec.structs import replace

from swarm_agent.manager.control import cluster, networks, nodes, secrets, services
from swarm_agent.model import limits
from swarm_agent.model.errors import InvalidArgument
from swarm_agent.model.objects import Cluster, Config, Endpoint, Node, Secret, Service
from swarm_agent.model.requests import InitRequest, NetworkCreateRequest
from swarm_agent.model.specs import (
    ConfigSpec,
    DispatcherConfig,
    NodeSpec,
    OrchestrationConfig,
    RaftConfig,
    SecretSpec,
    SwarmSpec,
)
from swarm_agent.node import bootstrap
from tests.docs_commands import ROOT
from tests.unit.control.test_services import RNG, create, ports, spec, store, update  # noqa: F401

# ruff: noqa: F811


def replicas(count):
    return {"Mode": {"Replicated": {"Replicas": count}}}


def labels(count):
    return {str(number): "" for number in range(count)}


async def limited(store, **most):
    wanted = SwarmSpec(labels={f"swarm.limits.{name}": str(number) for name, number in most.items()})
    return await store.update(lambda tx: tx.create(Cluster(id="c", spec=wanted)))


def test_the_guide_shows_the_table_and_the_table_has_every_limit():
    done = subprocess.run([sys.executable, ROOT / "docs" / "limits.py", "--check"], check=False)
    assert done.returncode == 0, "write it anew: python docs/limits.py"
    defined = {value for value in vars(limits).values() if isinstance(value, limits.Limit)}
    assert defined == {limit for group in limits.ALL.values() for limit in group}


@pytest.mark.parametrize(
    ("limit", "where", "parts"),
    [
        (limits.LABELS, "Labels", lambda n: {"Labels": labels(n)}),
        (limits.LABELS, "ContainerSpec.Labels", lambda n: {"container": {"Labels": labels(n)}}),
        (limits.ENV, "Env", lambda n: {"container": {"Env": ["A=1"] * n}}),
        (limits.MOUNTS, "Mounts", lambda n: {"container": {"Mounts": [{"Target": f"/{i}"} for i in range(n)]}}),
        (limits.PORTS, "Ports", lambda n: ports(*range(10_000, 10_000 + n))),
        (
            limits.CONSTRAINTS,
            "Constraints",
            lambda n: {"TaskTemplate": {"Placement": {"Constraints": ["node.id==b"] * n}}},
        ),
        (limits.ENTRIES, "Search", lambda n: {"container": {"DNSConfig": {"Search": ["a"] * n}}}),
        (limits.TEXT, "Args", lambda n: {"container": {"Args": ["x" * n]}}),
        (limits.TEXT, "Labels", lambda n: {"Labels": {"a": "x" * n}}),
        (limits.IMAGE, "Image", lambda n: {"container": {"Image": "x" * n}}),
    ],
)
async def test_a_service_may_reach_a_limit_but_not_pass_it(store, limit, where, parts):
    service = await create(store, spec(**parts(limit.most)))
    for refused in (
        create(store, spec("b", **parts(limit.most + 1))),
        update(store, service, spec(**parts(limit.most + 1))),
    ):
        with pytest.raises(InvalidArgument, match=rf"{where} .*limit.* {limit.show(limit.most)}"):
            await refused
    assert store.view().all(Service) == [service]


async def test_the_largest_service_fits_into_the_log_with_its_previous_spec_and_its_ports(store):
    many = ports(*range(10_000, 10_000 + limits.PORTS.most))
    large = spec(container={"Env": ["x" * 1000] * 310}, **many)
    with pytest.raises(InvalidArgument, match=r"spec .*limit.* 524,288 bytes"):
        await create(store, spec(container={"Env": ["x" * 1000] * 330}, **many))
    service = await update(store, await create(store, large), large)
    endpoint = Endpoint(spec=service.spec.endpoint_spec, ports=service.spec.endpoint_spec.ports)
    assert await store.update(lambda tx: tx.update(replace(service, endpoint=endpoint)))


async def test_tasks_are_counted_over_all_services_and_modes(store):
    await store.update(lambda tx: [tx.create(Node(id=name)) for name in "abc"])
    web = await create(store, spec(**replicas(99_990)))
    await create(store, spec("each", Mode={"Global": {}}))
    await create(store, spec("job", Mode={"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 7}}))
    with pytest.raises(InvalidArgument, match=r"100,001 tasks.* 100,000.*swarm limits tasks"):
        await create(store, spec("more"))
    with pytest.raises(InvalidArgument, match="5,000,010 tasks"):
        await update(store, web, spec(**replicas(5_000_000)))
    await limited(store, tasks=6_000_000)
    await update(store, web, spec(**replicas(5_000_000)))


async def test_a_stored_service_above_the_limits_can_change_shrink_and_go_but_not_grow(store):
    def large(count, variables=11_000, image="a"):
        return spec(container={"Env": ["x" * 50] * variables, "Image": image}, **replicas(count))

    service = await store.update(lambda tx: tx.create(Service(id="s", spec=large(5_000_000))))
    service = await update(store, service, large(5_000_000, image="a:longer"))
    service = await update(store, service, large(200_000))
    for wanted, options in ((large(200_001), {}), (large(1, 11_001), {}), (large(1), {"rollback": "previous"})):
        with pytest.raises(InvalidArgument, match="the limit is"):
            await update(store, service, wanted, **options)
    await store.update(lambda tx: services.remove_service(tx, "s"))
    assert not store.view().all(Service)


@pytest.mark.parametrize(
    ("name", "make"),
    [
        ("services", lambda tx, name: services.create_service(tx, spec(name), RNG)),
        ("secrets", lambda tx, name: secrets.create(tx, Secret, SecretSpec(name=name, data="eA=="), RNG)),
        ("configs", lambda tx, name: secrets.create(tx, Config, ConfigSpec(name=name, data="eA=="), RNG)),
        ("networks", lambda tx, name: networks.create_network(tx, NetworkCreateRequest(name=name), RNG)),
    ],
)
async def test_objects_of_each_kind_are_counted(store, name, make):
    most = 2 if name == "networks" else 1  # ingress
    await limited(store, **{name: most})
    await store.update(lambda tx: make(tx, "first"))
    with pytest.raises(InvalidArgument, match=rf"\b{most + 1} {name}.* {most};.*swarm limits {name}"):
        await store.update(lambda tx: make(tx, "second"))


MANY = labels(limits.LABELS.most + 1)


@pytest.mark.parametrize(
    "change",
    [
        lambda tx: secrets.create(tx, Config, ConfigSpec(name="c", data="eA==", labels=MANY), RNG),
        lambda tx: secrets.relabel(tx, Secret, "s", 1, SecretSpec(name="s", labels=MANY)),
        lambda tx: networks.create_network(tx, NetworkCreateRequest(name="n", labels=MANY), RNG),
        lambda tx: nodes.update_node(
            tx, "n", 1, NodeSpec(labels=MANY, role="worker", availability="active"), can_remove=bool
        ),
    ],
)
async def test_labels_of_other_objects_are_limited(store, change):
    await store.update(lambda tx: [tx.create(Node(id="n")), tx.create(Secret(id="s", spec=SecretSpec(name="s")))])
    with pytest.raises(InvalidArgument, match=r"labels .*5,001.* 5,000"):
        await store.update(change)


@pytest.mark.parametrize(
    ("wanted", "words"),
    [
        (SwarmSpec(orchestration=OrchestrationConfig(task_history_retention_limit=10**6)), r"1,000,000.* 100,000"),
        (SwarmSpec(dispatcher=DispatcherConfig(heartbeat_period=10**15)), r"1,000,000 s.* 86,400 s"),
        (SwarmSpec(raft=RaftConfig(snapshot_interval=10**9)), r"1,000,000,000.* 10,000,000"),
        (SwarmSpec(raft=RaftConfig(election_tick=10**9)), r"1,000,000,000.* 10,000"),
        (SwarmSpec(labels={"swarm.limits.task": "5"}), r"swarm\.limits\.task .*swarm\.limits\.tasks"),
        (SwarmSpec(labels={"swarm.limits.tasks": "0"}), r"swarm\.limits\.tasks: '0'"),
        (SwarmSpec(labels={"swarm.limits.tasks": "1e6"}), r"swarm\.limits\.tasks: '1e6'"),
    ],
)
async def test_settings_are_checked_by_init_and_update(store, wanted, words):
    version = (await limited(store)).version.index
    with pytest.raises(InvalidArgument, match=words):
        bootstrap.with_defaults(InitRequest(spec=wanted))
    with pytest.raises(InvalidArgument, match=words):
        await store.update(lambda tx: cluster.update_cluster(tx, version, wanted, RNG))


async def test_a_stored_setting_above_its_limit_does_not_block_other_changes(store):
    kept = SwarmSpec(orchestration=OrchestrationConfig(task_history_retention_limit=10**6))
    version = (await store.update(lambda tx: tx.create(Cluster(id="c", spec=kept)))).version.index
    changed = await store.update(lambda tx: cluster.update_cluster(tx, version, replace(kept, labels={"a": "b"}), RNG))
    assert changed.spec.labels == {"a": "b"}


@pytest.mark.parametrize("name", ["swarm.task.shm_size", "swarm.task.gpus", "swarm.update.place_within"])
async def test_numbers_in_labels_are_limited(store, name):
    with pytest.raises(InvalidArgument, match=r"limit .*9,223,372,036,854,775,807"):
        await create(store, spec(Labels={name: "9" * 400 + ("s" if "within" in name else "")}))
