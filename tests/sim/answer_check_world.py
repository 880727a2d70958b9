"""Routers and visitors for the simulated cluster. The route table, the probes and the checks are the real ones.
HAProxy is a look-up and a few counters, and an application is a function from a `Request` to its answer."""

import asyncio
import functools
import inspect
import zlib
from collections import Counter, defaultdict
from typing import NamedTuple
from unittest import mock

from msgspec.structs import replace

from swarm_agent.manager import history
from swarm_agent.manager.control.services import create_service, with_new_spec
from swarm_agent.manager.orchestrator.former_routes import keep_former_routes
from swarm_agent.manager.routes import table
from swarm_agent.manager.routes.answer_check_orders import FEED
from swarm_agent.manager.routes.site_checks import SiteChecks
from swarm_agent.model import levels
from swarm_agent.model.objects import FeatureLevel, Network, Node, Service
from swarm_agent.model.routing.answer_checks import AnswerReport, Silence, Tally, is_failure
from swarm_agent.model.routing.certificates import Issuers
from swarm_agent.model.routing.route_messages import RouterReport, RouteTable
from swarm_agent.model.routing.router_state import RouterState
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.specs import ContainerSpec, NetworkSpec
from swarm_agent.model.stack.deployments import Beginning, DeploymentResult, Ending
from swarm_agent.model.stack.site_checks import SitePhase, SiteQuestion
from swarm_agent.router import answer_checks, probes
from swarm_agent.router.plan import Server
from swarm_agent.router.probes import ProbeAnswer

from .orchestration_world import update_config, world
from .virtual_time import run

UNROUTED = {STACK: "shop", "swarm.task.compose": "true"}
LABELS = UNROUTED | {"swarm.http.host": "shop.test"}
HANGS, ABANDONED = -1, -2  # in place of a status: the visitor still waits, or has left
ROLLING = {"order": "start-first"}
AT_ONCE = {"order": "start-first", "parallelism": 0}
STOP_FIRST = {"order": "stop-first"}


def now():
    return asyncio.get_running_loop().time()


class Request(str):
    """The path that a task receives, with the `headers`, the `task_id`, and the task's `age` in seconds."""


class Page(NamedTuple):
    """Status 200 after some time."""

    seconds: float = 0
    text: str = "Welcome"


class Router:
    def __init__(self, site, node_id):
        self.site, self.node_id = site, node_id
        self.connected = True
        self.report = AnswerReport()
        self.answer_checks = answer_checks.AnswerChecks(self, self.publish, lambda: None)
        self._silences = defaultdict(Silence)
        self._growth, self._paths = defaultdict(Tally), defaultdict(Tally)

    def publish(self, report):
        self.report, reports = report, self.site.w.reports
        if self.connected and reports.latest(AnswerReport).get(self.node_id) != report:
            reports.add(self.node_id, report)

    def follow(self, changes):
        view = self.site.w.store.view()
        if self.connected and FEED.is_affected_by(view, changes):
            self.answer_checks.order(FEED.compute(view, view.get(Node, self.node_id)))
        self.answer_checks.advance(self.site.by_service)

    def visit(self, path, host="shop.test"):
        """Return the image and its answer. None: the request would wait for a task."""
        site = self.site
        routes = [
            route for route in site.table.routes if route.host == host and f"{path}/".startswith(f"{route.path}/")
        ]
        route = max(routes, key=lambda route: len(route.path), default=None)
        if route is None or route.rules.allow:  # no visitor is on an allowlist
            return "router", ProbeAnswer(403 if route else 404)
        if not (servers := self.select_servers(route.service_id)):
            site.waits += 1
            return None
        task_id = site.w.rng.choice(servers).task_id
        headers = {"Host": host, "Accept-Language": "de"}
        answer = site.answer(task_id, path.removeprefix(route.stripped_prefix) or "/", headers)
        answer = ProbeAnswer(200) if isinstance(answer, Page) else answer
        self._silences[task_id] += Silence(1, answer.status in (HANGS, ABANDONED), answer.status == ABANDONED)
        if answer.status not in (HANGS, ABANDONED):
            tally = Tally(1, is_failure(answer.status) or bool(answer.flaw))
            self._growth[task_id] += tally
            self._paths[route.service_id, path] += tally
        return site.images[task_id], answer

    def select_servers(self, service_id):
        servers, withheld = self.site.by_service[service_id], self.site.table.withheld
        return self.answer_checks.standby.select(tuple(server for server in servers if server.task_id not in withheld))

    def reload(self):
        """HAProxy loses its counts by path."""
        self._paths.clear()

    async def read_counters(self):
        growth, self._growth = self._growth, defaultdict(Tally)
        task_ids = [server.task_id for servers in self.site.by_service.values() for server in servers]
        self.answer_checks.count({task_id: growth[task_id] for task_id in task_ids})
        return self._silences

    async def read_failing_paths(self):
        rows = (await self.read_all_paths()).splitlines()
        return "\n".join(row for row in rows if not row.endswith("http_fail_cnt=0"))

    async def read_all_paths(self):
        return "\n".join(
            f"key={zlib.crc32(path.encode())}:s0:{service_id}: conn_cur=0 "
            f"http_req_cnt={it.requests} http_fail_cnt={it.failed}"
            for (service_id, path), it in self._paths.items()
        )


class Site:
    """A stack, whose first service has the `id`. `versions` has each image's application; the default answers 200."""

    def __init__(self, w):
        self.w, self.id = w, ""
        self.versions, self.images, self.by_service, self.started = {}, {}, {}, {}
        self.table, self.table_delay = RouteTable(), 0.05
        self.site_checks = SiteChecks(w.store, w.reports)
        self.entry_id = ""
        self.routers = [Router(self, node_id) for node_id in w.node_ids[:2]]
        self.visits, self.waits = [], 0
        self.probes = Counter()

    async def create(self, config=ROLLING, replicas=2, labels=LABELS, **fields):
        def prepare(tx):
            tx.create(FeatureLevel(id=FeatureLevel.ID, level=levels.CURRENT))
            tx.create(Issuers(id=Issuers.ID))
            tx.create(Network(id="ingress", spec=NetworkSpec(name="ingress", ingress=True)))
            for router in self.routers:
                tx.create(RouterState(id=router.node_id, report=RouterReport(digest="served")))

        w = self.w
        for router in self.routers:
            await w.set_node(router.node_id, labels={"swarm.http.router": "true"})
        await w.store.update(prepare)
        w.checks.append(self._follow)
        self.id = await self.add("web", "v1", labels, config, replicas, **fields)
        await w.until(lambda: len(w.running(self.id)) == replicas)
        await asyncio.sleep(1)

    async def add(self, name, image, labels=UNROUTED, config=ROLLING, replicas=1, **fields):
        """Create a service of the stack, and return its id."""
        fields["update_config"] = update_config(**{"failure_action": "rollback", **config})
        fields["rollback_config"] = update_config(order=config["order"])
        service_id = await self.w.create(image, replicas, name=f"shop_{name}", labels=labels, **fields)
        await self.change(of=service_id)  # the world numbers its first spec as the API numbers the second
        return service_id

    async def add_successor(self, name, image):
        """Create a service that takes over the routes of the first, and return its id."""
        spec = self.w.service(self.id).spec
        template = replace(spec.task_template, container_spec=ContainerSpec(image=image))
        spec = replace(spec, name=f"shop_{name}", task_template=template)
        return (await self.w.store.update(lambda tx: create_service(tx, spec, rng=self.w.rng, shares_routes=True))).id

    def _follow(self, changes):
        view, self.by_service = self.w.store.view(), {}
        for service in view.all(Service):
            running = self.w.running(service.id)
            self.images |= {task.id: task.spec.container_spec.image for task in running}
            self.started = {task.id: now() for task in running} | self.started
            self.by_service[service.id] = tuple(Server(task.id, task.node_id, "", 80, "") for task in running)
        if table.FEED.is_affected_by(view, changes) and (current := table.route_table(view)) != self.table:
            self.table = current
            self.w.spawn(self._report_table())
        for router in self.routers:
            router.follow(changes)

    async def _report_table(self):
        def report(tx):
            for state in tx.all(RouterState):
                tx.update(replace(state, report=RouterReport(digest=self.table.digest)))

        await asyncio.sleep(self.table_delay)
        await self.w.store.update(report)

    def answer(self, task_id, path, headers):
        request = Request(path)
        request.headers, request.task_id, request.age = headers, task_id, now() - self.started[task_id]
        answer = self.versions.get(self.images[task_id], lambda path: 200)(request)
        return ProbeAnswer(answer) if isinstance(answer, int) else answer

    def forward(self, request):
        """Answer as nginx does in front of the service `app`."""
        app = self.w.store.view().by_name(Service, "shop_app")
        if app is None or not (servers := self.by_service[app.id]):
            return 502
        answer = self.answer(self.w.rng.choice(servers).task_id, request, request.headers)
        return 502 if answer == ProbeAnswer() else answer

    async def probe(self, server, path, headers):
        await asyncio.sleep(0.01)
        self.probes[path] += 1
        answer = self.answer(server.task_id, path, headers)
        if isinstance(answer, Page):
            return await asyncio.sleep(answer.seconds, ProbeAnswer(200))
        if answer.status in (HANGS, ABANDONED):
            await asyncio.Event().wait()
        return answer

    def invite(self, rate, paths=("/", "/a", "/b")):
        """Let visitors come at random, `rate` a second."""

        async def visit():
            rng = self.w.rng
            while True:
                await asyncio.sleep(rng.expovariate(rate))
                if visit := rng.choice(self.routers).visit(rng.choice(paths)):
                    image, answer = visit
                    self.visits.append((image, answer.flaw or answer.status))

        self.w.spawn(visit())

    async def change(self, image="", of="", **fields):
        def update(tx):
            service = tx.get(Service, of or self.id)
            template = service.spec.task_template
            template = replace(template, container_spec=ContainerSpec(image=image)) if image else template
            changed = with_new_spec(service, replace(service.spec, task_template=template, **fields), tx.now)
            tx.update(keep_former_routes(tx, service, changed))

        await self.w.store.update(update)

    async def settle(self):
        """Wait for the end of the update, and return its state."""
        await self.w.until(lambda: self.w.status(self.id) in ("completed", "rollback_completed", "paused"), 400)
        await asyncio.sleep(1)
        return self.w.status(self.id)

    async def deploy(self, image, answer=lambda path: 200):
        self.versions[image] = answer
        await self.change(image)
        return await self.settle()

    async def elect(self):
        """A new leader begins, and the routers connect to it some seconds later."""
        await self.w.depose()
        for router in self.routers:
            router.connected = False
        await self.w.lead()
        self.site_checks = SiteChecks(self.w.store, self.w.reports)
        await asyncio.sleep(7)
        view = self.w.store.view()
        for router in self.routers:
            router.connected = True
            router.answer_checks.order(FEED.compute(view, view.get(Node, router.node_id)))

    # --- what a release does -----------------------------------------------------------------------------------------

    async def begin(self):
        """Begin an entry of the history, and wait for its baseline."""
        entry = await self.w.store.update(lambda tx: history.begin(tx, Beginning(stack="shop"), self.w.rng))
        self.entry_id = entry.id
        await self.poll("before")

    async def ask(self, phase="after", round_=0):
        return await self.site_checks.ask(self.entry_id, SiteQuestion(SitePhase(phase), round_))

    async def poll(self, phase="after", round_=0, is_ready=lambda: True):
        """Ask until the site has failed, or has passed while the services are ready."""
        async with asyncio.timeout(400):
            while True:
                result = await self.ask(phase, round_)
                if result.state == "failed" or (result.state == "passed" and is_ready()):
                    return result
                await asyncio.sleep(0.25)

    def is_live(self, service_id):
        """Return whether only the service's current image gets requests."""
        image = self.w.service(service_id).spec.task_template.container_spec.image
        return {self.images[server.task_id] for server in self.routers[0].select_servers(service_id)} == {image}

    def is_ready(self, service_id):
        check = self.w.service(service_id).answer_check
        is_checked = check is None or check.state != "checking"
        return is_checked and self.w.status(service_id) not in ("updating", "rollback_started")

    async def watch(self, service_id):
        """Check the site from when an updated service is live, until its update ends."""
        await self.w.until(lambda: self.is_live(service_id), 400)
        return await self.poll(is_ready=lambda: self.is_ready(service_id))

    async def end(self, result, whole=False):
        for service in history.services_of(self.w.store.view(), "shop"):
            await self.w.store.update(functools.partial(history.keep, self.entry_id, service))
        ending = Ending(result=DeploymentResult(result), whole=whole)
        return await self.w.store.update(lambda tx: history.finish(tx, self.entry_id, ending))

    @property
    def servers(self):
        return self.by_service[self.id]

    @property
    def check(self):
        return self.w.service(self.id).answer_check

    @property
    def serving(self):
        """The images of the tasks that get visitors."""
        return sorted(self.images[server.task_id] for server in self.routers[0].select_servers(self.id))


def simulate(story, seed=0):
    """Run `story(site)` in virtual time, and return its result."""

    async def main():
        async with world(seed=seed, placing=True) as w:
            site = Site(w)
            with mock.patch.object(probes, "send_request", site.probe):
                try:
                    return await story(site)
                finally:
                    for router in site.routers:
                        await router.answer_checks.stop()

    return run(main())


def with_site(test):
    """Give the test a new `Site` as its first argument."""

    @functools.wraps(test)
    def wrapper(**arguments):
        simulate(functools.partial(test, **arguments))

    signature = inspect.signature(test)
    wrapper.__signature__ = signature.replace(parameters=list(signature.parameters.values())[1:])
    return wrapper
