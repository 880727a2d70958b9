"""A service cannot publish the ports that the cluster uses, also when they are not the default ones."""

import json

import pytest

from swarm_agent.api.calls import handle
from swarm_agent.api.message import Request
from swarm_agent.model.objects import Service
from tests.unit.node.whole_node import init_request


async def publish(manager, path, port, protocol, **query):
    """Send a service that publishes the port, and return the error message, if any."""
    spec = {
        "Name": "web",
        "TaskTemplate": {"ContainerSpec": {"Image": "alpine"}},
        "EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": port, "Protocol": protocol}]},
    }
    headers = {"content-type": "application/json"}
    request = Request(method="POST", path=path, query=query, headers=headers, body=json.dumps(spec).encode())
    return json.loads((await handle(manager, request)).body).get("message", "")


@pytest.mark.parametrize(("use", "protocol"), [("gossip", "tcp"), ("gossip", "udp"), ("management", "tcp")])
async def test_a_configured_port_cannot_be_published(hosts, use, protocol):
    node = await hosts.make(gossip_port=8000)
    await node.init(init_request())
    manager = node.manager()
    port = 8000 if use == "gossip" else manager.state.listen_port
    refusal = f"port '{port}/{protocol}' is reserved for the cluster"

    assert refusal in await publish(manager, "/services/create", port, protocol)
    assert await publish(manager, "/services/create", 7946, protocol) == ""
    version = manager.store.view().by_name(Service, "web").version.index
    assert refusal in await publish(manager, "/services/web/update", port, protocol, version=str(version))
