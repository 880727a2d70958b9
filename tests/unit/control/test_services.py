"""Creating, updating, rolling back and removing services, on a store in memory."""

from __future__ import annotations

import random
from typing import Any

import msgspec
import pytest
from msgspec.structs import replace

from swarm_agent.manager.control import services
from swarm_agent.model.errors import (
    AlreadyExists,
    BadRequest,
    ClusterError,
    FailedPrecondition,
    InvalidArgument,
    NotFound,
    OutOfSequence,
    Unimplemented,
)
from swarm_agent.model.objects import Endpoint, Network, Secret, Service
from swarm_agent.model.specs import EndpointSpec, NetworkSpec, SecretSpec, ServiceSpec
from swarm_agent.store.store import Store
from tests.memory_store import memory_store

RNG = random.Random(1)


def spec(name: str = "web", **parts: Any) -> ServiceSpec:
    """Build a spec from API JSON. `container` holds `ContainerSpec` fields; other keywords are API field names."""
    container = {"Image": "alpine:latest", **parts.pop("container", {})}
    template = {"ContainerSpec": container, **parts.pop("TaskTemplate", {})}
    return msgspec.convert({"Name": name, "TaskTemplate": template, **parts}, ServiceSpec)


def ports(*published: int, mode: str = "ingress", protocol: str = "tcp", resolution: str = "vip") -> dict[str, Any]:
    items = [{"TargetPort": 80, "PublishedPort": port, "PublishMode": mode, "Protocol": protocol} for port in published]
    return {"EndpointSpec": {"Mode": resolution, "Ports": items}}


@pytest.fixture
async def store() -> Store:
    store = memory_store()
    ingress = Network(id="ingress1", spec=NetworkSpec(name="ingress", ingress=True))
    await store.update(lambda tx: tx.create(ingress))
    return store


async def create(store: Store, wanted: ServiceSpec, **options: Any) -> Service:
    return await store.update(lambda tx: services.create_service(tx, wanted, RNG, **options))


async def update(store: Store, service: Service, wanted: ServiceSpec, **options: Any) -> Service:
    version = options.pop("version", service.version.index)
    return await store.update(lambda tx: services.update_service(tx, service.id, version, wanted, RNG, **options))


async def test_a_service_gets_a_random_name_and_one_replica_by_default(store: Store) -> None:
    service = await create(store, spec(""))
    adjective, _, surname = service.spec.name.partition("_")
    assert adjective and surname
    assert service.spec.mode.replicated is not None and service.spec.mode.replicated.replicas == 1


async def test_omitted_sections_are_not_filled_in(store: Store) -> None:
    service = await create(store, spec())
    assert service.spec.update_config is None
    assert service.spec.task_template.restart_policy is None
    assert service.spec.endpoint_spec is None
    assert service.spec.task_template.runtime == "container"
    assert service.spec.task_template.container_spec is not None
    assert service.spec.task_template.container_spec.isolation == "default"


async def test_omitted_fields_of_a_given_section_get_swarms_defaults(store: Store) -> None:
    parts = {"UpdateConfig": {"Parallelism": 2}, "EndpointSpec": {"Ports": [{"TargetPort": 80}]}}
    service = await create(store, spec(TaskTemplate={"RestartPolicy": {}}, **parts))
    config = service.spec.update_config
    assert config is not None and (config.failure_action, config.order) == ("pause", "stop-first")
    endpoint = service.spec.endpoint_spec
    assert endpoint is not None and endpoint.mode == "vip"
    assert (endpoint.ports[0].protocol, endpoint.ports[0].publish_mode) == ("tcp", "ingress")
    policy = service.spec.task_template.restart_policy
    assert policy is not None and (policy.condition, policy.max_attempts) == ("any", 0)


async def test_names_are_unique_regardless_of_case(store: Store) -> None:
    await create(store, spec("web"))
    text = "name conflicts with an existing object: service WEB already exists"
    with pytest.raises(AlreadyExists, match=text):
        await create(store, spec("WEB"))


@pytest.mark.parametrize(
    ("first", "second", "how"),
    [
        (ports(80), ports(80), "as an ingress port"),
        (ports(80), ports(80, mode="host"), "as an ingress port"),
        (ports(80, mode="host"), ports(80), "as a host-published port"),
    ],
)
async def test_a_published_port_belongs_to_one_service(
    store: Store, first: dict[str, Any], second: dict[str, Any], how: str
) -> None:
    service = await create(store, spec("one", **first))
    with pytest.raises(InvalidArgument) as caught:
        await create(store, spec("two", **second))
    assert str(caught.value) == f"port '80' is already in use by service 'one' ({service.id}) {how}"
    assert store.view().by_name(Service, "two") is None


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (ports(80, mode="host"), ports(80, mode="host")),
        (ports(80), ports(80, protocol="udp")),
        (ports(80), ports(81)),
        (ports(0), ports(0)),
    ],
)
async def test_ports_that_do_not_conflict_are_accepted(store: Store, first: Any, second: Any) -> None:
    await create(store, spec("one", **first))
    await create(store, spec("two", **second))


async def test_services_bound_to_different_addresses_share_a_port(store: Store) -> None:
    def bound(name: str, address: str) -> ServiceSpec:
        return replace(spec(name, **ports(80)), labels={"swarm.publish.addresses": address})

    await create(store, bound("one", "10.0.0.5"))
    second = await create(store, bound("two", "10.0.0.6"))
    with pytest.raises(InvalidArgument, match="port '80' is already in use by service 'one'"):
        await update(store, second, bound("two", "10.0.0.5"))


@pytest.mark.parametrize(
    ("published", "protocol", "reason"),
    [
        (2377, "tcp", r"reserved .*cluster"),
        (7946, "udp", r"reserved .*cluster"),
        (4789, "udp", r"reserved .*cluster"),
        (22, "tcp", r"reserved .*SSH.*swarm\.publish\.addresses"),
    ],
)
async def test_ports_that_hosts_need_cannot_be_published(
    store: Store, published: int, protocol: str, reason: str
) -> None:
    with pytest.raises(InvalidArgument, match=f"'{published}/{protocol}' .*{reason}"):
        await create(store, spec("one", **ports(published, protocol=protocol)))
    other = "udp" if protocol == "tcp" and published == 2377 else "sctp"
    await create(store, spec("two", **ports(published, protocol=other)))


async def test_the_ssh_port_can_be_published_on_specific_addresses(store: Store) -> None:
    gitlab = replace(spec("gitlab", **ports(22)), labels={"swarm.publish.addresses": "10.0.0.9"})
    assert await create(store, gitlab)


async def test_a_port_that_the_allocator_chose_is_taken_too(store: Store) -> None:
    service = await create(store, spec("one", **ports(0)))
    declared = service.spec.endpoint_spec.ports[0]
    endpoint = replace(service.endpoint, ports=[replace(declared, published_port=30000)])
    await store.update(lambda tx: tx.update(replace(service, endpoint=endpoint)))
    with pytest.raises(InvalidArgument, match="port '30000' is already in use"):
        await create(store, spec("two", **ports(30000)))


async def test_an_update_keeps_the_previous_spec_and_changes_the_spec_version(store: Store) -> None:
    first = await create(store, spec())
    second = await update(store, first, spec(container={"Image": "alpine:3"}))
    assert second.previous_spec == first.spec
    assert second.previous_spec_version == first.spec_version
    assert second.spec_version != first.spec_version
    assert second.update_status is None
    third = await update(store, second, spec(container={"Image": "alpine:4"}))
    assert third.spec_version not in (first.spec_version, second.spec_version)


async def test_an_update_of_an_older_version_is_out_of_sequence(store: Store) -> None:
    first = await create(store, spec())
    await update(store, first, spec(container={"Image": "alpine:3"}))
    with pytest.raises(OutOfSequence) as caught:
        await update(store, first, spec(container={"Image": "alpine:4"}))
    assert caught.value.message == "rpc error: code = Unknown desc = update out of sequence"


async def test_a_managers_write_between_read_and_update_does_not_refuse_the_update(store: Store) -> None:
    """Example: after `docker service create -d`, the service gets its addresses during `docker service scale`."""
    read = await create(store, spec())
    allocated = await store.update(lambda tx: tx.update(replace(read, endpoint=Endpoint(spec=EndpointSpec()))))
    scaled = await update(store, read, spec(container={"Image": "alpine:3"}))
    assert scaled.endpoint == allocated.endpoint
    assert scaled.spec_version != allocated.spec_version
    await store.update(lambda tx: tx.update(scaled))
    with pytest.raises(OutOfSequence):  # the spec has changed since this was read
        await update(store, allocated, spec())


async def test_only_one_of_two_updates_of_the_same_version_in_a_batch_succeeds(store: Store) -> None:
    import asyncio

    service = await create(store, spec())
    results = await asyncio.gather(
        *(update(store, service, spec(container={"Image": f"alpine:{n}"})) for n in (1, 2)), return_exceptions=True
    )
    assert sorted(type(result).__name__ for result in results) == ["OutOfSequence", "Service"]


async def test_a_manual_rollback_swaps_the_specs_and_sets_the_update_status(store: Store) -> None:
    first = await create(store, spec())
    second = await update(store, first, spec(container={"Image": "alpine:3"}))
    third = await update(store, second, second.spec, rollback="previous")
    assert (third.spec, third.previous_spec) == (first.spec, second.spec)
    assert (third.spec_version, third.previous_spec_version) == (first.spec_version, second.spec_version)
    status = third.update_status
    assert status is not None and status.started_at is not None
    assert (status.state, status.message) == ("rollback_started", "manually requested rollback")


async def test_there_is_nothing_to_roll_back_to_after_create(store: Store) -> None:
    service = await create(store, spec())
    with pytest.raises(FailedPrecondition) as caught:
        await update(store, service, service.spec, rollback="previous")
    assert str(caught.value) == f"service {service.id} does not have a previous spec"


@pytest.mark.parametrize(
    ("change", "error", "text"),
    [
        ({"name": "other"}, Unimplemented, "renaming services is not supported"),
        ({"name": ""}, Unimplemented, "renaming services is not supported"),
        ({"Mode": {"Global": {}}}, Unimplemented, "service mode change is not allowed"),
        ({"Mode": {"Global": {}, "Replicated": {}}}, BadRequest, "must specify only one service mode"),
    ],
)
async def test_swarm_refuses_these_changes(
    store: Store, change: dict[str, Any], error: type[ClusterError], text: str
) -> None:
    service = await create(store, spec())
    with pytest.raises(error, match=text):
        await update(store, service, spec(**change))


async def test_legacy_top_level_networks_cannot_be_changed(store: Store) -> None:
    service = await create(store, spec(Networks=[{"Target": "host"}]))
    with pytest.raises(Unimplemented, match="networks must be migrated to TaskSpec before being changed"):
        await update(store, service, spec(Networks=[{"Target": "bridge"}]))
    assert await update(store, service, spec(Networks=[{"Target": "host"}], Labels={"a": "b"}))


async def test_updating_a_job_starts_a_new_iteration(store: Store) -> None:
    service = await create(store, spec(Mode={"ReplicatedJob": {"MaxConcurrent": 3}}))
    assert service.job_status is not None and service.job_status.job_iteration.index == 0
    job = service.spec.mode.replicated_job
    assert job is not None and job.total_completions == 3
    changed = await update(store, service, service.spec)
    assert changed.job_status is not None and changed.job_status.job_iteration.index == 1
    assert changed.job_status.last_execution > service.job_status.last_execution


async def test_credentials_stay_when_an_update_sends_none(store: Store) -> None:
    first = await create(store, spec(), registry_auth="secret")
    second = await update(store, first, first.spec)
    assert second.registry_auth == "secret"
    assert (await update(store, second, first.spec, registry_auth="new")).registry_auth == "new"


async def test_a_network_given_by_name_is_stored_by_id(store: Store) -> None:
    await store.update(lambda tx: tx.create(Network(id="net1", spec=NetworkSpec(name="back"))))
    service = await create(store, spec(TaskTemplate={"Networks": [{"Target": "back"}, {"Target": "bridge"}]}))
    assert [network.target for network in service.spec.task_template.networks] == ["net1", "bridge"]


@pytest.mark.parametrize(
    ("target", "error", "text"),
    [
        ("nope", NotFound, "network nope not found"),
        ("ingress", InvalidArgument, 'Service cannot be explicitly attached to the ingress network "ingress"'),
    ],
)
async def test_networks_that_cannot_be_used(store: Store, target: str, error: type[ClusterError], text: str) -> None:
    with pytest.raises(error, match=text):
        await create(store, spec(TaskTemplate={"Networks": [{"Target": target}]}))


@pytest.mark.parametrize("target", ["host", "none"])
async def test_host_and_none_exclude_other_networks_and_ingress_ports(store: Store, target: str) -> None:
    def on(*targets: str) -> dict[str, Any]:
        return {"TaskTemplate": {"Networks": [{"Target": name} for name in targets]}}

    with pytest.raises(InvalidArgument, match=rf"network {target} .*combined"):
        await create(store, spec(**on(target, "bridge")))
    with pytest.raises(InvalidArgument, match=rf"ingress mode .*network {target}"):
        await create(store, spec(**on(target), **ports(8080)))
    await create(store, spec(**on(target), **ports(8080, mode="host")))


async def test_publishing_needs_the_ingress_network(store: Store) -> None:
    await store.update(lambda tx: tx.delete(Network, "ingress1"))
    with pytest.raises(FailedPrecondition, match="service needs ingress network, but no ingress network is present"):
        await create(store, spec(**ports(80)))
    await create(store, spec(**ports(80, mode="host")))


async def test_secrets_must_exist_under_both_id_and_name(store: Store) -> None:
    await store.update(lambda tx: tx.create(Secret(id="s1", spec=SecretSpec(name="one", data="aGk="))))

    def refs(*pairs: tuple[str, str]) -> ServiceSpec:
        items = [{"File": {"Name": f"f{id_}"}, "SecretID": id_, "SecretName": name} for id_, name in pairs]
        return spec(container={"Secrets": items})

    with pytest.raises(InvalidArgument, match="secret not found: two"):
        await create(store, refs(("s1", "two")))
    with pytest.raises(InvalidArgument, match="secrets not found: x, y"):
        await create(store, refs(("s8", "x"), ("s9", "y")))
    await create(store, refs(("s1", "one")))


async def test_removing_frees_name_and_port_at_once(store: Store) -> None:
    await create(store, spec(**ports(80)))
    await store.update(lambda tx: services.remove_service(tx, "web"))
    await create(store, spec(**ports(80)))


async def test_an_ambiguous_id_prefix_is_refused(store: Store) -> None:
    for id_ in ("abc1", "abc2"):
        await store.update(lambda tx, id_=id_: tx.create(Service(id=id_, spec=spec(f"n{id_}"))))
    with pytest.raises(BadRequest) as caught:
        await store.update(lambda tx: services.remove_service(tx, "abc"))
    assert str(caught.value) == "service abc is ambiguous (2 matches found)"
    with pytest.raises(NotFound) as missing:
        await store.update(lambda tx: services.remove_service(tx, "x"))
    assert str(missing.value) == "service x not found"
