"""A starting agent delays requests and the systemd ready notification until its node takes part in the cluster."""

import asyncio
import os
import signal
import socket

import pytest

from swarm_agent import daemon
from swarm_agent.identity.settings import Settings
from tests.support.waiting import until


@pytest.fixture
async def agent(tmp_path, monkeypatch):
    """A running agent. Set `agent.node_settled` to settle its node. `agent.told()` reads the next systemd message."""
    settled = asyncio.Event()

    async def wait(node):
        await settled.wait()

    monkeypatch.setattr(daemon.ClusterNode, "settled", wait, raising=False)
    monkeypatch.setattr(daemon, "give_up_after", lambda seconds, code: None)
    monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "notify"))
    settings = Settings(
        socket=tmp_path / "front.sock", socket_group="root", engine_socket=tmp_path / "no.sock",
        state_dir=tmp_path / "state", run_dir=tmp_path / "run", dns_port=0,
    )  # fmt: skip
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(str(tmp_path / "notify"))
        systemd.setblocking(False)
        running = asyncio.create_task(daemon.run(settings))
        running.node_settled = settled
        running.told = lambda: asyncio.get_running_loop().sock_recv(systemd, 100)
        running.front = settings.socket
        yield running
        if not running.done():
            os.kill(os.getpid(), signal.SIGTERM)
        assert await running == 0


async def ask(path):
    await until(path.exists)
    reader, writer = await asyncio.open_unix_connection(str(path))
    writer.write(b"GET /_ping HTTP/1.1\r\nHost: x\r\n\r\n")
    head = await reader.readuntil(b"\r\n\r\n")
    writer.close()
    return head


async def test_requests_and_systemd_wait_until_the_node_is_settled(agent):
    asked, told = asyncio.create_task(ask(agent.front)), asyncio.create_task(agent.told())
    done, _ = await asyncio.wait((asked, told), timeout=1)
    assert not done
    agent.node_settled.set()
    assert b"Swarm: inactive" in await asked
    assert await told == b"READY=1"


async def test_an_agent_that_is_not_settled_can_be_stopped(agent):
    asked = asyncio.create_task(ask(agent.front))
    await asyncio.wait((asked,), timeout=0.5)
    os.kill(os.getpid(), signal.SIGTERM)
    assert await agent == 0
    assert await agent.told() == b"STOPPING=1"
    assert not agent.front.exists()
    asked.cancel()
