"""The label swarm.publish.ports gives single ports their addresses. It and its peers need feature level 4."""

import pytest
from msgspec.structs import replace

from swarm_agent.manager.control import levels
from swarm_agent.model.errors import InvalidArgument
from swarm_agent.model.levels import CURRENT
from swarm_agent.model.objects import Network
from swarm_agent.model.service.extensions import PUBLISH_PORTS, port_addresses
from swarm_agent.model.specs import NetworkSpec
from tests.memory_store import memory_store
from tests.unit.control.test_services import create, spec


def publishing(name, label, *numbers):
    ports = [{"PublishedPort": number, "TargetPort": 80} for number in numbers]
    return spec(name, Labels={PUBLISH_PORTS: label}, EndpointSpec={"Ports": ports})


def test_a_port_keeps_its_address_when_the_cluster_chooses_its_number():
    given = publishing("web", "127.0.0.1::80", 80, 0)
    ports = [replace(given.endpoint_spec.ports[0], published_port=number) for number in (80, 30000)]
    assert [port_addresses(given.labels, given.endpoint_spec, port) for port in ports] == [(), ("127.0.0.1/32",)]


@pytest.mark.parametrize(
    ("label", "numbers", "words"),
    [
        ("127.0.0.1:82:80", [83], r"82:80/tcp .*ingress"),
        ("localhost:82:80", [82], r"localhost.*IPv4"),
        ("127.0.0.1:81:80", [81], "'81' is already in use"),
        ("192.0.2.1:81:80, 192.0.2.1:90:80", [81, 90], "'90' is already in use"),
        ("192.0.2.1:81:80", [81, 22], r"'22/tcp'.* SSH"),
    ],
)
async def test_each_port_is_checked_with_its_own_addresses(label, numbers, words):
    store = memory_store()
    await store.update(lambda tx: levels.raise_to(tx, CURRENT))
    await store.update(lambda tx: tx.create(Network(id="i", spec=NetworkSpec(name="ingress", ingress=True))))
    await create(store, publishing("first", "127.0.0.1:81:80", 81, 90))
    with pytest.raises(InvalidArgument, match=words):
        await create(store, publishing("second", label, *numbers))
