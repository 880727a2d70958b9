"""Output reaches a reader that stalls, or the command fails. Sockets, TLS, agents and the command's process are real.

The engine is a stand-in with the real one's fault: it drops what it has not buffered soon after the process's end.
"""

import asyncio
import contextlib
import json
import os
import random
import socket
from types import SimpleNamespace

import pytest
from aiohttp import ClientWSTimeout, client, web

from swarm_agent.api import process_output, proxy
from swarm_agent.api.logs import frame
from swarm_agent.system.engine import connect
from swarm_cli.project import attach
from swarm_client.api.errors import ClientError
from swarm_client.transport.streams import open_stream
from tests.unit.api.kit import open_door, raw_engine

from .test_engine_streams import engine, world  # noqa: F401

pytestmark = pytest.mark.real_time

PATIENCE = 1.0  # the real engine has 2 s
DUMP = random.Random(1).randbytes(40_000_000)
UPGRADED = b"HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"


class LossyEngine:
    """Its exec prints the file `path`."""

    def __init__(self, path):
        self.path, self.pid, self.taken = path, 0, 0
        self.has_ended, self.has_closed = asyncio.Event(), asyncio.Event()

    async def talk(self, reader, writer):
        head = await reader.readuntil(b"\r\n\r\n")
        if b"/start" in head or b"/attach" in head:
            await self._run(writer)
            return
        if self.has_ended.is_set():
            await self.has_closed.wait()  # the engine holds the process's lock
        state = {"Running": not self.has_ended.is_set(), "Pid": self.pid}
        body = json.dumps({"State": state} if b"/containers/" in head else state).encode()
        writer.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))

    async def _run(self, writer):
        writer.write(UPGRADED)
        writer.transport.set_write_buffer_limits(1_000_000, 999_999)
        pipe, inlet = os.pipe()
        process = await asyncio.create_subprocess_exec("cat", self.path, stdout=inlet)
        os.close(inlet)
        self.pid, output = process.pid, asyncio.StreamReader(limit=200_000)
        protocol = asyncio.StreamReaderProtocol(output)
        transport, _ = await asyncio.get_running_loop().connect_read_pipe(lambda: protocol, os.fdopen(pipe, "rb"))
        copying = asyncio.create_task(self._copy(output, writer))
        try:
            await process.wait()
            self.has_ended.set()
            await asyncio.wait([copying], timeout=PATIENCE)
        finally:
            copying.cancel()
            transport.close()
            self.has_closed.set()
            await process.wait()

    async def _copy(self, output, writer):
        with contextlib.suppress(ConnectionError):
            while data := await output.read(32 * 1024):
                self.taken += len(data)
                writer.write(frame(1, data))
                await writer.drain()


@pytest.fixture(autouse=True)
def hasty_closing(monkeypatch):
    """A WebSocket waits 10 s for the answer to its close, and TLS 30 s. Here, a short stall outlasts them."""
    monkeypatch.setitem(web.WebSocketResponse.__init__.__kwdefaults__, "timeout", 0.01)
    monkeypatch.setattr(client, "DEFAULT_WS_CLIENT_TIMEOUT", ClientWSTimeout(ws_close=0.01))
    monkeypatch.setattr(asyncio.constants, "SSL_SHUTDOWN_TIMEOUT", 0.01)


@pytest.fixture
async def host(tmp_path, monkeypatch):
    """The agent of node w1 on that engine."""
    monkeypatch.setattr(process_output, "ENGINE_PATIENCE", PATIENCE)
    lossy = LossyEngine(tmp_path / "dump")
    async with raw_engine(tmp_path / "e.sock", lossy.talk), open_door(tmp_path, tmp_path / "e.sock") as door:
        (tmp_path / "w1.agent").symlink_to(door.path)
        yield SimpleNamespace(engine=lossy, path=door.path)


def start(path, target="/exec/e/start"):
    stream = open_stream(str(path), "POST", target, {}, end_mark=1)
    return stream, attach._read_output(stream, terminal=False, has_end_mark=True)


async def read_all(frames):
    return await asyncio.to_thread(lambda: b"".join(data for _number, data in frames))


async def read_until_the_process_ends(host, frames):
    """Read so slowly that every buffer on the way is full at the end of the process."""
    pieces = []
    while not host.engine.has_ended.is_set():
        pieces.append((await asyncio.to_thread(next, frames))[1])
        await asyncio.sleep(0.002)
    return b"".join(pieces)


@contextlib.asynccontextmanager
async def follower_socket(world):  # noqa: F811
    """A manager's socket that leads through the leader to the agent of w1."""
    world.member("w1")
    follower = world.member("m2", "manager")

    async def relay(reader, writer):
        await proxy.join(reader, writer, await follower.through(world.address, "w1", agent=True))

    async with raw_engine(world.folder / "m2.door", relay):
        yield world.folder / "m2.door"


@pytest.mark.parametrize("target", ["/exec/e/start", "/containers/c/attach"])
async def test_a_reader_that_stalls_at_the_end_of_the_process_gets_all_output(host, target):
    host.engine.path.write_bytes(DUMP[:15_000_000])
    stream, frames = await asyncio.to_thread(start, host.path, target)
    with contextlib.closing(stream):
        first = await read_until_the_process_ends(host, frames)
        await host.engine.has_closed.wait()
        assert first + await read_all(frames) == DUMP[:15_000_000]


async def test_a_process_that_ends_before_the_agent_has_found_it_loses_nothing(host):
    host.engine.path.write_bytes(DUMP[:1_700_000])
    stream, frames = await asyncio.to_thread(start, host.path)
    with contextlib.closing(stream):
        await asyncio.sleep(2 * PATIENCE)
        assert await read_all(frames) == DUMP[:1_700_000]


async def test_a_stalled_reader_holds_up_the_process_and_not_the_agents_memory(host):
    host.engine.path.write_bytes(DUMP)
    stream, frames = await asyncio.to_thread(start, host.path)
    with contextlib.closing(stream):
        await asyncio.sleep(2 * PATIENCE)
        assert host.engine.taken < process_output.RESERVE + 3_000_000
        assert await read_all(frames) == DUMP


async def test_an_agent_that_misses_the_end_of_the_process_says_so(host, monkeypatch):
    monkeypatch.setattr(process_output, "RESERVE", 0)
    host.engine.path.write_bytes(DUMP[:8_000_000])
    stream, frames = await asyncio.to_thread(start, host.path)
    with contextlib.closing(stream):
        await read_until_the_process_ends(host, frames)
        await host.engine.has_closed.wait()
        with pytest.raises(ClientError, match="too busy"):
            await read_all(frames)


async def test_the_end_passes_two_more_agents_to_a_stalled_reader(world, host):  # noqa: F811
    host.engine.path.write_bytes(DUMP)
    async with follower_socket(world) as path:
        stream, frames = await asyncio.to_thread(start, path)
        with contextlib.closing(stream):
            first = await read_until_the_process_ends(host, frames)
            await asyncio.sleep(2 * PATIENCE)
            assert first + await read_all(frames) == DUMP


async def test_a_stream_that_is_cut_between_two_frames_is_an_error(tmp_path):
    async def cut(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(UPGRADED + frame(1, b"half a dump"))

    async with raw_engine(tmp_path / "cut.sock", cut):
        stream, frames = await asyncio.to_thread(start, tmp_path / "cut.sock")
        with contextlib.closing(stream), pytest.raises(ClientError, match="connection to the task was lost"):
            await read_all(frames)


async def read_with_a_stall_before_each_piece(sock, keeps_sending=False):
    """Wherever the sender finishes, the reader is in a stall."""
    received, loop = bytearray(), asyncio.get_running_loop()
    while data := await loop.sock_recv(sock, 200_000):
        received += data
        await asyncio.sleep(0.05)
        with contextlib.suppress(ConnectionError):
            sock.send(b"input" if keeps_sending else b"")
    return received


@pytest.mark.parametrize("keeps_sending", [False, True])
@pytest.mark.parametrize("through_follower", [False, True])
async def test_an_archive_reaches_a_slow_reader_between_agents(world, through_follower, keeps_sending):  # noqa: F811
    async def answer(_reader, writer):
        writer.write(DUMP[:6_000_000])
        writer.close()

    world.member("w1")
    follower = world.member("m2", "manager")
    async with engine(world, "w1", answer):
        opening = follower.through(world.address, "w1") if through_follower else world.server.streams.open("w1")
        with await opening as sock:
            assert await read_with_a_stall_before_each_piece(sock, keeps_sending) == DUMP[:6_000_000]


async def test_input_reaches_a_slow_process_after_its_sender_has_closed(world):  # noqa: F811
    world.member("w1")
    follower, loop = world.member("m2", "manager"), asyncio.get_running_loop()
    with socket.create_server(str(world.folder / "w1.sock"), family=socket.AF_UNIX) as listener:
        listener.setblocking(False)
        near = await follower.through(world.address, "w1")
        with (await loop.sock_accept(listener))[0] as process:
            reading = asyncio.create_task(read_with_a_stall_before_each_piece(process))
            with near:
                await loop.sock_sendall(near, DUMP[:6_000_000])
            assert await reading == DUMP[:6_000_000]


async def test_a_client_that_still_sends_input_can_take_its_time_for_the_output(host, monkeypatch):
    """`docker system dial-stdio` drops its output at the first write that fails."""
    monkeypatch.setattr(proxy, "LINGER", 0.05)
    host.engine.path.write_bytes(b"the end")
    loop = asyncio.get_running_loop()
    with await connect(str(host.path)) as sock:
        await loop.sock_sendall(sock, b"POST /exec/e/start HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n")
        await host.engine.has_closed.wait()
        await asyncio.sleep(0.5)
        await loop.sock_sendall(sock, b"more input")
        assert await read_with_a_stall_before_each_piece(sock) == UPGRADED + frame(1, b"the end")
