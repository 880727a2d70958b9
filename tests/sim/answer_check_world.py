"""Routers and visitors for the simulated cluster. The routers' checks are the real ones; HAProxy is a few counters."""

import asyncio
import functools
import inspect
import zlib
from collections import Counter, defaultdict
from unittest import mock

from msgspec.structs import replace

from swarm_agent.manager.control.services import with_new_spec
from swarm_agent.manager.routes.answer_check_orders import FEED
from swarm_agent.model import levels
from swarm_agent.model.objects import FeatureLevel, Network, Node, Service
from swarm_agent.model.routing.answer_checks import AnswerReport, Silence, Tally
from swarm_agent.model.routing.route_messages import RouterReport
from swarm_agent.model.routing.router_state import RouterState
from swarm_agent.model.specs import ContainerSpec, NetworkSpec
from swarm_agent.router import answer_checks
from swarm_agent.router.plan import Server

from .orchestration_world import update_config, world
from .virtual_time import run

LABELS = {"swarm.http.host": "shop.test", "swarm.task.compose": "true"}
HANGS, ABANDONED = -1, -2  # in place of a status: the visitor still waits, or has left
ROLLING = {"order": "start-first"}
AT_ONCE = {"order": "start-first", "parallelism": 0}
STOP_FIRST = {"order": "stop-first"}


def now():
    return asyncio.get_running_loop().time()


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
        self.answer_checks.advance({self.site.id: self.site.servers})

    def visit(self, path):
        """The image and the status of the answer. None: the request would wait for a task."""
        if not (servers := self.answer_checks.standby.select(self.site.servers)):
            return None
        task_id = self.site.w.rng.choice(servers).task_id
        status = self.site.answer(task_id, path)
        self._silences[task_id] += Silence(1, status in (HANGS, ABANDONED), status == ABANDONED)
        if status in (HANGS, ABANDONED):
            return None
        self._growth[task_id] += Tally(1, status >= 500)
        self._paths[path] += Tally(1, status >= 500)
        return self.site.images[task_id], status

    async def read_counters(self):
        growth, self._growth = self._growth, defaultdict(Tally)
        self.answer_checks.count({server.task_id: growth[server.task_id] for server in self.site.servers})
        return self._silences

    async def read_failing_paths(self):
        return "\n".join(
            f"key={zlib.crc32(path.encode())}:s0:{self.site.id}: conn_cur=0 "
            f"http_req_cnt={it.requests} http_fail_cnt={it.failed}"
            for path, it in self._paths.items()
            if it.failed
        )


class Site:
    """One routed service. `versions` has a function for each image, from a path to a status; the default is 200."""

    def __init__(self, w):
        self.w, self.id = w, ""
        self.versions, self.images, self.servers = {}, {}, ()
        self.routers = [Router(self, node_id) for node_id in w.node_ids[:2]]
        self.visits = []
        self.probes = Counter()

    async def create(self, config=ROLLING, replicas=2, labels=LABELS, level=levels.CURRENT, **fields):
        def prepare(tx):
            tx.create(FeatureLevel(id=FeatureLevel.ID, level=level))
            tx.create(Network(id="ingress", spec=NetworkSpec(name="ingress", ingress=True)))
            for router in self.routers:
                tx.create(RouterState(id=router.node_id, report=RouterReport(digest="served")))

        w = self.w
        for router in self.routers:
            await w.set_node(router.node_id, labels={"swarm.http.router": "true"})
        await w.store.update(prepare)
        w.checks.append(self._follow)
        updates = update_config(**{"failure_action": "rollback", **config})
        rollbacks = update_config(order=config["order"])
        self.id = await w.create(
            "v1", replicas, labels=labels, update_config=updates, rollback_config=rollbacks, **fields
        )
        await self.change()  # the world numbers its first spec as the API numbers the second
        await w.until(lambda: len(w.running(self.id)) == replicas)
        await asyncio.sleep(1)

    def _follow(self, changes):
        running = self.w.running(self.id)
        self.images |= {task.id: task.spec.container_spec.image for task in running}
        self.servers = tuple(Server(task.id, task.node_id, "", 80, "") for task in running)
        for router in self.routers:
            router.follow(changes)

    def answer(self, task_id, path):
        return self.versions.get(self.images[task_id], lambda path: 200)(path)

    async def probe(self, server, probe):
        await asyncio.sleep(0.01)
        self.probes[probe.path] += 1
        return self.answer(server.task_id, probe.path)

    def invite(self, rate, paths=("/", "/a", "/b")):
        """Let visitors come at random, `rate` a second."""

        async def visit():
            rng = self.w.rng
            while True:
                await asyncio.sleep(rng.expovariate(rate))
                if answer := rng.choice(self.routers).visit(rng.choice(paths)):
                    self.visits.append(answer)

        self.w.spawn(visit())

    async def change(self, image="", **fields):
        def update(tx):
            service = tx.get(Service, self.id)
            template = service.spec.task_template
            template = replace(template, container_spec=ContainerSpec(image=image)) if image else template
            tx.update(with_new_spec(service, replace(service.spec, task_template=template, **fields), tx.now))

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
        await asyncio.sleep(7)
        view = self.w.store.view()
        for router in self.routers:
            router.connected = True
            router.answer_checks.order(FEED.compute(view, view.get(Node, router.node_id)))

    @property
    def check(self):
        return self.w.service(self.id).answer_check

    @property
    def serving(self):
        """The images of the tasks that get visitors."""
        return sorted(
            self.images[server.task_id] for server in self.routers[0].answer_checks.standby.select(self.servers)
        )


def simulate(story, seed=0):
    """Run `story(site)` in virtual time, and return its result."""

    async def main():
        async with world(seed=seed, placing=True) as w:
            site = Site(w)
            with mock.patch.object(answer_checks, "request_status", site.probe):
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
