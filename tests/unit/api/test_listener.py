"""The front door's socket, with and without systemd, and what a stop does to its clients."""

import asyncio
import re
import socket

import pytest

from swarm_agent.api.engine_queries import EngineClient
from swarm_agent.api.frontdoor import FrontDoor
from swarm_agent.api.listener import NAME, ListenError, listen, listening
from swarm_agent.system import activation
from tests.unit.api.kit import SmallNode

REQUEST = b"GET /_ping HTTP/1.1\r\nHost: x\r\n\r\n"


@pytest.fixture
def path(tmp_path):
    return tmp_path / "api.sock"


@pytest.fixture
def systemd(path, monkeypatch):
    """A socket that stays open, of which the agent gets a copy."""
    with listen(path, "root") as held:
        monkeypatch.setattr(activation, "take", lambda name: held.dup() if name == NAME else None)
        yield held


def test_without_systemd_the_agent_binds_and_removes_the_socket(path):
    listen(path, "root").close()  # left by a killed agent
    with listening(path, "root"):
        assert path.stat().st_mode & 0o777 == 0o660
        with pytest.raises(ListenError, match=rf"another process .*{path}"):
            listen(path, "root")
    assert not path.exists()


def test_the_agent_binds_its_own_socket_if_that_of_systemd_is_unlinked(path, systemd, caplog):
    path.unlink()
    with listening(path, "root") as own, socket.socket(socket.AF_UNIX) as client:
        client.connect(str(path))
        own.accept()[0].close()
    assert re.search(r"swarm-agent\.socket .*`swarm init`", caplog.text)


async def test_a_stop_finishes_accepted_requests_and_leaves_later_ones_to_the_next_process(path, systemd):
    async with EngineClient(str(path.with_name("no-engine.sock"))) as engine:
        with listening(path, "root") as sock:
            door = FrontDoor(SmallNode(), engine, sock)
            await door.start()
            slow, slow_writer = await asyncio.open_unix_connection(path)
            slow_writer.write(REQUEST[:10])
            idle, idle_writer = await asyncio.open_unix_connection(path)
            idle_writer.write(REQUEST)
            await idle.readuntil(b"\r\n\r\n")  # so the earlier connection is accepted too
            stopping = asyncio.create_task(door.stop(grace=3600))
            await asyncio.sleep(0)
            later, later_writer = await asyncio.open_unix_connection(path)
            later_writer.write(REQUEST)
            slow_writer.write(REQUEST[10:])
            assert b"Connection: close" in await slow.read()
            await stopping
        with listening(path, "root") as sock:
            door = FrontDoor(SmallNode(), engine, sock)
            await door.start()
            assert b"Swarm: inactive" in await later.readuntil(b"\r\n\r\n")
            await door.stop()
    for writer in (slow_writer, idle_writer, later_writer):
        writer.close()
