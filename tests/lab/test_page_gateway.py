"""The web page on a real cluster: served with TLS on a manager, used as a browser uses it."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import AsyncIterator
from typing import Any

import aiohttp
import pytest

from tests.support.clusterkit import running
from tests.support.labkit import Host, Lab
from tests.support.waiting import eventually, until

pytestmark = [pytest.mark.lab, pytest.mark.timeout(240)]

PORT = 8443
UI = "/api/swarm-agent/v1/ui"


class Browser:
    """A user's browser on the page of a host."""

    def __init__(self, host: Host) -> None:
        self.url = f"https://{host.address}:{PORT}"
        connector = aiohttp.TCPConnector(ssl=False)  # the certificate is self-signed
        self.http = aiohttp.ClientSession(connector=connector, cookie_jar=aiohttp.CookieJar(unsafe=True))

    async def ask(self, method: str, path: str, body: Any = None) -> tuple[int, Any]:
        async with self.http.request(method, self.url + path, json=body) as reply:
            text = await reply.text()
            return reply.status, json.loads(text) if text.startswith(("{", "[")) else text


async def events(reply: aiohttp.ClientResponse) -> AsyncIterator[tuple[str, dict[str, Any]]]:
    """Server-sent events as they come."""
    kind, data = "", b""
    while line := await reply.content.readline():
        if line.startswith(b"event: "):
            kind = line[7:].strip().decode()
        elif line.startswith(b"data: "):
            data = line[6:]
        elif line == b"\n" and data:
            yield kind, json.loads(data)
            data = b""


@pytest.fixture(scope="module")
def hosts(lab: Lab) -> list[Host]:
    """host1 and host2 are managers, host3 is a worker. host2 serves the page."""
    first, second, third = lab
    first.docker("swarm", "init", "--advertise-addr", first.address)
    for role, host in (("manager", second), ("worker", third)):
        token = first.docker("swarm", "join-token", "-q", role)
        host.docker("swarm", "join", "--token", token.out, f"{first.address}:2377")
    label = ["--label", "note=<script>alert(1)</script>"]
    first.docker("service", "create", "--detach", "--name", "web", "--replicas", "2", *label, "alpine", "sleep", "1d")
    eventually(lambda: len(running(first, "web")) == 2)
    second.exec("systemd-run", "--unit=page", "--collect", "swarmctl", "ui", "--listen", f":{PORT}")
    return [first, second, third]


async def sign_in(host: Host, name: str, *options: str) -> Browser:
    """A browser with a new token of this name."""
    token = host.exec("swarmctl", "ui", "token", "create", *options, name).out
    browser = Browser(host)
    assert (await browser.ask("POST", "/sign-in", {"token": token}))[0] == 204
    return browser


async def test_users_view_and_change_the_cluster_and_open_a_shell(hosts: list[Host]) -> None:
    _, second, third = hosts
    eventually(lambda: "https://" in second.exec("journalctl", "-u", "page", "-o", "cat").out)
    viewer = await sign_in(second, "anna")
    operator = await sign_in(second, "olga", "--role", "operate")
    try:
        await look_and_change(viewer, operator, second)
        await look_at_a_host(viewer, third)
        await type_into_a_shell(operator, viewer)
        journal = second.exec("journalctl", "-u", "swarm-agent", "-o", "cat").out
        assert any("/update" in line and "for 'olga'" in line for line in journal.splitlines())
        assert "anna" in second.exec("swarmctl", "ui", "token", "ls").out
        second.exec("swarmctl", "ui", "token", "rm", "anna")
        brief = await sign_in(second, "brief", "--expires", "5s")
        await asyncio.sleep(5.5)
        assert (await viewer.ask("GET", "/session"))[0] == 401
        assert (await brief.ask("GET", "/session"))[0] == 401
        await brief.http.close()
    finally:
        await viewer.http.close()
        await operator.http.close()


async def look_and_change(viewer: Browser, operator: Browser, host: Host) -> None:
    """The stream shows a viewer at once what an operator changes."""
    async with viewer.http.get(f"{viewer.url}{UI}/stream") as reply, asyncio.timeout(60):
        told = events(reply)
        kind, state = await anext(told)
        assert (kind, state["summary"]["state"]) == ("state", "ok")
        assert sorted(node["role"] for node in state["nodes"].values()) == ["leader", "manager", "worker"]
        _, service = await operator.ask("GET", "/api/services/web")
        assert service["Spec"]["Labels"]["note"] == "<script>alert(1)</script>"
        service["Spec"]["Mode"]["Replicated"]["Replicas"] = 3
        path = f"/api/services/web/update?version={service['Version']['Index']}"
        assert (await viewer.ask("POST", path, service["Spec"]))[0] == 403
        assert (await operator.ask("POST", path, service["Spec"]))[0] == 200
        texts = []
        async for _, change in told:
            texts += [event["text"] for event in change.get("events", ())]
            row = change.get("services", {}).get(service["ID"])
            if row and row["running"] == 3:
                break
        assert "web was scaled from 2 to 3 tasks" in texts


async def look_at_a_host(viewer: Browser, worker: Host) -> None:
    """Any manager shows the health and resource usage of a worker."""

    async def with_samples():
        status, page = await viewer.ask("GET", f"{UI}/nodes/{worker.name}")
        assert status == 200
        return page["samples"] and page["samples"]["host"]["cpu"] and page["samples"]["tasks"] and page

    page = await until(with_samples, every=0.5)
    assert page["samples"]["host"]["memory"][-1] > 0
    assert page["certificate_expires"] > time.strftime("%Y-%m-%d")
    assert {one["state"] for one in page["hears"]} == {"alive"}


async def type_into_a_shell(operator: Browser, viewer: Browser) -> None:
    """A terminal in a task, wherever it runs; for operators only."""
    _, state = await operator.ask("GET", f"{UI}/state")
    task = next(task["id"] for task in state["tasks"].values() if task["state"] == "running")
    assert (await viewer.ask("GET", f"/terminal/{task}"))[0] == 403
    async with operator.http.ws_connect(f"{operator.url}/terminal/{task}") as socket, asyncio.timeout(20):
        await socket.send_str('{"resize": [80, 24]}')
        await socket.send_bytes(b"echo $((6 * 7)); exit\n")
        said = b""
        async for message in socket:
            said += message.data
        assert b"42" in said


def test_a_worker_names_the_command_that_opens_the_page(hosts: list[Host]) -> None:
    *managers, third = hosts
    refused = third.exec("swarmctl", "ui", check=False)
    assert refused.code == 1
    commands = [f"ssh -t -L 7080:127.0.0.1:7080 {host.address} sudo swarmctl ui" for host in managers]
    assert any(command in refused.err.splitlines() for command in commands)
    assert all(host.address in refused.err for host in managers)
