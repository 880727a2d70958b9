"""The page's server says which manager it has lost, and logs no traceback when a connection ends."""

from __future__ import annotations

import asyncio
import contextlib
import gc

import aiohttp
import pytest
from aiohttp.test_utils import TestServer

from swarm_agent.webui import terminal
from swarm_agent.webui.rules import Role, User
from swarm_agent.webui.server import Gateway
from swarm_agent.webui.sign_in import LocalSignIn
from swarm_agent.webui.upstream import Upstream
from tests.unit.api.kit import raw_engine

from .test_server import Browser

STREAM = "/api/swarm-agent/v1/ui/stream"


@pytest.fixture
async def browser(tmp_path, caplog):
    """A signed-in browser. The test provides the agent at a.sock."""
    sign_in, upstream = (
        LocalSignIn(User("anna", Role.OPERATE), lambda token: None),
        Upstream(tmp_path / "a.sock", "host1"),
    )
    async with TestServer(Gateway(upstream, sign_in).app) as server:
        browser = Browser(server, sign_in)
        async with browser.http:
            await browser.ask("GET", f"/?token={sign_in.invitation}")
            yield browser
    await upstream.close()
    gc.collect()
    assert [record.getMessage() for record in caplog.get_records("call") + caplog.records if record.exc_info] == []


async def read_refusal(browser):
    async with browser.http.get(browser.url + STREAM) as reply:
        return reply.status, (await reply.json())["message"]


async def test_a_missing_manager_is_named(browser):
    status, message = await read_refusal(browser)
    assert status == 502 and "host1" in message and "Errno" not in message


async def test_a_manager_that_closes_without_an_answer_is_named(browser, tmp_path):
    async with raw_engine(tmp_path / "a.sock", lambda reader, _: reader.readuntil(b"\r\n\r\n")):
        status, message = await read_refusal(browser)
    assert status == 502 and "host1" in message


async def test_an_answer_that_breaks_off_does_not_look_complete(browser, tmp_path):
    async def begin(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n")

    async with raw_engine(tmp_path / "a.sock", begin):
        with pytest.raises(aiohttp.ClientPayloadError):
            await browser.ask("GET", STREAM)


@pytest.mark.parametrize("ending", ["exit", "reset", "close", "vanish", "vanish early"])
async def test_a_shell_ends_quietly(browser, tmp_path, monkeypatch, ending):
    monkeypatch.setattr(terminal, "PAUSE", 0.01)
    started, ended, keys = asyncio.Event(), asyncio.Event(), []

    async def shell(reader, writer):
        head = await reader.readuntil(b"\r\n\r\n")
        await reader.readuntil(b"}")
        if b"/start" not in head:
            writer.write(b'HTTP/1.1 201 Created\r\nConnection: close\r\nContent-Length: 10\r\n\r\n{"Id":"e"}')
            return
        started.set()
        writer.write(b"HTTP/1.1 101 Upgraded\r\n\r\n$ ")
        with contextlib.suppress(ConnectionError):
            while (typed := await reader.read(1)) not in (b"", b"e", b"r"):
                keys.append(typed)
                writer.write(typed * 1000)
        if typed == b"r":
            writer.transport.abort()
        ended.set()

    async with raw_engine(tmp_path / "a.sock", shell), asyncio.timeout(20):
        socket = await browser.http.ws_connect(f"{browser.url}/terminal/abc")
        await (started.wait() if ending == "vanish early" else socket.receive())
        if ending in ("exit", "reset"):
            await socket.send_bytes(ending.encode() * 100_000)
            assert (await socket.receive()).type is aiohttp.WSMsgType.CLOSE
        elif ending == "close":
            await socket.close()
        else:
            await socket.send_bytes(b"x" * 50)
            await browser.http.close()
        await ended.wait()
        await asyncio.sleep(0.1)
    assert keys[-2:] == ([] if ending in ("exit", "reset") else list(terminal.GOOD_BYE))
