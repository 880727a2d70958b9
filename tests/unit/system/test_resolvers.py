"""Which DNS servers containers use."""

from __future__ import annotations

import msgspec
import pytest

from swarm_agent.dataplane.container_names import configure_container, resolvers
from swarm_agent.dataplane.data_plane import DataPlane
from swarm_agent.dataplane.dns.service import CustomResolvers
from swarm_agent.identity.settings import Settings
from swarm_agent.identity.state import SavedState
from swarm_agent.model.network import predefined
from swarm_agent.model.network.rows import AddressRow, EndpointRow
from swarm_agent.model.objects import NetworkAttachment, Task
from swarm_agent.model.session import Assignments
from swarm_agent.model.specs import ContainerSpec, DNSConfig, TaskSpec
from swarm_agent.worker.engine_calls import Container


@pytest.fixture
def plane() -> DataPlane:
    state = SavedState(
        node_id="n1", cluster_id="c1", role="worker", listen="127.0.0.1", listen_port=2377, advertise="127.0.0.1",
        advertise_port=2377, data_path="127.0.0.1", managers=[],
    )  # fmt: skip
    return DataPlane(state, Settings())


def test_containers_use_this_hosts_dns_first_and_the_next_hosts_as_fallback() -> None:
    places = {"b": "10.0.1.2", "a": "10.0.1.1", "d": "10.0.1.4", "c": "10.0.1.3"}
    assert resolvers(["10.0.1.3"], places, "c") == ["10.0.1.3", "10.0.1.4", "10.0.1.1"]
    assert resolvers(["10.0.1.3", "10.0.2.3"], places, "c") == ["10.0.1.3", "10.0.2.3", "10.0.1.4"]
    assert resolvers(["1", "2", "3", "4"], places, "c") == ["1", "2", "3", "4"]
    assert resolvers(["10.0.1.3"], {}, "c") == ["10.0.1.3"]


async def test_a_services_own_dns_servers_resolve_names_outside_the_cluster(plane: DataPlane) -> None:
    """Regression: only these servers were asked, so the service's tasks could not resolve other services."""
    container = ContainerSpec(image="x", dns_config=DNSConfig(nameservers=["9.9.9.9"]))
    tasks = [Task(id="own", spec=TaskSpec(container_spec=container)), Task(id="plain")]
    plane.assigned(Assignments(complete=True, tasks=tasks))
    for number, task in enumerate(tasks, 7):
        await plane.activate(EndpointRow(task.id, "s", "s", 1, "c", (AddressRow("n1", f"10.0.1.{number}", ""),)))
    assert plane.names.upstreams_of("10.0.1.7") == CustomResolvers(("9.9.9.9",))
    assert plane.names.upstreams_of("10.0.1.8") is None
    plane.assigned(Assignments(gone_tasks=["own"]))
    assert plane.names.upstreams_of("10.0.1.7") is None


async def test_a_task_on_the_engines_bridge_has_a_way_out(plane: DataPlane) -> None:
    local = NetworkAttachment(network=predefined.NETWORKS["bridge"])
    plane.assigned(Assignments(complete=True, tasks=[Task(id="t", networks_attachments=[local])]))
    await plane.activate(EndpointRow("t", "s", "s", 1, "c", (AddressRow("n1", "10.0.1.7", ""),)))
    assert plane.names.upstreams_of("10.0.1.7") == CustomResolvers((), way_out=True)


async def test_a_container_has_a_way_out_while_a_local_network_gives_it_a_gateway(plane: DataPlane) -> None:
    plane.names.own = {"n1": "10.0.1.2/24"}
    await plane.activate(EndpointRow("t", "", "", 0, "c", (AddressRow("n1", "10.0.1.7", ""),)))
    for gateway, expected in (("172.18.0.1", CustomResolvers((), way_out=True)), ("", None)):
        networks = {
            "ours": {"IPAddress": "10.0.1.7", "Gateway": "10.0.1.2"},
            "local": {"IPAddress": "172.18.0.2", "Gateway": gateway},
        }
        told = {"Id": "c", "HostConfig": {"Dns": ["10.0.1.2"]}, "NetworkSettings": {"Networks": networks}}
        await configure_container(msgspec.convert(told, Container), plane.names)
        assert plane.names.upstreams_of("10.0.1.7") == expected
