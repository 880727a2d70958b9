"""Creating and connecting plain containers: the requests that the engine gets for a cluster network."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web

from swarm_agent.api.plain_containers import _endpoint
from swarm_agent.identity.settings import Settings
from swarm_agent.model.errors import NotFound, PermissionDenied
from swarm_agent.model.objects import Network
from swarm_agent.model.specs import NetworkSpec
from swarm_agent.network.plan.names import NETWORK_LABEL
from tests.unit.api.kit import Door, open_door

OPEN = Network(id="open" + "0" * 21, spec=NetworkSpec(name="open"))


@dataclass
class Place:
    task_id: str = "place1"
    engine_network: str = "net-here"
    ip: str = "10.0.1.7"
    mac: str = "02:42:0a:00:01:07"
    resolvers: tuple[str, ...] = ("10.0.1.2",)
    ip6: str = ""


class Attachments:
    """Fake managers. The network `open` is attachable, `closed` is not, and no other network exists."""

    def __init__(self) -> None:
        self.bound: list[tuple[str, str]] = []
        self.released: list[str] = []
        self.asked: list[str] = []
        self.wanted: list[str] = []
        self.left: list[str] = []
        self.networks: list[Network] = []
        self.steady = asyncio.Lock()

    async def attach(self, network: str, address: str = "") -> Place:
        self.asked.append(network)
        self.wanted.append(address)
        if network == "closed":
            raise PermissionDenied("network closed not manually attachable")
        if network != "open":
            raise NotFound(f"network {network} not found")
        return Place()

    async def bind(self, task_id: str, container_id: str) -> None:
        self.bound.append((task_id, container_id))

    async def release(self, task_id: str) -> None:
        self.released.append(task_id)

    async def changed(self, container_id: str) -> None:
        self.left.append(container_id)


class Engine:
    """A fake engine that records requests. `refuse` makes create and connect fail."""

    def __init__(self) -> None:
        self.seen: list[tuple[str, Any]] = []
        self.refuse = False
        self.refuses = "?"  # requests whose path ends with this fail
        self.on: dict[str, Any] = {}  # the container's networks
        self.running = False

    async def handle(self, request: web.Request) -> web.StreamResponse:
        path = request.path.removeprefix("/v1.41").removeprefix("/v1.44")
        headers = {"Api-Version": "1.44"}
        if path == "/networks":
            networks = [
                {"Name": "mine", "Id": "f" * 64, "Labels": {}},
                {"Name": "net-here", "Id": "e" * 64, "Labels": {NETWORK_LABEL: OPEN.id}},
            ]
            return web.json_response(networks, headers=headers)
        if request.method == "GET":
            shown = {"Id": "c0ffee", "Name": "/box", "State": {"Running": self.running}}
            return web.json_response({**shown, "NetworkSettings": {"Networks": self.on}}, headers=headers)
        self.seen.append((path, await request.json()))
        if self.refuse or path.endswith(self.refuses):
            return web.json_response({"message": "No such image: x"}, status=404, headers=headers)
        return web.json_response({"Id": "c0ffee"}, status=201 if path.endswith("create") else 200, headers=headers)


@pytest.fixture
async def engine(tmp_path: Path) -> AsyncIterator[Engine]:
    engine = Engine()
    runner = web.ServerRunner(web.Server(engine.handle), shutdown_timeout=0.1)
    await runner.setup()
    await web.UnixSite(runner, str(tmp_path / "engine.sock")).start()
    yield engine
    await runner.cleanup()


@pytest.fixture
async def door(engine: Engine, tmp_path: Path) -> AsyncIterator[Door]:
    async with open_door(tmp_path, tmp_path / "engine.sock") as door:
        door.node.local_state = "active"  # a worker
        door.node.attachments = Attachments()
        door.node.settings = Settings()
        yield door


def created(network: str, **endpoint: Any) -> dict[str, Any]:
    """Return the body that `docker run --network NET` sends."""
    return {
        "Image": "alpine",
        "HostConfig": {"NetworkMode": network, "Memory": 1 << 40},
        "NetworkingConfig": {"EndpointsConfig": {network: endpoint}},
    }


async def test_a_label_of_a_service_gets_a_warning(door, engine):
    body = {"Image": "alpine", "Labels": {"swarm.http.host": "a.test", "swarm.task.socket": "engine", "team": "a"}}
    status, answer = await door.call("POST", "/v1.41/containers/create", body)
    assert (status, answer["Id"], engine.seen) == (201, "c0ffee", [("/containers/create", body)])
    [warning] = answer["Warnings"]
    assert "swarm.http.host" in warning and "plain container" in warning


async def test_a_volume_with_a_label_of_a_service_is_refused(door, engine):
    status, answer = await door.call("POST", "/v1.41/volumes/create", {"Labels": {"swarm.volumes": "managed"}})
    assert (
        status == 400
        and "swarm.volumes" in answer["message"]
        and "on a volume" in answer["message"]
        and engine.seen == []
    )
    for body in ({"Name": "data", "Labels": None}, {"Name": "data", "Labels": {"swarm.tier": "fast"}, "Other": 1}):
        assert (await door.call("POST", "/v1.41/volumes/create", body))[0] == 201
        assert engine.seen.pop() == ("/volumes/create", body)


async def test_the_engine_gets_the_local_network_name_and_the_allocated_address(door, engine):
    body = created("open", Aliases=["pair"])
    assert await door.call("POST", "/v1.41/containers/create?name=box", body) == (201, {"Id": "c0ffee"})
    ((path, sent),) = engine.seen
    assert path == "/containers/create"
    assert sent == {
        "Image": "alpine",
        "Labels": {"swarm.agent.dns": "10.0.1.2"},
        "MacAddress": "02:42:0a:00:01:07",
        "HostConfig": {"NetworkMode": "net-here", "Memory": 1 << 40, "Dns": ["10.0.1.2"]},
        "NetworkingConfig": {
            "EndpointsConfig": {"net-here": {"Aliases": ["pair"], "IPAMConfig": {"IPv4Address": "10.0.1.7"}}}
        },
    }
    assert door.node.attachments.bound == [("place1", "c0ffee")]
    assert door.node.attachments.released == []


async def test_newer_engines_get_the_mac_with_the_network(door, engine):
    await door.call("POST", "/v1.44/containers/create", created("open"))
    ((_, sent),) = engine.seen
    assert sent["NetworkingConfig"]["EndpointsConfig"]["net-here"]["MacAddress"] == "02:42:0a:00:01:07"
    assert "MacAddress" not in sent


@pytest.mark.parametrize("network", ["mine", "f" * 12, "bridge", "default", "host", "container:abc", "nowhere"])
async def test_requests_for_non_cluster_networks_pass_unchanged(door, engine, network):
    body = {**created(network), "Weird": {"order": [3, 1, 2]}}
    assert (await door.call("POST", "/v1.41/containers/create", body))[0] == 201
    assert json.dumps(engine.seen[0][1]) == json.dumps(body)
    assert door.node.attachments.bound == []


async def test_a_users_own_dns_servers_are_kept(door, engine):
    body = created("open")
    body["HostConfig"]["Dns"] = ["9.9.9.9"]
    await door.call("POST", "/v1.41/containers/create", body)
    assert engine.seen[0][1]["HostConfig"]["Dns"] == ["9.9.9.9"]


async def test_a_network_that_is_not_attachable_is_refused(door, engine):
    text = (
        "Could not attach to network closed: rpc error: code = PermissionDenied desc = "
        "network closed not manually attachable"
    )
    assert await door.call("POST", "/v1.41/containers/create", created("closed")) == (403, {"message": text})
    answer = await door.call("POST", "/v1.41/networks/closed/connect", {"Container": "box"})
    assert answer == (403, {"message": text})
    assert engine.seen == []


async def test_the_attachment_is_released_when_the_engine_refuses(door, engine):
    engine.refuse = True
    assert (await door.call("POST", "/v1.41/containers/create", created("open")))[0] == 404
    assert (await door.call("POST", "/v1.41/networks/open/connect", {"Container": "box"}))[0] == 404
    assert door.node.attachments.released == ["place1", "place1"]
    assert door.node.attachments.bound == []


async def test_a_requested_address_is_passed_to_the_managers(door):
    body = created("open", IPAMConfig={"IPv4Address": "10.0.1.99"})
    assert (await door.call("POST", "/v1.41/containers/create", body))[0] == 201
    config = {"Container": "box", "EndpointConfig": {"IPAMConfig": {"IPv4Address": "10.0.1.98"}}}
    assert (await door.call("POST", "/v1.41/networks/open/connect", config))[0] == 200
    assert door.node.attachments.wanted == ["10.0.1.99", "10.0.1.98"]


@pytest.mark.parametrize(
    ("given", "text"),
    [
        ({"IPv4Address": "odd"}, "invalid IPv4 address: odd"),
        ({"IPv6Address": "fd00::9"}, "use --ip"),
    ],
)
async def test_invalid_ipv4_and_explicit_ipv6_addresses_are_rejected(door, given, text):
    status, answer = await door.call("POST", "/v1.41/containers/create", created("open", IPAMConfig=given))
    assert status == 400 and text in answer["message"]
    assert door.node.attachments.asked == []


@pytest.mark.parametrize("config", ["x", 7, [1], {"IPAMConfig": "x"}, {"Aliases": 5}, {"Aliases": [5]}])
async def test_malformed_endpoint_settings_give_400(door, engine, config):
    for path, body in (
        ("networks/open/connect", {"Container": "box", "EndpointConfig": config}),
        ("networks/open/disconnect", {"Container": [config]}),
        ("containers/create", {"NetworkingConfig": {"EndpointsConfig": {"open": config}}}),
    ):
        status, answer = await door.call("POST", f"/v1.41/{path}", body)
        assert status == 400 and answer["message"].startswith("invalid JSON: ")
    assert engine.seen == []


async def test_connecting_and_disconnecting(door, engine):
    config = {"Container": "box", "EndpointConfig": {"Aliases": ["late"]}}
    assert (await door.call("POST", "/v1.41/networks/open/connect", config))[0] == 200
    assert engine.seen[0] == (
        "/networks/net-here/connect",
        {
            "Container": "box",
            "EndpointConfig": {"Aliases": ["late"], "IPAMConfig": {"IPv4Address": "10.0.1.7"}},
        },
    )
    assert door.node.attachments.bound == [("place1", "c0ffee")]
    await door.call("POST", "/v1.41/networks/open/disconnect", {"Container": "box"})
    assert engine.seen[1] == ("/networks/net-here/disconnect", {"Container": "box"})
    assert door.node.attachments.left == ["box"]


async def test_a_container_that_has_not_started_gets_more_aliases_and_keeps_its_address(door, engine):
    """Regression: the engine reported success but kept the old aliases."""
    place = {"IPAMConfig": {"IPv4Address": "10.0.1.7"}, "Aliases": ["first"]}
    engine.on = {"net-here": place}
    config = {"Container": "box", "EndpointConfig": {"Aliases": ["late"], "IPAMConfig": {}}}
    assert (await door.call("POST", f"/v1.41/networks/{OPEN.id}/connect", config))[0] == 200
    assert engine.seen == [
        ("/networks/net-here/disconnect", {"Container": "box"}),
        ("/networks/net-here/connect", {"Container": "box", "EndpointConfig": {**place, "Aliases": ["first", "late"]}}),
    ]
    assert door.node.attachments.asked == []
    config["EndpointConfig"]["IPAMConfig"] = {"IPv4Address": "10.0.1.9"}
    status, answer = await door.call("POST", f"/v1.41/networks/{OPEN.id}/connect", config)
    assert status == 409 and "10.0.1.7" in answer["message"] and "net-here" in answer["message"]


async def test_a_container_is_reconnected_when_its_new_settings_are_refused(door, engine):
    engine.on = {"net-here": {"Aliases": ["first"]}}
    engine.refuses = "/connect"
    config = {"Container": "box", "EndpointConfig": {"Aliases": ["?"]}}
    assert (await door.call("POST", f"/v1.41/networks/{OPEN.id}/connect", config))[0] == 404
    assert engine.seen[-1] == (
        "/networks/net-here/connect",
        {"Container": "box", "EndpointConfig": {"Aliases": ["first"]}},
    )


async def test_a_running_container_is_connected_once(door, engine):
    engine.on, engine.running = {"net-here": {}}, True
    answer = await door.call("POST", f"/v1.41/networks/{OPEN.id}/connect", {"Container": "box"})
    assert answer == (409, {"message": "box is already attached to network net-here"})
    assert engine.seen == [] and door.node.attachments.asked == []


async def test_a_network_is_found_by_name_when_its_engine_name_differs(door, engine):
    """The engine's network is named after the id while the name is in use, for example by a removed network."""
    door.node.attachments.networks = [Network(id=OPEN.id, spec=NetworkSpec(name="front"))]
    await door.call("POST", "/v1.41/networks/front/disconnect", {"Container": "box"})
    assert engine.seen == [("/networks/net-here/disconnect", {"Container": "box"})]


@pytest.mark.parametrize(("forced", "status"), [(True, 200), (False, 404)])
async def test_the_load_balancer_can_be_disconnected_by_force_as_in_swarm(door, engine, forced, status):
    """Before community.docker removes a network, it disconnects every endpoint that the network lists."""
    engine.refuse = True  # the engine has no such endpoint
    body = {"Container": "open-endpoint", "Force": forced}
    assert (await door.call("POST", "/v1.41/networks/open/disconnect", body))[0] == status


async def test_the_engines_own_networks_are_connected_by_the_engine(door, engine):
    await door.call("POST", "/v1.41/networks/mine/connect", {"Container": "box"})
    await door.call("POST", "/v1.41/networks/mine/disconnect", {"Container": "box"})
    assert [path for path, _ in engine.seen] == ["/networks/mine/connect", "/networks/mine/disconnect"]
    assert door.node.attachments.asked == []


def test_an_attachment_to_an_ipv6_network_has_both_addresses() -> None:
    place = Place(ip6="fd00:1::7")
    assert _endpoint({}, place, (1, 41))["IPAMConfig"] == {"IPv4Address": "10.0.1.7", "IPv6Address": "fd00:1::7"}


async def test_a_cluster_network_wins_over_a_local_id_that_starts_with_its_name(door, engine):
    await door.call("POST", "/v1.41/containers/create", created("ff"))
    assert door.node.attachments.asked == ["ff"]
    assert engine.seen[0][1] == created("ff")  # the cluster has no such network, so the engine resolves the prefix


AGENT = "/run/swarm-agent/docker.sock"
OTHER_MOUNTS = {
    "Binds": ["/var/run:/host", "/var/run/docker.sock", "/tmp/s:/var/run/docker.sock", 7],
    "Mounts": [{"Type": "volume", "Source": "/run/docker.sock"}, {"Type": "bind", "Source": "run/docker.sock"}, None],
}


@pytest.mark.parametrize("in_cluster", [True, False])
@pytest.mark.parametrize("path", ["/var/run/docker.sock", "/run/docker.sock", "//var/run/../run/docker.sock/"])
async def test_a_mount_of_the_engines_socket_gives_the_agents(door: Door, engine: Engine, path, in_cluster) -> None:
    def body(source: str) -> dict[str, Any]:
        mount = {"Type": "bind", "Source": source, "Target": "/run/docker.sock"}
        binds = [f"{source}:/var/run/docker.sock:ro", *OTHER_MOUNTS["Binds"]]
        return {"Image": "x", "HostConfig": {"Binds": binds, "Mounts": [mount, *OTHER_MOUNTS["Mounts"]]}}

    if not in_cluster:
        door.node.local_state, door.node.attachments = "inactive", None
    assert (await door.call("POST", "/containers/create", body(path)))[0] == 201
    assert engine.seen == [("/containers/create", body(AGENT))]


async def test_a_label_keeps_the_engines_socket(door: Door, engine: Engine) -> None:
    body = {"Labels": {"swarm.task.socket": "engine"}, "HostConfig": {"Binds": ["/run/docker.sock:/s"]}}
    await door.call("POST", "/containers/create", body)
    refused = await door.call("POST", "/containers/create", {**body, "Labels": {"swarm.task.socket": "plain"}})
    assert refused == (400, {"message": "label swarm.task.socket: 'plain' is not one of agent, engine"})
    assert engine.seen == [("/containers/create", body)]
