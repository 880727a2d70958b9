"""The page's figures and charts in a real browser, from a real history of a month."""

import math
import random
import re
import time
import zlib
from types import SimpleNamespace

import pytest
from playwright.sync_api import expect

from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.requests import InitRequest
from swarm_agent.model.stack.deployments import Deployment, DeploymentResult
from swarm_agent.model.stack.usage import DAY, DiskUse, HostUsage, SubjectKind, TaskUse, UsageSubject, name_subject
from swarm_agent.model.times import SECOND, rfc3339
from tests import simulated_page
from tests.unit.api.kit import NODE_ID, http_engine, open_door
from tests.unit.usage.kit import MIB, hold, host_with_past, with_agent

from .test_page_history import browse

WEB, DISK = "shop_web0", UsageSubject(SubjectKind.DISK, "", "/var/lib/docker")
COUNT_PIXELS = """(canvas, name) => {
    const wanted = getComputedStyle(canvas).getPropertyValue(name).match(/\\w\\w/g).map(it => parseInt(it, 16));
    const {data} = canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height);
    const matches = at => wanted.every((value, part) => Math.abs(data[at + part] - value) < 9);
    return data.filter((_, at) => at % 4 == 0 && matches(at)).length;
}"""


def measure(subjects, now):
    """shop_web0 has leaked for five days. The host was down for a day, ten days ago."""
    age = (time.time() - now) / DAY
    if 10 < age < 11:
        return {}
    wave = 1 + math.sin(age * 2 * math.pi) / 5
    sizes = {it: (20 + zlib.crc32(it.name.encode()) % 60) * wave for it in subjects}
    sizes[subjects[0]] = 100 + 80 * max(5 - age, 0)
    measured = {
        it: hold(int(size * MIB), cpu=int(9000 * wave), net_in=10**6, net_out=10**7) for it, size in sizes.items()
    }
    requests = hold(0, requests=int(600 * wave), server_errors=3, latency=(0, 100, int(400 * wave), 90, *[1] * 9))
    measured[subjects[0]._replace(kind=SubjectKind.ROUTE)] = requests
    if 4 < age <= 4 + 1 / 24:
        measured[subjects[0]._replace(kind=SubjectKind.KILL)] = hold(512 * MIB, seconds=1)
    return measured | {UsageSubject(SubjectKind.HOST): hold(int(1200 * MIB * wave), cpu=9000), DISK: hold(10**10)}


@pytest.fixture(params=[3, 80])
async def door(request, tmp_path):
    node = simulated_page.TalkingNode()
    async with http_engine(tmp_path / "e.sock"), open_door(tmp_path, tmp_path / "e.sock", node) as door:
        simulated_page.TalkingNode.door = door.path
        await node.init(InitRequest())
        await simulated_page.fill(door.store, 1, request.param, random.Random(1))
        view, host = door.store.view(), host_with_past(tmp_path / "history.db", 32 * DAY)
        subjects = [name_subject(it.spec.name, it.spec.labels) for it in view.all(Service)]
        host.run_month(lambda now: measure(subjects, now))
        tasks = {it.id: TaskUse((500 if it.service_name == WEB else 20) * MIB, 2.5, 0) for it in view.all(Task)}
        host.present = HostUsage(1200 * MIB, 15, tasks, {DISK.name: DiskUse(10**10, 4 * 10**10, 3 * 10**9)})
        node.require_membership = lambda: SimpleNamespace(usage=host)

        def add_past(tx):
            tx.update(with_agent(tx.get(Node, NODE_ID)))
            tx.now = days_ago(5)
            tx.create(Deployment(id="d", stack="shop", number=7, commit="abcdef12", result=DeploymentResult.SUCCEEDED))

        await door.store.update(add_past)
        yield door


def days_ago(days):
    return rfc3339(time.time_ns() - days * DAY * SECOND)


async def test_the_first_page_leads_to_the_release_that_made_it_worse(door, tmp_path):
    def look(page):
        expect(page.locator(".map .use")).to_have_text(re.compile(r"(1.2 GiB of 2.0 GiB,|mem 59 %)\sCPU 15 %"))
        expect(page.locator(".summary")).to_contain_text("fills in about 10 days")
        page.screenshot(path=tmp_path / "first.png")
        page.get_by_role("button", name="Memory").click()
        largest = page.get_by_role("row").nth(1)
        expect(largest).to_contain_text(re.compile(f"{WEB}.*500 MiB.*2.5 %"))
        largest.get_by_role("link", name=WEB).click()
        expect(page.locator(".chart")).to_have_count(6)
        memory = page.locator(".chart canvas").first
        for period, marks in (("Day", 0), ("Week", 2), ("Hour", 0), ("Month", 2)):
            with page.expect_response(re.compile("usage")):
                page.get_by_role("button", name=period).click()
            expect(page.locator(".marks li")).to_have_count(marks)
        expect(page.locator(".marks")).to_contain_text("5 d ago: deployment 7 of shop, commit abcdef12")
        page.screenshot(path=tmp_path / "service.png")
        assert all(memory.evaluate(COUNT_PIXELS, colour) > 50 for colour in ("--ok", "--bad", "--accent"))
        box = page.locator(".chart .u-over").first.bounding_box()
        page.mouse.move(box["x"] + box["width"] * 19.5 / 30, box["y"] + 20)
        expect(page.locator(".chart b").first).to_have_text("mean –")
        page.goto(page.url.partition("#")[0] + f"#/hosts/{NODE_ID}")
        expect(page.locator(".chart")).to_have_count(4)
        page.screenshot(path=tmp_path / "host.png")

    await browse(door, look, view=True)


RECORD_LABELS = """
    const context = CanvasRenderingContext2D.prototype, {fillText, clearRect} = context;
    context.clearRect = function (...all) { this.canvas.labels = []; clearRect.apply(this, all) };
    context.fillText = function (...all) { this.canvas.labels.push(all[0]); fillText.apply(this, all) };
"""


@pytest.mark.parametrize("door", [3], indirect=True)
async def test_figures_and_axes_have_clear_labels(door):
    def serve_few_errors(route):
        report = route.fetch().json()
        series = report["Services"][0]["Series"]
        series["ServerErrors"] = [it and 1 for it in series["ServerErrors"]]
        route.fulfill(json=report)

    def look(page):
        page.add_init_script(RECORD_LABELS)
        page.route(re.compile("usage.*of=requests"), serve_few_errors)
        page.goto(page.url.partition("#")[0] + f"#/services/{WEB}")
        page.reload()
        page.get_by_role("button", name="Week").click()
        expect(page.locator(".chart").first).to_contain_text(re.compile(r"mean \d+ MiB.*Last 1 h"))
        errors = page.locator(".chart", has_text="Errors").locator("canvas")
        assert [it for it in errors.evaluate("it => it.labels") if it.isdecimal()] == ["0", "1"]

    await browse(door, look)


@pytest.mark.parametrize("door", [3], indirect=True)
async def test_a_phone_has_the_sort_and_labels_on_figures(door):
    def look(page):
        page.set_viewport_size({"width": 390, "height": 800})
        page.get_by_role("button", name="Memory").click()
        figures = page.get_by_role("row").nth(1).locator(".figure")
        expect(figures).to_have_text(["500 MiB", "2.5 %"])
        labels = figures.evaluate_all("all => all.map(it => getComputedStyle(it, '::before').content)")
        assert labels == ['"Memory "', '"CPU "']

    await browse(door, look)
