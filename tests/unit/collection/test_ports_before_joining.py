"""A host does not join a cluster whose published ports would take its own."""

import socket

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils import hostfacts, joining_ports

JOIN = {"state": "joined", "join_token": "SWMTKN-1-secret", "remote_addrs": ["10.1.1.1:2377"]}


@pytest.fixture
def port(monkeypatch):
    """A port at which this process listens."""
    monkeypatch.setattr(hostfacts, "engine_facts", lambda _client: {"container_ports": {}})
    monkeypatch.setattr(joining_ports, "find_login", lambda: None)
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server.getsockname()[1]


def published(port, labels=None, role="worker", **fields):
    declared = {"TargetPort": 22, "PublishedPort": port, **fields}
    spec = {"Name": "git", "Labels": labels or {}, "EndpointSpec": {"Ports": [declared]}}
    return joining_ports.encode_ports([{"Spec": spec, "Endpoint": {"Ports": [{"PublishedPort": port}]}}], role)


@pytest.mark.parametrize("check", [False, True])
async def test_the_ports_travel_with_the_tokens(swarm, module, port, check):
    spec = {"Name": "git", "TaskTemplate": {"ContainerSpec": {"Image": "localhost/git"}}}
    spec["EndpointSpec"] = {"Ports": [{"TargetPort": 22, "PublishedPort": port}]}
    assert (await swarm.call("POST", "/services/create", spec))[0] == 201
    tokens = await module("swarm_join_token_info")
    await module("swarm_cluster", state="left", force=True)
    refused = await module("swarm_node", state="joined", tokens=tokens, check=check)
    assert f"service git publishes port {port}" in refused["msg"] and f"port:{port}" in refused["msg"]
    assert not swarm.node.joined


async def test_consent_is_for_one_port_and_a_member_needs_none(door, module, port):
    arguments = {**JOIN, "published_ports": published(port)}
    for allowed in ([], ["port:1"], [f"port:{port}/udp"], ["port"]):
        assert (await module("swarm_cluster", **arguments, allow=allowed))["failed"]
    assert (await module("swarm_cluster", **arguments, allow=[f"port:{port}"]))["changed"]
    assert (await module("swarm_cluster", **arguments))["changed"] is False


async def test_the_port_of_the_login_cannot_be_allowed(door, module, port, monkeypatch):
    monkeypatch.setattr(joining_ports, "find_login", lambda: joining_ports.Port(port, "tcp", "127.0.0.1"))
    refused = await module("swarm_cluster", **JOIN, published_ports=published(port), allow=[f"port:{port}"])
    assert "at which you log in" in refused["msg"] and not door.node.joined


@pytest.mark.parametrize(
    ("labels", "fields", "is_refused"),
    [
        ({}, {"PublishedPort": 0}, True),  # the cluster has chosen it
        ({}, {"PublishMode": "host"}, False),
        ({}, {"Protocol": "udp"}, False),
        ({"swarm.publish.addresses": "192.0.2.9"}, {}, False),
        ({"swarm.publish.addresses": "127.0.0.0/8"}, {}, True),
        ({"swarm.publish.nodes": "node.role==manager"}, {}, False),
        ({"swarm.publish.nodes": "node.role==worker"}, {}, True),
    ],
)
async def test_only_a_port_that_this_host_would_open_counts(module, port, labels, fields, is_refused):
    result = await module("swarm_cluster", **JOIN, published_ports=published(port, labels, **fields), check=True)
    assert result.get("failed", False) is is_refused


async def test_a_value_of_another_origin_is_named(module):
    assert "swarm_join_token_info" in (await module("swarm_cluster", **JOIN, published_ports="2222"))["msg"]
