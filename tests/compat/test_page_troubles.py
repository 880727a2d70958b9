"""What the page says when hosts, tasks or tokens fail, and what it keeps while the user moves about. Browser, gateway,
API and store are real; the hosts are objects."""

from __future__ import annotations

import asyncio
import hashlib
import re

import pytest
from aiohttp.test_utils import TestServer
from msgspec.structs import replace
from playwright.sync_api import expect

from swarm_agent.manager.images.tags import identify_tag
from swarm_agent.model import times
from swarm_agent.model.image.tags import ImageTag, Sighting
from swarm_agent.model.objects import Node, NodeStatus, Task
from swarm_agent.model.states import TaskState
from swarm_agent.webui import server, sign_in
from swarm_agent.webui.run import ITSELF
from swarm_agent.webui.upstream import Upstream
from tests.support import browserkit
from tests.unit.api.kit import NODE_ID, make_node
from tests.unit.status import kit
from tests.unit.status.portal import NAME

from . import test_page_history
from .test_page_history import WORKER, browse, search, show

door = test_page_history.door
TOKENS = "/swarm-agent/v1/page-tokens"


def from_browser():
    """Return a function with which the browser's thread runs a coroutine in the test's event loop."""
    loop = asyncio.get_running_loop()
    return lambda work: asyncio.run_coroutine_threadsafe(work, loop).result()


async def test_a_dead_host_says_what_to_do(door):
    node = replace(make_node("n2", "host2"), status=NodeStatus(state="down", message="heartbeat failure"))
    await door.store.update(lambda tx: [tx.create(one) for one in (node, kit.volume("rows", node))])

    def look(page):
        page.locator(".problems li", has_text="the host is down").get_by_role("link", name="host2").click()
        expect(page.locator(".title")).to_contain_text(re.compile("Start the host.*swarm host replace host2.*rows"))
        expect(page.locator(".charts")).to_contain_text("host2 are missing: it is down")
        expect(page.locator(".charts")).not_to_contain_text("Nothing was measured")

    await browse(door, look)


async def test_a_lost_manager_is_named_in_the_tab_and_the_heading(door):
    def look(page):
        expect(page.locator(".services")).to_be_visible()
        page.route("**/ui/stream", lambda route: route.fulfill(status=502, json={"message": "It does not answer."}))
        page.reload()
        expect(page).to_have_title("No connection to first")
        expect(page.get_by_role("heading", level=1)).to_have_text("No connection to first")
        show(page, f"services/{WORKER}")
        expect(page).to_have_title(re.compile("^No connection to first"))
        page.unroute("**/ui/stream")
        expect(page).to_have_title(f"{WORKER} · Cluster")

    await browse(door, look)


async def test_a_drain_of_the_last_host_promises_no_other_host(door):
    def look(page):
        show(page, f"hosts/{NODE_ID}")
        page.get_by_role("button", name="Drain").click()
        dialog = page.get_by_role("dialog")
        expect(dialog).to_contain_text(f"{WORKER} stops, because")
        expect(dialog).not_to_contain_text("Its tasks end and start on other hosts")
        dialog.get_by_role("button", name="Drain").click()
        page.get_by_role("button", name="Activate").click()
        assert door.store.view().get(Node, NODE_ID).spec.availability == "drain"
        dialog.get_by_role("button", name="Activate").click()
        expect(page.get_by_role("button", name="Drain")).to_be_visible()

    await browse(door, look)


@pytest.mark.parametrize("state", [TaskState.REJECTED, TaskState.SHUTDOWN])
async def test_a_slot_shows_the_task_that_runs_beside_a_newer_one(door, state):
    def update(tx):
        task = tx.get(Task, f"{WORKER}-task")
        status = replace(task.status, state=state, err="no such image")
        tx.create(replace(task, id="newest", desired_state=TaskState.SHUTDOWN, status=status))

    def look(page):
        show(page, f"services/{WORKER}")
        expect(page.locator(".slot").first).to_contain_text("running")
        expect(page.locator(".slot").first.get_by_role("button", name="Shell")).to_be_visible()
        expect(page.locator(".slots").get_by_text("no such image")).to_be_visible()

    await door.store.update(update)
    await browse(door, look)


async def test_back_restores_the_search_and_the_sort(door):
    def look(page):
        page.get_by_role("button", name="Memory").click()
        page.get_by_role("link", name="Logs", exact=True).click()
        expect(search(page, "resizing|invoices", since="3d")).to_have_count(2)
        page.get_by_role("log").get_by_role("link").first.click()
        expect(page.get_by_text("Only task")).to_be_visible()
        page.go_back()
        expect(page.get_by_label("Pattern")).to_have_value("resizing|invoices")
        expect(page.get_by_label("Since")).to_have_value("3d")
        expect(page.locator(".log p > span")).to_have_count(2)
        assert "resizing" not in str(page.evaluate("[location.href, history.state]"))
        page.go_back()
        expect(page.locator("[aria-sort=descending]")).to_contain_text("Memory")
        page.get_by_role("link", name="Logs", exact=True).click()
        expect(page.get_by_label("Pattern")).to_have_value("")

    await browse(door, look)


async def test_an_odd_address_is_not_found(door):
    def look(page):
        for name in ("100%", "constructor"):
            for kind in ("service", "host"):
                page.goto(page.url.partition("#")[0] + f"#/{kind}s/{name}")
                page.reload()
                expect(page.get_by_role("heading", level=1)).to_have_text(f"The {kind} {name} does not exist")

    await browse(door, look)


async def test_a_service_shows_its_newer_image(door):
    old, new = (Sighting(f"sha256:{digit * 64}", times.now()) for digit in "12")
    seen = ImageTag(id=identify_tag("web:1"), tag="web:1", sightings=[old, new], checked_at=times.now())
    spec = {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": f"web:1@{old.digest}"}}}
    assert (await door.call("POST", "/services/create", spec))[0] == 201
    await door.store.update(lambda tx: tx.create(seen))

    def look(page):
        show(page, "services/web")
        expect(page.locator(".outdated")).to_contain_text("web:1 has moved")
        with page.expect_response("**/images/tags*"):
            show(page, f"services/{WORKER}")
        expect(page.locator(".outdated")).to_have_count(0)

    await browse(door, look)


async def test_a_removed_token_says_why_the_user_must_sign_in(door, monkeypatch):
    monkeypatch.setattr(sign_in, "TOKENS_TTL", 0)
    monkeypatch.setattr(server, "RECHECK_INTERVAL", 0.1)
    await door.call("POST", TOKENS, {"Name": "anna", "Role": "view", "Hash": hashlib.sha256(b"secret").hexdigest()})
    upstream, call = Upstream(door.path), from_browser()
    gateway = server.Gateway(upstream, sign_in.ClusterTokens(lambda: upstream.call("GET", TOKENS, ITSELF)))

    def look(address):
        with browserkit.browser() as browser:
            page = browserkit.opened(browser, address)
            page.get_by_label("Token").fill("secret")
            expect(page.get_by_role("alert")).to_be_empty()
            page.get_by_role("button", name="Sign in").click()
            expect(page.locator(".services")).to_contain_text(NAME)
            call(door.call("DELETE", f"{TOKENS}/anna"))
            expect(page.get_by_role("alert")).to_contain_text("was removed")

    async with TestServer(gateway.app) as served:
        await asyncio.to_thread(look, f"http://localhost:{served.port}/")
    await upstream.close()
