"""The web page's server: sign-in, the requests that each role may send, and cross-site request protection."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import json
import re
import time
from collections.abc import AsyncIterator
from pathlib import Path

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from swarm_agent.api.ui import OverviewFeed
from swarm_agent.model import times
from swarm_agent.model.objects import Service
from swarm_agent.model.specs import ContainerSpec, Replicated, ServiceMode, ServiceSpec, TaskSpec
from swarm_agent.webui.rules import Role, User, is_allowed, is_same_origin
from swarm_agent.webui.server import Gateway
from swarm_agent.webui.sign_in import ClusterTokens, LocalSignIn
from swarm_agent.webui.upstream import Upstream
from tests.unit.api.kit import Door

TOKENS = "/swarm-agent/v1/page-tokens"


@pytest.mark.parametrize(
    ("method", "path", "view", "operate"),
    [
        ("GET", "/swarm-agent/v1/ui/stream", True, True),
        ("GET", "/swarm-agent/v1/ui/services/web", True, True),
        ("GET", "/services/web/logs", True, True),
        ("GET", "/swarm-agent/v1/logs", True, True),
        ("DELETE", "/swarm-agent/v1/logs", False, False),
        ("GET", "/swarm-agent/v1/logs/host", False, False),  # its parameter `purge` deletes
        ("GET", "/services/web", False, True),  # the environment may have passwords
        ("POST", "/services/web/update", False, True),
        ("POST", "/nodes/abc/update", False, True),
        ("POST", "/swarm-agent/v1/services/web/pause", False, True),
        ("POST", "/swarm-agent/v1/releases/abc/cancel", False, True),
        ("POST", "/swarm-agent/v1/releases", False, False),
        ("GET", "/distribution/registry.lab:5000/shop/api:2/json", False, True),
        ("GET", "/distribution/../containers/json", False, False),
        ("DELETE", "/services/web", False, False),
        ("GET", "/swarm", False, False),  # has the join tokens
        ("GET", "/swarm-agent/v1/page-tokens", False, False),
        ("GET", "/swarm-agent/v1/ui/services/..%2f..%2f..%2fswarm", False, False),
        ("GET", "/services/../swarm", False, False),
        ("POST", "/containers/create", False, False),
    ],
)
def test_roles_limit_what_reaches_the_agent(method: str, path: str, view: bool, operate: bool) -> None:
    assert (is_allowed(Role.VIEW, method, path), is_allowed(Role.OPERATE, method, path)) == (view, operate)


def test_cross_site_requests_are_recognised() -> None:
    assert is_same_origin("127.0.0.1:7080", "http://127.0.0.1:7080", "same-origin")
    assert is_same_origin("127.0.0.1:7080", "", "")  # curl
    assert not is_same_origin("127.0.0.1:7080", "http://127.0.0.1:9000", "")
    assert not is_same_origin("127.0.0.1:7080", "null", "")
    assert not is_same_origin("127.0.0.1:7080", "", "same-site")


class Browser:
    """A client with cookies, and the gateway that it uses."""

    def __init__(self, server: TestServer, sign_in: LocalSignIn) -> None:
        self.sign_in = sign_in
        self.url = f"http://127.0.0.1:{server.port}"
        self.http = aiohttp.ClientSession(cookie_jar=aiohttp.CookieJar(unsafe=True))

    async def ask(self, method: str, path: str, headers: dict[str, str] | None = None, body: object = None) -> int:
        async with self.http.request(
            method, self.url + path, headers=headers, json=body, allow_redirects=False
        ) as reply:
            assert "script-src 'self'" in reply.headers["Content-Security-Policy"]
            await reply.read()
            return reply.status

    async def page(self, path: str = "/") -> tuple[str, str]:
        """A page's content and security policy."""
        async with self.http.get(self.url + path) as reply:
            assert reply.status == 200
            return await reply.text(), reply.headers["Content-Security-Policy"]


@pytest.fixture
async def browser(swarm: Door) -> AsyncIterator[Browser]:
    sign_in = LocalSignIn(User("anna", Role.VIEW), lambda token: None)
    upstream = Upstream(swarm.path)
    gateway = Gateway(upstream, sign_in)
    async with TestServer(gateway.app) as server:
        browser = Browser(server, sign_in)
        yield browser
        await browser.http.close()
    await upstream.close()


async def test_the_printed_address_signs_in_once(browser: Browser) -> None:
    assert await browser.ask("GET", "/session") == 401
    assert await browser.ask("GET", "/api/swarm-agent/v1/ui/state") == 401
    token = browser.sign_in.invitation
    assert await browser.ask("GET", f"/?token={token}") == 303
    assert await browser.ask("GET", "/session") == 200
    assert await browser.ask("POST", "/sign-out") == 204
    assert await browser.ask("GET", "/session") == 401
    assert await browser.ask("POST", "/sign-in", body={"token": token}) == 401
    assert await browser.ask("POST", "/sign-in", body={"token": "\ud800"}) == 401
    assert await browser.ask("POST", "/sign-in", body={"token": browser.sign_in.invitation}) == 204


async def test_the_page_embeds_the_cluster_state_only_after_sign_in(browser: Browser, swarm: Door) -> None:
    hostile = "</script><script>alert(1)</script>"
    task = TaskSpec(container_spec=ContainerSpec(image=hostile))
    mode = ServiceMode(replicated=Replicated(replicas=1))
    service = Service(id="s1", spec=ServiceSpec(name="web", task_template=task, mode=mode))
    await swarm.store.update(lambda tx: tx.create(service))
    assert "application/json" not in (await browser.page())[0]
    await browser.ask("GET", f"/?token={browser.sign_in.invitation}")
    content, _ = await browser.page()
    (element,) = re.findall(r'<script type="application/json" id="first">([^<]*)</script>', content)
    first = json.loads(element)
    assert first["session"] == {"name": "anna", "role": "view"}
    assert first["state"]["services"]["s1"]["image"] == hostile
    await swarm.call("POST", "/swarm/leave?force=1")
    assert "application/json" not in (await browser.page())[0]  # the page fetches the state and shows the error


async def test_only_the_terminal_allows_inline_styles_and_framing(browser: Browser) -> None:
    _, policy = await browser.page()
    assert "unsafe" not in policy
    assert "frame-ancestors 'none'" in policy
    _, policy = await browser.page("/terminal.html")
    assert "style-src 'self' 'unsafe-inline'" in policy
    assert "frame-ancestors 'self'" in policy


async def test_a_signed_in_browser_reads_but_other_sites_cannot_use_it(browser: Browser) -> None:
    await browser.ask("GET", f"/?token={browser.sign_in.invitation}")
    assert await browser.ask("GET", "/api/swarm-agent/v1/ui/state") == 200
    assert await browser.ask("POST", "/api/services/web/update") == 403  # the role does not allow it
    for path in ("/rollbacks/shop", "/restores/shop/abcd"):
        assert [await browser.ask(method, path) for method in ("GET", "POST")] == [403, 403]
    for path in ("/backups/shop", "/api/swarm-agent/v1/stacks/shop/backups"):
        assert await browser.ask("POST", path) == 403
    assert await browser.ask("POST", "/sign-out", {"Origin": "http://evil.example"}) == 403
    assert await browser.ask("GET", "/session", {"Host": "evil.example"}) == 421
    upgrade = {"Upgrade": "websocket", "Connection": "Upgrade", "Origin": "http://evil.example"}
    assert await browser.ask("GET", "/terminal/abc", upgrade) == 403


async def test_tokens_sign_in_until_they_are_revoked_or_expire(swarm: Door) -> None:
    now = [time.time()]
    upstream = Upstream(swarm.path)
    tokens = ClusterTokens(lambda: upstream.call("GET", TOKENS, User("page", Role.VIEW)), clock=lambda: now[0])

    async def add(name: str, text: str, **fields: str) -> int:
        hash_ = hashlib.sha256(text.encode()).hexdigest()
        return (await swarm.call("POST", TOKENS, {"Name": name, "Role": "view", "Hash": hash_, **fields}))[0]

    assert await add("anna", "secret") == 201
    assert await add("anna", "other") == 409
    assert await add("bert", "brief", ExpiresAt=times.rfc3339(int((now[0] + 60) * 1e9)), Role="operate") == 201
    assert await add("late", "late", ExpiresAt="2020-01-01T00:00:00Z") == 400
    assert await tokens.exchange("wrong") == ""
    assert await add("carl", "new") == 201
    assert await tokens.exchange("new") == "new"  # a new token works at once
    assert await tokens.exchange("secret") == "secret"
    assert await tokens.who("secret") == User("anna", Role.VIEW)
    assert await tokens.who("brief") == User("bert", Role.OPERATE)
    assert await tokens.who("wrong") is None
    assert (await swarm.call("DELETE", f"{TOKENS}/anna"))[0] == 204
    assert (await swarm.call("DELETE", f"{TOKENS}/anna"))[0] == 404
    now[0] += 61
    assert await tokens.who("secret") is None
    assert await tokens.who("brief") is None
    await swarm.call("POST", "/swarm/leave?force=1")
    now[0] += 61
    assert await tokens.exchange("secret") == ""
    assert "not a swarm manager" in tokens.error
    await upstream.close()


async def test_the_stream_fails_at_once_when_the_state_cannot_be_built(
    swarm: Door, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail(feed: OverviewFeed, manager: object) -> None:
        raise ValueError("a fault")

    monkeypatch.setattr(OverviewFeed, "_load", fail)
    assert (await swarm.call("GET", "/swarm-agent/v1/ui/stream"))[0] == 503
    monkeypatch.undo()
    assert (await swarm.call("GET", "/swarm-agent/v1/ui/state"))[0] == 200


async def test_a_browser_disconnect_is_not_logged_as_an_error(
    browser: Browser, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    written: list[bytes] = []

    async def write(_: web.StreamResponse, data: bytes) -> None:
        written.append(data)
        raise aiohttp.ClientConnectionResetError("Cannot write to closing transport")

    await browser.ask("GET", f"/?token={browser.sign_in.invitation}")
    monkeypatch.setattr(web.StreamResponse, "write", write)
    with contextlib.suppress(aiohttp.ClientError):
        await browser.ask("GET", "/api/swarm-agent/v1/ui/state")
    assert len(written) == 1  # the gateway stops at the first failed write
    assert not [record for record in caplog.records if record.levelname == "ERROR"]


async def test_an_invalid_answer_does_not_log_the_pattern(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    async def babble(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"nonsense\r\n\r\n")
        writer.close()

    sign_in, upstream = LocalSignIn(User("anna", Role.VIEW), lambda token: None), Upstream(tmp_path / "a.sock")
    agent = await asyncio.start_unix_server(babble, upstream.socket)
    async with agent, TestServer(Gateway(upstream, sign_in).app) as server:
        browser = Browser(server, sign_in)
        async with browser.http:
            await browser.ask("GET", f"/?token={sign_in.invitation}")
            assert await browser.ask("GET", "/api/swarm-agent/v1/logs?stack=shop&grep=hunter2") == 502
    await upstream.close()
    assert not [record for record in caplog.records if record.levelname == "ERROR"]


@pytest.mark.parametrize("expires", ["1970-01-01T00:01:40.2Z", "1970-01-01T02:01:40.2+02:00"])
async def test_a_token_expires_at_its_exact_time(expires: str) -> None:
    token = {"Name": "anna", "Role": "view", "Hash": hashlib.sha256(b"secret").hexdigest(), "ExpiresAt": expires}

    async def ask() -> tuple[int, bytes]:
        return 200, json.dumps([token]).encode()

    assert await ClusterTokens(ask, clock=lambda: 100.1).who("secret") is not None
    assert await ClusterTokens(ask, clock=lambda: 100.3).who("secret") is None


async def test_a_revoked_token_ends_although_the_clock_was_set_back() -> None:
    now, valid = [200_000.0], [{"Name": "anna", "Role": "view", "Hash": hashlib.sha256(b"secret").hexdigest()}]

    async def ask() -> tuple[int, bytes]:
        return 200, json.dumps(valid).encode()

    tokens = ClusterTokens(ask, clock=lambda: now[0])
    assert await tokens.who("secret") is not None
    valid.clear()
    now[0] -= 2 * 86400
    assert await tokens.who("secret") is None
