"""The page of a project with a past. Browser, gateway, API, store and kept logs are real; the tasks are objects."""

from __future__ import annotations

import asyncio
import contextlib
import re
import time

import pytest
from msgspec.structs import replace
from playwright.sync_api import expect

from swarm_agent.model.objects import ContainerStatus, Fault, Node, ObservedEnd, Task
from swarm_agent.model.requests import InitRequest
from swarm_agent.model.service.ends import EndCause, EndFacts, EndRecord, EndSubject
from swarm_agent.model.stack.deployments import Deployment, DeploymentResult
from swarm_agent.model.stack.logs import KeptRequest, LogPurge
from swarm_agent.model.stack.previews import Preview
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import SECOND, rfc3339
from swarm_agent.webui.run import serve_one_person
from tests.simulated_page import TalkingNode
from tests.support import browserkit
from tests.unit.api.kit import NODE_ID, http_engine, make_node, open_door
from tests.unit.logs.kit import Host
from tests.unit.status import kit, portal
from tests.unit.status.portal import NAME, PASSWORD

expect.set_options(timeout=browserkit.PATIENCE)

WORKER, JOB = f"{NAME}_background_notification_worker", f"{NAME}_nightly_invoice_export"
ODD = "100%25 a+b &c=#d <b>é</b>"
PLACES = {  # with what appears last
    "": ".services",
    f"services/{WORKER}": "pre",
    f"services/{JOB}": "pre",
    "volumes": ".listing",
    f"hosts/{NODE_ID}": ".charts .remark",
    f"logs/{NAME}": ".log time",
}
BROKEN_WORDS = """() => {
    const broken = [], range = new Range(), texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
    while (texts.nextNode()) for (const word of texts.currentNode.data.matchAll(/[a-z0-9]+/gi)) {
        range.setStart(texts.currentNode, word.index);
        range.setEnd(texts.currentNode, word.index + word[0].length);
        if (new Set([...range.getClientRects()].map(box => box.top)).size > 1) broken.push(word[0]);
    }
    return document.documentElement.scrollWidth > innerWidth ? [...broken, "the page is too wide"] : broken;
}"""


def ended(service, task_id, hours_ago, facts, **fields):
    end = kit.NOW - hours_ago * kit.HOUR
    times = {"started_at": rfc3339(end - 95 * SECOND), "ended_at": rfc3339(end), "first_at": rfc3339(end)}
    names = {"service": service, "service_id": service, "stack": NAME, "host": "host1", "task_id": task_id}
    return EndRecord(id=task_id, facts=facts, slot=1, **names, **times, **fields)


def fill(tx):
    node, volume = tx.get(Node, NODE_ID), f"{NAME}_postgresql_data"
    tx.update(replace(node, spec=replace(node.spec, labels={"proxy": f"http://ana:{PASSWORD}@proxy.test"})))
    _, task = portal.running(WORKER.removeprefix(f"{NAME}_"), NODE_ID)
    exited = ContainerStatus(container_id="c", exit_code=3)
    status = replace(task.status, state=TaskState.FAILED, err="task: non-zero exit (3)", container_status=exited)
    status = replace(status, end=ObservedEnd(cause=EndCause.EXIT))
    for one in (
        replace(task, id="crashed", desired_state=TaskState.SHUTDOWN, status=status),
        *portal.project(NODE_ID),
        kit.volume(volume, node),
        kit.report(NODE_ID, kit.marked(volume, 5000)),
        ended(WORKER, "killed", 30, EndFacts(cause=EndCause.MEMORY_LIMIT, memory_limit=256 << 20)),
        ended(WORKER, "refused", 40, EndFacts(cause=EndCause.ERROR, detail=f"cannot mount: password={PASSWORD}")),
        ended(JOB, "run0", 26, EndFacts(cause=EndCause.EXIT, exit_code=2), subject=EndSubject.RUN, run=0),
        ended(JOB, "run1", 2, EndFacts(cause=EndCause.FINISHED, exit_code=0), subject=EndSubject.RUN, run=1),
        Deployment(id="d1", stack=NAME, number=1, user="ana@laptop", result=DeploymentResult.SUCCEEDED),
        Deployment(id="d2", stack="blog", number=1, result=DeploymentResult.REMOVED),
    ):
        tx.create(one)


async def write_logs(host):
    for task_id, service, hours_ago, lines in (
        ("killed", WORKER, 30, ["resizing scan-0412.tiff"]),
        ("run0", JOB, 26, ["no invoices"]),
        ("gone", "importer", 3, [ODD]),
        ("crashed", WORKER, 1, [f"cannot open postgres://shop:{PASSWORD}@db"]),
    ):
        container = await host.run(task_id, service.removeprefix(f"{NAME}_"), NAME)
        container.say(*lines, at=kit.NOW - hours_ago * kit.HOUR)
    container = await host.run("old", "web", "blog")
    for number in range(1002):
        container.say(f"line {number}", at=kit.NOW - kit.HOUR + number)
    await host.logs.add_requests(NAME, f"{NAME}_storefront", [KeptRequest(kit.NOW, "500 GET shop.test/cart 7 ms")])


@pytest.fixture
async def door(tmp_path, monkeypatch):
    monkeypatch.setattr(kit, "NOW", time.time_ns())
    async with http_engine(tmp_path / "e.sock"), open_door(tmp_path, tmp_path / "e.sock", TalkingNode()) as door:
        TalkingNode.door, host = door.path, Host(tmp_path / "host")
        door.node.logs = host.logs
        await door.node.init(InitRequest())
        await door.store.update(fill)
        await write_logs(host)
        yield door
        await host.stop()


async def browse(door, look, *, view=False):
    """Call `look` with the page, in a browser whose zone is UTC+05:30."""

    def run(address):
        with browserkit.browser() as browser:
            page = browserkit.opened(browser, address)
            page.context.new_cdp_session(page).send("Emulation.setTimezoneOverride", {"timezoneId": "Asia/Kolkata"})
            look(page)
            assert page.faults == []

    said = asyncio.Queue()
    serving = asyncio.create_task(serve_one_person(door.path, 0, view=view, say=said.put_nowait))
    try:
        while not (address := await said.get()).startswith("http://"):
            pass
        await asyncio.to_thread(run, address)
    finally:
        serving.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await serving


def show(page, place):
    page.goto(page.url.partition("#")[0] + f"#/{place}")
    page.wait_for_selector(PLACES.get(place, "h1"))


def search(page, pattern="", since="", until=""):
    for label, text in (("Pattern", pattern), ("Since", since), ("Until", until)):
        page.get_by_label(label).fill(text)
    page.keyboard.press("Enter")
    return page.locator(".log p > span")


def local_time(hours_ago):
    return rfc3339(kit.NOW + int((5.5 - hours_ago) * 3600) * SECOND)[:19].replace("T", " ")


async def test_stopped_services_and_jobs_do_not_count_as_running(door):
    def look(page):
        assert page.locator(".stack .size").last.inner_text() == "7 services: 4 running, 2 stopped, 1 scheduled"
        for name, word in (("mailcatcher", "stopped"), ("nightly_invoice_export", "scheduled")):
            row = page.get_by_role("row").filter(has_text=name)
            expect(row.locator(".count")).to_have_text(word)
            row.get_by_role("link", name=name, exact=True).click()
            expect(page.locator(".title p:has(.dot.idle)")).to_have_text(word)
            page.go_back()

    await browse(door, look)


async def test_passwords_are_hidden_until_a_click(door):
    def look(page):
        for place in PLACES:
            show(page, place)
            assert PASSWORD not in page.content(), place
        page.get_by_role("button", name="Show the password").click()
        expect(page.get_by_role("log")).to_contain_text(f"shop:{PASSWORD}@db")
        show(page, f"services/{WORKER}")
        page.get_by_role("button", name="Show values").click()
        expect(page.locator("pre")).to_contain_text(f"DATABASE: {PASSWORD}")
        page.get_by_role("button", name="Hide values").click()
        expect(page.locator("pre")).not_to_contain_text(PASSWORD)

    await browse(door, look)


async def test_names_do_not_break_inside_words(door):
    def look(page):
        for place in PLACES:
            show(page, place)
            for width in (390, 920, 1280, 1920):
                page.set_viewport_size({"width": width, "height": 900})
                assert page.evaluate(BROKEN_WORDS) == [], (place, width)

    await browse(door, look)


async def test_a_viewer_finds_each_cause_and_its_log(door):
    def look(page):
        show(page, f"services/{WORKER}")
        expect(page.get_by_role("button", name="Show values")).to_have_count(0)
        expect(page.locator(".slots")).to_contain_text("exited with code 3")
        expect(page.locator(".timeline .note")).to_contain_text("UTC+05:30")
        kill = page.locator(".timeline li", has_text="memory limit of 256 MiB")
        expect(kill).to_contain_text(re.compile(f"{local_time(30)}.*mem_limit"))
        kill.get_by_role("link", name="Log").click()
        expect(page.locator(".log p > span")).to_have_text(["resizing scan-0412.tiff"])
        show(page, f"services/{JOB}")
        expect(page.locator(".facts")).to_contain_text(re.compile(r"Next run.* 0[67]:00:00 UTC\+05:30"))
        expect(page.locator(".runs li")).to_contain_text(["Run 1 succeeded", "Run 0 failed"])
        page.locator(".runs li").last.get_by_role("link", name="Log").click()
        expect(page.locator(".log p > span")).to_have_text(["no invoices"])

    await browse(door, look, view=True)


async def test_a_viewer_searches_stacks_and_services_that_are_gone(door, caplog):
    def look(page):
        page.get_by_role("link", name=f"Logs of {NAME}").click()
        expect(page.locator(".log time")).to_have_count(4)
        page.keyboard.type(PASSWORD)
        expect(page.get_by_label("Pattern")).to_have_value(PASSWORD)
        expect(search(page, PASSWORD)).to_have_count(1)
        assert PASSWORD not in page.url
        expect(search(page, re.escape(ODD))).to_have_text([ODD])
        expect(search(page, since="1d4h", until=local_time(25))).to_have_text(["no invoices"])
        search(page, PASSWORD + "語" * 990)
        expect(page.get_by_role("log")).to_contain_text("No line")
        for fields, error in (
            ({"pattern": "("}, "missing )"),
            ({"since": "2026-02-31"}, "neither an age"),
            ({"since": "1h", "until": "2h"}, "earlier than"),
        ):
            search(page, **fields)
            expect(page.get_by_role("alert")).to_contain_text(error)
        lines = search(page)
        page.get_by_label("Failed and slow requests").check()
        expect(lines).to_have_text(["500 GET shop.test/cart 7 ms"])
        show(page, f"services/{NAME}_importer")
        page.get_by_role("link", name="Search its logs").click()
        expect(lines).to_have_text([ODD])

        show(page, "")
        page.get_by_role("link", name="Logs of blog").click()
        expect(lines.first).to_have_text("line 2")
        expect(page.locator(".found")).to_contain_text("Older lines are left out")
        page.get_by_role("button", name="Show older lines").click()
        expect(lines).to_have_text(["line 0", "line 1"])
        page.get_by_role("combobox", name="Service").select_option("web (removed)")
        expect(lines.last).to_have_text("line 1001")

    await browse(door, look, view=True)
    assert PASSWORD not in caplog.text


async def test_the_page_says_what_it_cannot_know(door):
    def damage(tx):
        node, task = make_node("n2", "host2", role="worker"), tx.get(Task, f"{WORKER}-task")
        tx.create(replace(node, status=replace(node.status, state="down")))
        tx.create(replace(task, id="lost", slot=2, node_id="n2", desired_state=TaskState.SHUTDOWN))
        tx.update(replace(task, status=replace(task.status, container_status=ContainerStatus(container_id="c"))))
        tx.create(LogPurge(id=NAME, token="once"))
        tx.create(replace(make_node("n3", "host3", role="worker"), faults=[Fault(check="memory")]))

    def look(page):
        expect(page.locator(".problems li", has_text="memory").get_by_role("link")).to_have_text("host3")
        page.get_by_role("link", name=f"Logs of {NAME}").click()
        for notice in ("purged the lines", "host2 are missing: it is down", f"No host keeps the log of {WORKER}.1"):
            expect(page.locator(".found")).to_contain_text(notice)
        show(page, "hosts/host2")
        expect(page.locator(".task-state")).to_have_text("given up")

    await door.store.update(damage)
    await browse(door, look)


async def test_a_preview_follows_its_project_with_its_link_and_its_end(door):
    host = "pr-42.preview.test"
    preview = Preview(id="blog--pr-42", project="blog", branch="pr-42", hosts=[host], seconds_left=86400)
    labels = {"com.docker.stack.namespace": preview.id, "swarm.http.host": host}
    spec = {"Name": f"{preview.id}_web", "Labels": labels, "TaskTemplate": {"ContainerSpec": {"Image": "web"}}}
    assert (await door.call("POST", "/services/create", spec))[0] == 201
    await door.store.update(lambda tx: tx.create(preview))

    def look(page):
        expect(page.locator(".stack h3")).to_contain_text(["blog", "pr-42", NAME])
        expect(page.locator(".stack .preview a")).to_have_attribute("href", f"https://{host}/")
        expect(page.locator(".stack .preview span")).to_have_text(re.compile(r"Preview, ends .*\d\d:\d\d"))
        page.set_viewport_size({"width": 390, "height": 800})
        assert not page.evaluate(BROKEN_WORDS)

    await browse(door, look)
