"""A front door in this process, with a real in-memory store, a fake node and a fake engine on a unix socket."""

from __future__ import annotations

import asyncio
import json
import random
import re
import socket
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import aiohttp
import msgspec
from aiohttp import web

from swarm_agent.api.engine_queries import EngineClient
from swarm_agent.api.frontdoor import FrontDoor
from swarm_agent.api.listener import listen
from swarm_agent.api.message import Request, Response
from swarm_agent.identity.settings import Settings
from swarm_agent.manager.control.cluster import complete_spec
from swarm_agent.manager.events import History
from swarm_agent.manager.feeds import HostReports
from swarm_agent.manager.releases.look import LeaderParts
from swarm_agent.manager.releases.loop import ReleaseLoop
from swarm_agent.model import errors
from swarm_agent.model.errors import Conflict, Unauthorized, Unavailable
from swarm_agent.model.objects import (
    Cluster,
    EngineDescription,
    JoinTokens,
    ManagerStatus,
    Network,
    Node,
    NodeDescription,
    NodeStatus,
)
from swarm_agent.model.requests import InitRequest, JoinRequest
from swarm_agent.model.session import ManagerPeer
from swarm_agent.model.specs import NetworkSpec, NodeSpec, Platform, Resources
from swarm_agent.model.volume.volume_messages import NeededImage
from swarm_agent.network.report import MeshReport
from swarm_agent.node.introspection import Introspection
from swarm_agent.pki.row_signatures import new_key
from swarm_agent.status.tag_checks import TagChecker
from swarm_agent.store.store import Store
from tests.engine_answers.recordings import read_error
from tests.memory_store import memory_store

NODE_ID = "node00000000000000000000a"
CLUSTER_ID = "cluster000000000000000000"


class Announcements(dict[NeededImage, list[str]]):
    """The nodes to which each image was announced."""

    def announce(self, needed: NeededImage, node_ids: list[str]) -> None:
        self[needed] = node_ids


@dataclass
class Manager:
    store: Store
    is_leader: bool = True
    leader_addr: str = "10.1.1.1:2377"
    node_id: str = NODE_ID
    gossip_port: int = 7946
    needed: set[str] = field(default_factory=set)  # managers without which there is no quorum
    authorities: set[str] = field(default_factory=set)  # URLs of external CAs that answer
    heard: set[str] = field(default_factory=set)  # nodes that are alive in gossip
    images: Announcements = field(default_factory=Announcements)
    history: History = field(init=False)
    tag_checker: TagChecker = field(init=False)

    def __post_init__(self) -> None:
        self.history = History(self.store)
        self.tag_checker = TagChecker(self.store, lambda: self.is_leader, None)

    @property
    def takes_writes(self) -> bool:
        return self.is_leader

    def liveness(self, node_id: str) -> bool:
        return node_id in self.heard

    def can_remove(self, node_id: str) -> bool:
        return node_id not in self.needed

    async def reaches_external(self, root: str, urls: Sequence[str]) -> bool:
        return not self.authorities.isdisjoint(urls)

    def is_raft_member(self, node_id: str) -> bool:
        node = self.store.view().get(Node, node_id)
        return node is not None and node.manager_status is not None


@dataclass
class SmallNode:
    """A fake ClusterNode on an in-memory store. Like the real node, it creates the first objects in `init`."""

    role: Manager | None = None
    local_state: str = "inactive"
    node_id: str = ""
    node_addr: str = ""
    error: str = ""
    joined: list[JoinRequest] = field(default_factory=list)
    refusals: list[Exception] = field(default_factory=list)  # errors that the next joins raise
    engines: dict[str, Path] = field(default_factory=dict)  # engine sockets of other nodes, by node id

    settings: Settings = field(default_factory=Settings)
    attachments: Any = None
    volumes: Any = None
    worker: Any = None
    image_upkeep: Any = None
    logs: Any = None
    faults: list[Any] = field(default_factory=list)
    asked: list[Request] = field(default_factory=list)  # requests sent to the leader

    api_socket: str = ""
    releases: ReleaseLoop | None = None

    async def carry_out_releases(self) -> None:
        """Run the one control loop without which no command can change a stack."""
        await self.stop_releases()
        if self.role is not None and self.api_socket:
            around = LeaderParts(random.SystemRandom(), HostReports(), self.role.gossip_port, self.role.liveness)
            self.releases = ReleaseLoop(self.role.store, around, clock=time.time_ns, api_socket=self.api_socket)
            await self.releases.start()

    async def stop_releases(self) -> None:
        if self.releases is not None:
            await self.releases.stop()

    async def ask_leader(self, data: bytes) -> bytes:
        self.asked.append(msgspec.msgpack.decode(data, type=Request))
        return msgspec.msgpack.encode(Response(status=201, body=b'{"ID":"x"}\n'))

    async def mesh_report(self) -> MeshReport:
        raise Unavailable(errors.NOT_IN_SWARM)

    def traffic(self, service_id: str) -> object:
        raise Unavailable(errors.NOT_IN_SWARM)

    def require_membership(self):
        raise Unavailable(errors.NOT_IN_SWARM)

    def samples(self) -> dict[str, object]:
        raise Unavailable(errors.NOT_IN_SWARM)

    @property
    def fault(self):
        return self.error, ""

    @property
    def introspection(self) -> Introspection:
        return Introspection(lambda: None, lambda: self.local_state)

    @property
    def is_manager(self) -> bool:
        return self.role is not None

    def manager(self) -> Manager:
        if self.role is None:
            raise Unavailable(errors.NOT_IN_SWARM if self.local_state == "inactive" else errors.NOT_A_MANAGER)
        return self.role

    def remote_managers(self) -> list[ManagerPeer]:
        return [ManagerPeer(NODE_ID, "10.1.1.1:2377")] if self.local_state == "active" else []

    async def connect_engine(self, node_id: str, *, agent: bool = False) -> socket.socket:
        if node_id not in self.engines:
            raise Unavailable(f"node {node_id} is not available")
        sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        await asyncio.get_running_loop().sock_connect(sock, str(self.engines[node_id]))
        return sock

    async def init(self, request: InitRequest) -> str:
        if self.local_state != "inactive":
            raise Unavailable(errors.SWARM_EXISTS)
        role = Manager(memory_store())
        spec = complete_spec(request.spec)
        await role.store.update(lambda tx: [tx.create(obj) for obj in first_objects(spec)])
        self.role, self.local_state = role, "active"
        self.node_id, self.node_addr = NODE_ID, "10.1.1.1"
        await self.carry_out_releases()
        return NODE_ID

    async def join(self, request: JoinRequest) -> None:
        if self.local_state != "inactive":
            raise Unavailable(errors.SWARM_EXISTS)
        if self.refusals:
            refusal = self.refusals.pop(0)
            if str(refusal) == errors.JOIN_TIMEOUT:  # the node keeps trying to join
                self.local_state = "pending"
            raise refusal
        self.joined.append(request)
        self.local_state, self.node_id = "active", "node00000000000000000000b"

    async def recover_quorum(self, request: object) -> None:
        self.manager()
        raise Conflict("this cluster has a leader")

    async def survey_backup(self, path: object, secret: bytes) -> None:
        raise Conflict("this host is no worker")

    recover_from_backup = survey_backup

    async def unlock(self, text: str) -> None:
        if self.local_state != "locked":
            self.manager()
            raise Conflict(errors.NOT_LOCKED)
        if text != "SWMKEY-1-good":
            raise Unauthorized(errors.WRONG_UNLOCK_KEY)
        self.local_state = "active"

    async def leave(self, force: bool) -> None:
        if self.local_state == "inactive":
            raise Unavailable(errors.NO_SWARM)
        self.role, self.local_state, self.node_id = None, "inactive", ""


def first_objects(spec: Any) -> list[Any]:
    """Return the cluster, the first node and the ingress network."""
    cluster = Cluster(
        id=CLUSTER_ID,
        spec=spec,
        default_addr_pool=["10.0.0.0/8"],
        subnet_size=24,
        data_path_port=4789,
        join_tokens=JoinTokens(worker="SWMTKN-1-digest-worker", manager="SWMTKN-1-digest-manager"),
        ca_cert="root",
        ca_key="private",
        row_key=new_key(),
    )
    ingress = Network(id="ingress000000000000000000", spec=NetworkSpec(name="ingress", ingress=True, scope="swarm"))
    return [cluster, make_node(NODE_ID, "first", role="manager"), ingress]


def make_node(id_: str, hostname: str, *, role: str = "worker", state: str = "ready") -> Node:
    return Node(
        id=id_,
        spec=NodeSpec(role=role, availability="active"),
        description=NodeDescription(
            hostname=hostname,
            platform=Platform(architecture="x86_64", os="linux"),
            resources=Resources(nano_cpus=2_000_000_000, memory_bytes=2**31),
            engine=EngineDescription(engine_version="20.10.24"),
        ),
        status=NodeStatus(state=state, addr="10.1.1.1"),
        manager_status=ManagerStatus(leader=True, reachability="reachable", addr="10.1.1.1:2377")
        if role == "manager"
        else None,
    )


@dataclass
class Door:
    """A running front door, with helpers that send requests to it."""

    path: Path
    node: SmallNode
    session: aiohttp.ClientSession
    engine: EngineClient

    @property
    def store(self) -> Store:
        return self.node.manager().store

    async def call(
        self, method: str, path: str, body: Any = None, *, headers: dict[str, str] | None = None
    ) -> tuple[int, Any]:
        """Return the status and the body: decoded JSON, text, or None if the body is empty."""
        data = json.dumps(body).encode() if body is not None and not isinstance(body, bytes) else body
        headers = {"Content-Type": "application/json", **(headers or {})} if data is not None else headers or {}
        async with self.session.request(method, f"http://door{path}", data=data, headers=headers) as reply:
            text = await reply.text()
        if not text:
            return reply.status, None
        if reply.content_type == "application/json":
            return reply.status, json.loads(text)
        return reply.status, text

    async def raw(self, data: bytes, *, end: bool = False) -> bytes:
        """Send raw bytes and return everything that the front door sends until it closes the connection."""
        reader, writer = await asyncio.open_unix_connection(str(self.path))
        writer.write(data)
        if end:
            writer.write_eof()
        answer = await reader.read()
        writer.close()
        return answer


@asynccontextmanager
async def open_door(folder: Path, engine_socket: Path, node: SmallNode | None = None) -> AsyncIterator[Door]:
    node = node if node is not None else SmallNode()
    engine = EngineClient(str(engine_socket))
    path = folder / "docker.sock"
    door = FrontDoor(node, engine, listen(path, "docker"))
    await door.start()
    session = aiohttp.ClientSession(connector=aiohttp.UnixConnector(str(path)))
    is_small = isinstance(node, SmallNode)  # a real node runs its own loops
    if is_small:
        node.api_socket = str(path)
        await node.carry_out_releases()
    try:
        yield Door(path, node, session, engine)
    finally:
        if is_small:
            await node.stop_releases()
        await session.close()
        await door.stop()
        await engine.close()


# --- an engine for the pass-through tests ----------------------------------------------------------------------------

ENGINE_HEADERS = {
    "Api-Version": "1.41",
    "Server": "Docker/20.10.24 (linux)",
    "Ostype": "linux",
    "Docker-Experimental": "false",
}
Raw = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


@asynccontextmanager
async def raw_engine(path: Path, talk: Raw) -> AsyncIterator[None]:
    """Run a fake engine that handles each connection with `talk`, for tests of the raw bytes."""
    tasks: set[asyncio.Task[None]] = set()

    async def connection(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        tasks.add(task)
        try:
            await talk(reader, writer)
        except (ConnectionError, asyncio.IncompleteReadError):
            pass
        finally:
            writer.close()

    server = await asyncio.start_unix_server(connection, str(path))
    try:
        yield
    finally:
        server.close()
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


@dataclass
class HttpEngine:
    """A fake engine with the few calls that merged responses need. Tests can create and remove its networks."""

    networks: list[dict[str, Any]] = field(default_factory=list)
    seen: list[tuple[str, str, str]] = field(default_factory=list)
    events: asyncio.Queue[dict[str, Any] | None] = field(default_factory=asyncio.Queue)
    listeners: int = 0
    api_version: str = ENGINE_HEADERS["Api-Version"]
    containers: list[dict[str, Any]] = field(default_factory=list)
    unused: list[str] = field(default_factory=lambda: ["leftover"])  # networks that it would prune

    def __post_init__(self) -> None:
        for name, driver in (("bridge", "bridge"), ("host", "host"), ("none", "null")):
            self.add(name, driver)

    def add(self, name: str, driver: str = "bridge", labels: dict[str, str] | None = None) -> str:
        id_ = f"{random.Random(name).getrandbits(256):064x}"
        self.networks.append({"Name": name, "Id": id_, "Scope": "local", "Driver": driver, "Labels": labels or {}})
        return id_

    async def handle(self, request: web.Request) -> web.StreamResponse:
        path = re.sub(r"^/v1\.\d+", "", request.path)
        self.seen.append((request.method, path, request.query_string))
        if path == "/events":
            return await self._tell(request)
        if path == "/_ping":
            headers = {**ENGINE_HEADERS, "Api-Version": self.api_version, "Builder-Version": "1"}
            return web.Response(text="OK", headers=headers)
        try:
            headers = {**ENGINE_HEADERS, "Api-Version": self.api_version}
            return web.json_response(await self._answer(request, path), headers=headers)
        except LookupError as missing:
            return web.json_response({"message": str(missing.args[0])}, status=404, headers=ENGINE_HEADERS)
        except (ValueError, TypeError) as error:  # the engine rejects a malformed request
            return web.json_response({"message": str(error)}, status=400, headers=ENGINE_HEADERS)

    async def _tell(self, request: web.Request) -> web.StreamResponse:
        """Stream the events that are put into `events`, until None. An invalid filter gets an error instead."""
        if "refused" in request.query_string:
            return web.json_response({"message": "invalid filter 'refused'"}, status=400, headers=ENGINE_HEADERS)
        reply = web.StreamResponse(headers={**ENGINE_HEADERS, "Content-Type": "application/json"})
        await reply.prepare(request)
        self.listeners += 1
        try:
            while (event := await self.events.get()) is not None:
                await reply.write(json.dumps(event).encode() + b"\n")
        finally:
            self.listeners -= 1
        return reply

    def _create(self, wanted: dict[str, Any]) -> Any:
        driver = wanted.get("Driver", "bridge")
        if driver == "old-global":  # a multi-host plugin on an engine before version 23
            raise ValueError('datastore for scope "global" is not initialized')
        id_ = self.add(wanted["Name"], driver)
        self.networks[-1]["Scope"] = "global" if driver == "global" else "local"
        return {"Id": id_, "Warning": ""}

    async def _answer(self, request: web.Request, path: str) -> Any:
        if path == "/networks":
            return self.networks
        if path == "/containers/json" and (self.containers or "all" in request.query):
            return self.containers
        if path == "/networks/create":
            return self._create(await request.json())
        if path == "/networks/prune":
            return {"NetworksDeleted": self.unused or None}
        if path.startswith("/networks/"):
            for item in self.networks:
                if item["Id"] == path.rpartition("/")[2]:
                    return item | {"Containers": {}}
            raise LookupError(f"network {path} not found")
        if re.fullmatch(r"/images/[^/]+:[^/]+/json", path):  # so the answer for /distribution/ counts
            raise LookupError(read_error("20.10-classic", "inspect a missing image")[1]["message"])
        if path == "/version":
            return {"ApiVersion": "1.41", "Version": "20.10.24"}
        if path == "/info":
            return {"ID": "engine", "Swarm": {"LocalNodeState": "inactive"}}
        return {"engine": path}


@asynccontextmanager
async def http_engine(path: Path) -> AsyncIterator[HttpEngine]:
    engine = HttpEngine()
    runner = web.ServerRunner(web.Server(engine.handle), shutdown_timeout=0.1)
    await runner.setup()
    await web.UnixSite(runner, str(path)).start()
    try:
        yield engine
    finally:
        await runner.cleanup()
