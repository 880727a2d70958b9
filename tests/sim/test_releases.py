"""Good and bad releases of a small site, each with and without visitors.

`Release.run` stands in for the client: it runs the one-shot services, polls the checks, and puts the former specs back
after a failure. tests/unit/collection/test_whole_releases.py tests the real client's part.
"""

import asyncio
import functools
import random
from collections.abc import Callable
from dataclasses import dataclass, field

import pytest

from swarm_agent.manager.predicates import has_ended
from swarm_agent.model.objects import Service, StartRecord
from swarm_agent.model.routing.answer_checks import NO_ANSWER, Flaw
from swarm_agent.model.specs import ReplicatedJob, ServiceMode
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import SECOND
from swarm_agent.router.probes import ProbeAnswer
from swarm_agent.status.releases import name_suspect
from swarm_agent.worker.listeners import ListenerWatch
from swarm_agent.worker.sockets import Socket

from .answer_check_world import AT_ONCE, HANGS, LABELS, STOP_FIRST, Page, now, simulate
from .virtual_time import clock

CHECK = "swarm.update.check"
MONITOR = 10  # seconds, as for a Compose service without a health check
API, STRIP = {"swarm.http.path": "/api"}, {"swarm.http.path": "/api", "swarm.http.strip_path": "true"}
TO_LOGIN = ProbeAnswer(302, "/login")
LISTEN = 10  # the kernel's number of that state
LOOPBACK = Socket(LISTEN, port=80, loopback=True, address="127.0.0.1")
OTHER_PORT = Socket(LISTEN, port=8000, loopback=False, address="0.0.0.0")


def always(answer):
    return lambda request: answer


def at_root(answer, elsewhere=200):
    return lambda request: answer if request == "/" else elsewhere


def until_age(seconds, early, late):
    return lambda request: early if request.age < seconds else late


def under_api(inside, outside):
    return lambda request: inside if request.startswith("/api") else outside


def fail_mostly(request):
    return 500 if random.Random(f"{request.task_id}{request.age}").random() < 0.8 else 200


@dataclass
class Release:
    """`new` and `old` are the applications. A bad release fails with its `cause`."""

    new: Callable = field(default=always(200))
    cause: str = ""
    old: Callable = field(default=always(200))
    image: str = "v2"
    labels: dict = field(default_factory=dict)
    old_labels: dict = field(default_factory=dict)
    config: dict = field(default_factory=AT_ONCE.copy)
    changes: tuple = ("web",)  # `app` stands behind `web`, and `www` is a new name for `web`
    listens: Socket | None = None
    migration: str = ""  # its image
    has_smoke_test: bool = False
    needs_visitors: bool = False  # no probe meets its error
    seen: set | None = None  # all answers that visitors may get
    delay: int = 0  # seconds that a good version needs to start

    async def prepare(self, site, rate):
        self.site, self.ids = site, {}
        self.update = self.config | {"monitor": MONITOR * SECOND}
        site.versions |= {"v1": self.old, self.image: self.new}
        if "app" in self.changes:
            site.versions |= {"app1": self.old, "v1": site.forward, "proxy2": site.forward}
            self.ids["app"] = await site.add("app", "app1", config=self.update)
        await site.create(self.update, 1, LABELS | self.old_labels)
        self.ids["web"] = site.id
        await site.begin()
        await site.end("succeeded")
        if rate:
            site.invite(rate, [self.old_labels.get("swarm.http.path", "") + path for path in ("/", "/a", "/login")])
        await asyncio.sleep(30)

    async def run(self):
        """Deploy, and return why the release has failed, or ""."""
        site, before = self.site, {service.id: service.spec for service in self.site.w.store.view().all(Service)}
        await site.begin()
        cause = await self._run_job("migrate", self.migration) or await self._update() or await self._run_smoke_test()
        if cause:
            await self._restore(before)
        elif "www" in self.changes:
            await site.w.remove(site.id)
        await site.end("failed" if cause else "succeeded")
        return cause

    async def _update(self):
        site, w = self.site, self.site.w
        for name in self.changes:
            if name == "www":
                self.ids[name] = await site.add_successor(name, self.image)
            elif name == "app":
                await site.change(self.image, of=self.ids[name])
            else:
                await site.change("proxy2" if "app" in self.changes else self.image, labels=LABELS | self.labels)
            if self.listens:
                w.spawn(self._watch_listeners())
            await w.until(lambda name=name: site.is_live(self.ids[name]) or self._find_failure(), 400)
        if failure := self._find_failure():
            return failure
        result = await site.poll(is_ready=lambda: all(map(site.is_ready, self.ids.values())))
        return self._find_failure() or (result.evidence if result.state == "failed" else "")

    def _find_failure(self):
        w = self.site.w
        for service_id in (self.ids[name] for name in self.changes if name in self.ids):
            check = w.service(service_id).answer_check
            if check and check.state == "failed" and not check.excused:
                return check.evidence
            if w.status(service_id).startswith("rollback"):
                return next(task.status.err for task in w.tasks(service_id) if task.status.err)
        return ""

    async def _watch_listeners(self):
        """Do the worker's part for the task that starts."""
        w, judge = self.site.w, functools.partial(ListenerWatch().judge, [self.listens], [80], StartRecord())
        await w.until(lambda: judge(now()))
        task = w.tasks(self.site.id)[-1]
        await w.hosts[task.node_id].kill(task.id, judge(now()))

    async def _run_smoke_test(self):
        if not self.has_smoke_test:
            return ""
        [server] = self.site.routers[0].select_servers(self.site.id)
        page = self.site.answer(server.task_id, "/", {})
        return await self._run_job("smoke", "exits:0" if page.text and page.seconds < 5 else "dies:0")

    async def _run_job(self, name, image):
        if not image:
            return ""
        w = self.site.w
        job = await w.create(
            image, mode=ServiceMode(replicated_job=ReplicatedJob(max_concurrent=1, total_completions=1))
        )
        await w.until(lambda: any(map(has_ended, w.tasks(job))))
        return "" if w.tasks(job)[0].status.state is TaskState.COMPLETE else f"{name} failed"

    async def _restore(self, before):
        site = self.site
        for service in site.w.store.view().all(Service):
            if (spec := before.get(service.id)) is None:
                await site.w.remove(service.id)
            elif spec != service.spec:
                await site.change(spec.task_template.container.image, of=service.id, labels=spec.labels)
        await site.w.until(lambda: all(map(site.is_live, before)))
        assert (await site.poll(round_=1, is_ready=lambda: all(map(site.is_ready, before)))).state == "passed"


BAD = {
    "hangs after 4 s": Release(until_age(4, 200, HANGS), "no answer"),
    "fails 80 %": Release(fail_mostly, CHECK),
    "repairs / and breaks the rest": Release(at_root(200, 500), "failed", at_root(500), needs_visitors=True),
    "404 with a named path": Release(
        always(404), "/up answered 404", labels={CHECK: "/up"}, old_labels={CHECK: "/up"}, seen={200}
    ),
    "400": Release(always(400), "answered 400", seen={200}),
    "redirect loop": Release(lambda path: ProbeAnswer(301, f"https://shop.test{path}"), "in a loop", seen={200}),
    "broken login": Release(at_root(TO_LOGIN, 500), "500 at /login", at_root(TO_LOGIN), seen={200, 302}),
    "broken backend": Release(always(500), CHECK, changes=("app",)),
    "broken backend and changed proxy": Release(always(500), CHECK, changes=("app", "web")),
    "wrong strip_path": Release(under_api(200, 404), "/api answered 404", image="v1", labels=STRIP, old_labels=API),
    "500 with a new check path that the old version fails": Release(
        always(500), "/up answered 500", lambda path: 500 if path == "/up" else 200, labels={CHECK: "/up"}, seen={200}
    ),
    "blank page": Release(always(Page(text="")), "smoke failed", has_smoke_test=True),
    "8 s a page": Release(always(Page(seconds=8)), "smoke failed", has_smoke_test=True),
    "crashes every 25 s": Release(image="dies:25"),
    "500": Release(always(500), "answered 500", seen={200}),
    "import error": Release(image="crash", cause="non-zero exit", seen={200}),
    "503 after 3 s": Release(until_age(3, 200, 503), CHECK),
    "loopback": Release(image="slow:180", listens=LOOPBACK, cause="127.0.0.1:80", seen={200}),
    "wrong port": Release(image="slow:180", listens=OTHER_PORT, cause="0.0.0.0:8000", seen={200}),
    "loopback, stop-first as with a volume": Release(
        image="slow:180", listens=LOOPBACK, cause="127.0.0.1:80", config=STOP_FIRST
    ),
    "truncated responses": Release(always(ProbeAnswer(200, flaw=Flaw.TRUNCATED)), "truncated", seen={200}),
    "API without /, 500 elsewhere": Release(at_root(404, 500), "failed", at_root(404), needs_visitors=True),
    "renamed, 500": Release(always(500), "answered 500", changes=("www",), seen={200}),
    "new host name, 500": Release(always(500), "answered 500", labels={"swarm.http.host": "new.test"}, seen={200}),
    "guard removed, crash": Release(
        always(NO_ANSWER), "non-zero exit", image="dies:5", old_labels={"swarm.http.allow": "10.0.0.0/8"}, seen={403}
    ),
    "failing migration": Release(migration="dies:1", cause="migrate failed", seen={200}),
}
GOOD = {
    "503 for 30 s": Release(until_age(30, 503, 200), delay=30),
    "listens after 30 s": Release(image="slow:30", delay=30),
    "first request takes 14 s": Release(lambda request: Page(seconds=max(14 - request.age, 0)), delay=14),
    "port change": Release(labels={"swarm.http.port": "8000"}, old_labels={"swarm.http.port": "80"}),
    "/ redirects to a login": Release(at_root(TO_LOGIN), seen={200, 302}),
    "/ is removed": Release(at_root(404), seen={200, 404}),
    "/ answers 401": Release(at_root(401), seen={200, 401}),
    "rename": Release(changes=("www",)),
    "strip_path with matching code": Release(
        under_api(404, 200), old=under_api(200, 404), labels=STRIP, old_labels=API
    ),
    "needs Accept-Language": Release(lambda request: 200 if "Accept-Language" in request.headers else 500),
    "500 during a warm-up of 9 s": Release(until_age(9, 500, 200), delay=9),
}
with_and_without_visitors = pytest.mark.parametrize("rate", [0, 4], ids=["quiet", "visitors"])


async def try_bad_release(site, release, rate):
    await release.prepare(site, rate)
    began = now()
    cause = await release.run()
    assert now() - began < 60
    if not release.cause:  # it fails after the watch
        await site.w.until(lambda: any(task.status.err for task in site.w.tasks(site.id)))
        advice = name_suspect(site.w.store.view(), site.w.service(site.id), clock())
        assert "deployment 2" in advice and "swarm rollback" in advice
    elif release.needs_visitors and not rate:
        assert not cause
    else:
        assert release.cause in cause
        running = {site.images[server.task_id] for servers in site.by_service.values() for server in servers}
        assert running <= {"v1", "app1"} and site.serving == ["v1"]
    if rate and release.seen:
        assert {status for _, status in site.visits} == release.seen


async def try_good_release(site, release, rate):
    await release.prepare(site, rate)
    began = now()
    assert await release.run() == ""
    assert now() - began < release.delay + MONITOR + 2
    await asyncio.sleep(5)
    assert site.routers[0].visit("/api/a")[0] == release.image
    if rate:
        assert {status for _, status in site.visits} == (release.seen or {200}) and not site.waits


@with_and_without_visitors
@pytest.mark.parametrize("name", BAD)
def test_a_bad_release_goes_back_if_anything_meets_its_error(name, rate):
    simulate(functools.partial(try_bad_release, release=BAD[name], rate=rate))


@with_and_without_visitors
@pytest.mark.parametrize("name", GOOD)
def test_a_good_release_passes_without_delay_and_loses_no_request(name, rate):
    simulate(functools.partial(try_good_release, release=GOOD[name], rate=rate))
