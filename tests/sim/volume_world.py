"""A simulated cluster for volumes: the real store, control functions, loops and dispatcher, in virtual time.

Each write of a container checks the rule: the volume holds all earlier writes, and no other container writes to it.
"""

from __future__ import annotations

import asyncio
import random
from collections import Counter

from msgspec.structs import replace

from swarm_agent.manager.allocator.core import Allocator
from swarm_agent.manager.control import nodes, services
from swarm_agent.manager.control.lookup import find
from swarm_agent.manager.dispatcher.dispatcher import Dispatcher
from swarm_agent.manager.orchestrator.loop import Orchestrator
from swarm_agent.manager.orchestrator.rebalancer import Rebalancer
from swarm_agent.manager.orchestrator.runs import RunSweeper
from swarm_agent.manager.predicates import is_live
from swarm_agent.manager.scheduler.core import Scheduler
from swarm_agent.manager.volumes import commands, listing, orders, records
from swarm_agent.manager.volumes.loop import VolumeLoop
from swarm_agent.model import levels
from swarm_agent.model.ids import new_id
from swarm_agent.model.kinds import KINDS
from swarm_agent.model.objects import Cluster, FeatureLevel, Node, Service, Task
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.specs import (
    ContainerSpec,
    Mount,
    NodeSpec,
    Placement,
    Replicated,
    RestartPolicy,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    VolumeOptions,
)
from swarm_agent.model.times import SECOND, rfc3339
from swarm_agent.model.volume.volume_api import AdoptRequest
from swarm_agent.model.volume.volume_labels import LABEL, MANAGED, SHARED, mounts_of
from swarm_agent.pki.row_signatures import new_key
from tests.memory_store import memory_store
from tests.support.waiting import until

from .virtual_time import clock, run
from .volume_host import Host


def spec_of(name, *volumes, label=MANAGED, replicas=1, on=(), restart="any", stack="", **fields):
    """A service's spec. A volume that ends in ":ro" is read-only. `on`: constraints."""
    mounts = [
        Mount(type="volume", source=it.removesuffix(":ro"), target=f"/{at}", read_only=it.endswith(":ro"))
        for at, it in enumerate(volumes)
    ]
    if stack:
        mounts = [replace(it, volume_options=VolumeOptions(labels={STACK: stack})) for it in mounts]
    template = TaskSpec(
        container_spec=ContainerSpec(image="app", mounts=mounts),
        restart_policy=RestartPolicy(condition=restart, delay=SECOND),
        placement=Placement(constraints=list(on)),
    )
    fields.setdefault("mode", ServiceMode(replicated=Replicated(replicas=replicas)))
    return ServiceSpec(name=name, labels={LABEL: label} if label else {}, task_template=template, **fields)


class World:
    """`writes`: the acknowledged writes to each volume. `unchecked`: names that the rule does not cover. `unheard`:
    nodes that gossip does not know until they have power."""

    def __init__(self, seed):
        self.rng = random.Random(seed)
        self.store = memory_store(clock=lambda: rfc3339(clock()))
        self.hosts: dict[str, Host] = {}
        self.dispatcher = None
        self.writes = Counter()
        self.unchecked = set()
        self.unheard = set()
        self.errors = []
        self.on_step = lambda: None
        self._all: dict[str, Host] = {}
        self._loops = []
        self._tasks = set()

    async def begin(self):
        self.store.subscribe(lambda _: self.step())
        first = Cluster(id="cluster", row_key=new_key()), FeatureLevel(id=FeatureLevel.ID, level=levels.CURRENT)
        await self.store.update(lambda tx: [tx.create(obj) for obj in first])
        await self.lead()
        for number in (1, 2, 3):
            await self.join(f"host{number}")
        await self.until(lambda: all(node.status.state == "ready" for node in self.view.all(Node)))

    async def end(self):
        await self.depose()
        for task in list(self._tasks):
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await self.store.close()

    def spawn(self, work):
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._ended)

    def _ended(self, task):
        self._tasks.discard(task)
        if not task.cancelled() and task.exception() is not None:
            self.errors.append(repr(task.exception()))

    def step(self):
        """Called after each log entry and each action of a host."""
        self.on_step()

    async def lead(self, **options):
        store = self.store
        dispatcher = Dispatcher(store, clock=clock, liveness=self._is_alive, feeds=[orders.FEED], **options)
        self._loops = [
            RunSweeper(store),
            Orchestrator(store, clock=clock, rng=self.rng, is_connected=dispatcher.is_connected),
            Allocator(store, clock=clock),
            Scheduler(store, clock=clock),
            Rebalancer(store, clock=clock, rng=self.rng),
            VolumeLoop(store, dispatcher.reports, clock=clock, rng=self.rng),
            dispatcher,
        ]
        for loop in self._loops:
            await loop.start()
        self.dispatcher = dispatcher

    async def depose(self):
        self.dispatcher = None
        for host in self._all.values():
            host.link = None
        while self._loops:
            await self._loops.pop().stop()

    def _is_alive(self, node_id):
        host = self._all[node_id]
        if host.powered:
            self.unheard.discard(node_id)
        return None if node_id in self.unheard else host.powered and host.reachable

    async def join(self, name, disk=None):
        node = Node(id=new_id(self.rng), spec=NodeSpec(role="worker", availability="active"))
        self.hosts[name] = self._all[node.id] = Host(self, node.id, name, disk)
        await self.store.update(lambda tx: tx.create(node))
        self.spawn(self.hosts[name].run())
        return self.hosts[name]

    def snapshot(self):
        return {kind: self.view.all(kind) for kind in KINDS}

    async def restore(self, snapshot):
        """Put the store back to an earlier state, as the restore of a managers' backup does."""

        def write(tx):
            for kind, objects in snapshot.items():
                for obj in tx.all(kind):
                    tx.delete(kind, obj.id)
                for obj in objects:
                    tx.create(obj)

        await self.depose()
        await self.store.update(write)
        await self.lead()

    # --- the rule ----------------------------------------------------------------------------------------------------

    def check_write(self, host, task, name):
        if name in self.unchecked:
            return
        if host.disk.data.get(name) != self.writes[name]:
            self.errors.append(f"{task.name} has {host.disk.data.get(name)} of {self.writes[name]} writes to {name}")
        for other in (it for each in self._all.values() for it in each.containers.values()):
            shares = other.slot != task.slot and SHARED in (it.service_labels.get(LABEL) for it in (task, other))
            is_replica = other is not task and other.service_name == task.service_name
            if is_replica and name in mounts_of(other) and not shares:
                self.errors.append(f"{task.name} and {other.name} both write to {name}")
        self.writes[name] += 1

    async def until(self, condition, seconds=90.0):
        await until(lambda: self.errors or condition(), seconds, 0.25, describe=self.describe)
        assert not self.errors, f"{self.errors[0]} {self.describe()}"

    async def wait(self, seconds):
        await asyncio.sleep(seconds)
        await self.until(lambda: True)

    # --- what users do -----------------------------------------------------------------------------------------------

    async def create(self, name, *volumes, **options):
        spec = spec_of(name, *volumes, **options)
        return await self.store.update(lambda tx: services.create_service(tx, spec, self.rng))

    async def start(self, name, *volumes, **options):
        """Create a service, let it write, and return its host."""
        await self.create(name, *volumes, **options)
        await self.until(lambda: len(self.running(name)) == options.get("replicas", 1))
        await self.wait(1)
        return self.hosts[self.running(name)[0]]

    async def update(self, name, *volumes, force=False, rollback="", **options):
        def write(tx):
            old, spec = find(tx, Service, name), spec_of(name, *volumes, **options)
            template = replace(spec.task_template, force_update=old.spec.task_template.force_update + force)
            spec = replace(spec, task_template=template)
            return services.update_service(tx, name, old.version.index, spec, self.rng, rollback=rollback)

        return await self.store.update(write)

    async def remove(self, name):
        await self.store.update(lambda tx: services.remove_service(tx, name))

    async def set_node(self, host, **spec):
        def write(tx):
            node = tx.get(Node, host.node_id)
            tx.update(replace(node, spec=replace(node.spec, **spec)))

        await self.store.update(write)

    async def remove_node(self, host):
        await self.store.update(lambda tx: nodes.remove_node(tx, host.node_id, is_member=lambda _: False, force=True))

    async def label_cluster(self, labels):
        await self.store.update(
            lambda tx: tx.update(replace(tx.cluster(), spec=replace(tx.cluster().spec, labels=labels)))
        )

    async def move(self, name, host=None):
        return await self.store.update(lambda tx: commands.request_move(tx, name, host.name if host else "", self.rng))

    async def moved(self, name, host):
        await self.move(name, host)
        await self.until(lambda: (self.info(name).hostname, self.info(name).state) == (host.name, "ready"))
        await self.wait(3)

    async def adopt(self, name, host, **options):
        await self.store.update(lambda tx: commands.adopt(tx, name, AdoptRequest(host.name, **options), self.rng))

    async def remove_volume(self, name, *, keep_data=False):
        await self.store.update(lambda tx: commands.remove(tx, name, keep_data=keep_data))
        await self.until(lambda: records.by_name(self.view, name) is None)

    # --- what users see ----------------------------------------------------------------------------------------------

    @property
    def view(self):
        return self.store.view()

    def by_id(self, node_id):
        return self._all[node_id]

    def others(self, host):
        return [other for other in self.hosts.values() if other is not host]

    def running(self, service):
        """The hosts on which the service's containers really run, once for each."""
        return [
            host.name for host in self._all.values() for it in host.containers.values() if it.service_name == service
        ]

    def live(self, service):
        return [task for task in self.view.all(Task) if task.service_name == service and is_live(task)]

    def reason(self, service):
        return "; ".join(task.status.err for task in self.live(service))

    def info(self, name):
        return listing.describe(self.view, records.find_volume(self.view, name))

    def describe(self):
        lines = [f"{host.name}: {host.disk} {list(host.containers)}" for host in self._all.values()]
        lines += [f"{it.description.hostname} {it.status.state} {it.spec.availability}" for it in self.view.all(Node)]
        lines += map(repr, listing.listing(self.view))
        lines += [f"{it.name} {it.desired_state}/{it.status.state} {it.status.err}" for it in self.view.all(Task)]
        return "\n".join(["", *lines])


def simulate(scenario, seed=0):
    """Run `scenario(world)` and return its result."""

    async def main():
        world = World(seed)
        try:
            await world.begin()
            result = await scenario(world)
            await world.wait(0)
            return result
        finally:
            await world.end()

    return run(main())
