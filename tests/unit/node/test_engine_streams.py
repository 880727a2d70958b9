"""Byte streams to the engines of nodes, over real TLS on loopback: leader, follower, worker and access control."""

from __future__ import annotations

import asyncio
import datetime
import socket
from contextlib import asynccontextmanager
from pathlib import Path
from unittest.mock import Mock

import aiohttp
import pytest

from swarm_agent.model.errors import Unavailable
from swarm_agent.model.objects import Cluster, Node
from swarm_agent.model.session import OpenStream
from swarm_agent.model.specs import NodeSpec
from swarm_agent.pki import authority, tls
from swarm_agent.pki.authority import Authority, Identity
from swarm_agent.pki.files import NodeCertificate
from swarm_agent.rpc.engine_streams import EngineStreams
from swarm_agent.rpc.server import engine_streams
from swarm_agent.rpc.server.server import ManagementServer
from tests.memory_store import memory_store
from tests.unit.node.two_managers import listen

NOW = datetime.datetime.now(datetime.UTC)


class World:
    """A leader "m1" that runs the management server, and members that receive its messages as if in a session."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.root = Authority.create(NOW)
        self.store = memory_store()
        self.cluster_id = "cluster1"
        self.leader_addr = ""
        self.dispatcher = self
        self.server = ManagementServer(self)
        self.address = ""
        self.members: dict[str, EngineStreams] = {}
        self.asked: list[tuple[str, OpenStream]] = []

    def send(self, node_id: str, message: OpenStream) -> bool:
        self.asked.append((node_id, message))
        if node_id in self.members:
            self.members[node_id].serve(message, self.address)
        return node_id in self.members

    def certificate(self, node_id: str, role: str) -> NodeCertificate:
        key = authority.new_key()
        request = authority.new_signing_request(key)
        cert = self.root.issue(request, Identity(node_id, role, "cluster1"), NOW, datetime.timedelta(days=1))
        return NodeCertificate(self.root.cert, cert, key)

    def context(self, node_id: str, role: str):
        return tls.client_context(self.certificate(node_id, role))

    def member(self, node_id: str, role: str = "worker") -> EngineStreams:
        context = self.context(node_id, role)
        self.members[node_id] = EngineStreams(
            self.folder / f"{node_id}.sock", self.folder / f"{node_id}.agent", lambda: context
        )
        return self.members[node_id]

    async def status(self, path: str, node_id: str, role: str) -> int:
        """The HTTP status that the management server returns to this member."""
        async with (
            aiohttp.ClientSession() as http,
            http.get(f"https://{self.address}{path}", ssl=self.context(node_id, role)) as reply,
        ):
            return reply.status


@pytest.fixture
async def world(tmp_path):
    world = World(tmp_path)
    cluster = Cluster(id="cluster1", ca_cert=world.root.cert, ca_key=world.root.key)
    managers = [Node(id=f"m{number}", spec=NodeSpec(role="manager")) for number in (1, 2, 3)]
    await world.store.update(lambda tx: [tx.create(obj) for obj in (cluster, *managers)])
    world.address = await listen(world.server, world.certificate("m1", "manager"))
    yield world
    for member in world.members.values():
        await member.stop()
    await world.server.stop()
    await world.store.close()


@asynccontextmanager
async def engine(world: World, node_id: str, talk):
    """Run a server on the node's engine socket."""
    server = await asyncio.start_unix_server(talk, str(world.folder / f"{node_id}.sock"))
    try:
        yield
    finally:
        server.close()


async def echo(reader, writer):
    """Read the input to its end, then return it in upper case."""
    writer.write((await reader.read()).upper())
    writer.close()


async def talk(sock: socket.socket, data: bytes) -> bytes:
    reader, writer = await asyncio.open_connection(sock=sock)
    writer.write(data)
    await writer.drain()
    writer.write_eof()
    async with asyncio.timeout(10):
        answer = await reader.read()
    writer.close()
    return answer


async def test_the_leader_reaches_a_workers_engine_and_each_direction_closes_separately(world):
    world.member("w1")
    async with engine(world, "w1", echo):
        assert await talk(await world.server.streams.open("w1"), b"hello") == b"HELLO"


async def test_a_node_that_closes_together_with_its_last_message_causes_no_error(world, caplog):
    asked = asyncio.Queue()
    world.members["w1"] = Mock(EngineStreams, serve=lambda message, _: asked.put_nowait(message))
    opening = asyncio.create_task(world.server.streams.open("w1"))
    url = f"https://{world.address}/v1/stream/{(await asked.get()).id}"
    async with aiohttp.ClientSession() as http:
        node = await http.ws_connect(url, ssl=world.context("w1", "worker"))
        answer = asyncio.create_task(talk(await opening, b""))
        assert await node.receive_bytes() == b""
        await node.send_bytes(b"")
        await node.send_frame(b"", aiohttp.WSMsgType.CLOSE)
        node._conn.transport.close()  # ends TLS without waiting for the answer
        assert await answer == b""
    await world.server.stop()
    assert "Traceback" not in caplog.text


async def test_a_follower_reaches_a_workers_engine_through_the_leader(world):
    world.member("w1")
    follower = world.member("m2", "manager")
    async with engine(world, "w1", echo):
        assert await talk(await follower.through(world.address, "w1"), b"hello") == b"HELLO"


async def test_a_manager_also_reaches_the_agents_of_other_nodes(world):
    world.member("w1")
    follower = world.member("m2", "manager")
    agent = await asyncio.start_unix_server(echo, str(world.folder / "w1.agent"))
    assert await talk(await world.server.streams.open("w1", agent=True), b"hello") == b"HELLO"
    assert await talk(await follower.through(world.address, "w1", agent=True), b"hello") == b"HELLO"
    agent.close()


async def test_megabytes_pass_unchanged(world):
    world.member("w1")
    follower = world.member("m2", "manager")
    data = bytes(range(256)) * 20_000
    async with engine(world, "w1", echo):
        assert await talk(await follower.through(world.address, "w1"), data) == data.upper()


async def test_an_answer_arrives_although_the_engine_did_not_take_the_whole_upload(world):
    async def refuse(reader, writer):
        await reader.read(10)
        writer.write(b"too much")
        writer.close()

    world.member("w1")
    async with engine(world, "w1", refuse):
        near = await world.server.streams.open("w1")
        loop = asyncio.get_running_loop()
        await loop.sock_sendall(near, bytes(10_000))
        async with asyncio.timeout(10):
            assert await loop.sock_recv(near, 100) == b"too much"
            assert await loop.sock_recv(near, 100) == b""
        near.close()


async def test_the_engine_connection_closes_when_the_client_disconnects(world):
    left = asyncio.Event()

    async def wait(reader, writer):
        await reader.read()
        left.set()
        writer.close()

    world.member("w1")
    follower = world.member("m2", "manager")
    async with engine(world, "w1", wait):
        near = await follower.through(world.address, "w1")
        near.close()
        async with asyncio.timeout(10):
            await left.wait()


async def test_a_node_without_a_session_is_not_available(world, monkeypatch):
    monkeypatch.setattr(engine_streams, "OPEN_TIMEOUT", 0.3)
    with pytest.raises(Unavailable, match="node w9 is not available"):
        await world.server.streams.open("w9")
    follower = world.member("m2", "manager")
    with pytest.raises(Unavailable, match="node w9 is not available"):
        await follower.through(world.address, "w9")


async def test_a_worker_may_not_ask_for_streams(world):
    assert await world.status("/v1/engine/m1", "w1", "worker") == 403


async def test_a_stream_is_only_for_the_node_that_was_asked(world):
    world.members["w1"] = None  # the node gets the request but never connects
    world.send = lambda node_id, message: world.asked.append((node_id, message)) or True
    waiting = asyncio.create_task(world.server.streams.open("w1"))
    await asyncio.sleep(0)
    stream_id = world.asked[0][1].id
    assert await world.status(f"/v1/stream/{stream_id}", "w2", "worker") == 403
    assert await world.status("/v1/stream/guessed", "w1", "worker") == 404
    waiting.cancel()
    await asyncio.gather(waiting, return_exceptions=True)
    world.members.clear()
    assert await world.status(f"/v1/stream/{stream_id}", "w1", "worker") == 404
