"""The cluster: the real store, leader and API, with simulated hosts. host1 is the manager, and it never fails."""

import asyncio
from collections import defaultdict
from functools import partial
from types import SimpleNamespace

from msgspec.structs import replace

from swarm_agent.api import http1
from swarm_agent.api.engine_queries import EngineClient
from swarm_agent.api.frontdoor import FrontDoor
from swarm_agent.api.keyed.door import KeyDoor
from swarm_agent.images import registries
from swarm_agent.manager.control import levels
from swarm_agent.manager.control.cluster import complete_spec
from swarm_agent.manager.leader import Leader
from swarm_agent.manager.releases import loop as release_loop
from swarm_agent.manager.routes.probe import NameCheck, NameVerdict
from swarm_agent.model.errors import NoLeader
from swarm_agent.model.ids import new_id
from swarm_agent.model.levels import CURRENT
from swarm_agent.model.objects import Node
from swarm_agent.model.requests import InitRequest
from swarm_agent.model.routing.routes import ROUTER
from swarm_agent.model.specs import NodeSpec
from swarm_agent.model.stack.access import AccessKey, Grant
from swarm_agent.node.introspection import Introspection
from swarm_agent.router import probes
from swarm_agent.system.engine import EngineHttp
from swarm_client.rules.preview_names import name_set
from tests.sim import volume_world
from tests.sim.virtual_time import clock
from tests.unit.api import kit

from .blocking import run_blocking
from .engines import Engines
from .hosts import Host
from .programs import Programs
from .project import STACK
from .publisher import Publisher
from .site import Site

KEY = "ci"
OWN_SOCKET = "/simulated/own.sock"  # the leader's way to its own agent
ELECTION = 2  # seconds


class ManagerNode(kit.SmallNode):
    @property
    def introspection(self):
        role = SimpleNamespace(ready=True, store=self.manager().store)
        found = Introspection(lambda: None, lambda: self.local_state)
        found.level = Introspection(lambda: SimpleNamespace(manager=role), lambda: self.local_state).level
        return found


class SimulatedDoor(FrontDoor):
    """Answers the requests for an engine from `engines`, because these have no socket to splice."""

    async def _proxy(self, head, reader, writer, target, *_options):
        reply = self.engines.answer(self.host, head.target, {})
        writer.write(http1.response_head(reply.status, reply.headers) + await reply.read())


class Cluster(volume_world.World):
    """`snapshots`: the backups of each volume. `saved`: the data and the schema of each backup and restore job."""

    def __init__(self, project, seed, patch):
        super().__init__(seed)
        self.project, self.programs, self.site = project, Programs(self), Site(self)
        self.snapshots, self.saved, self.killed_migrations = defaultdict(list), {}, []
        self.publisher = Publisher()
        self.on_step = self.site.follow_tasks
        self._manager, self._elections = kit.Manager(self.store), asyncio.Lock()
        node = ManagerNode(self._manager, "active", kit.NODE_ID, "192.0.2.1")
        node.image_upkeep = SimpleNamespace(way_of=lambda _image: None, note=lambda _note: asyncio.sleep(0))
        engines, engine = Engines(self), EngineClient("engine")
        self.door, self.key_door = SimulatedDoor(node, engine, None), KeyDoor(node, engine, None)
        self.door.engines = engines
        patch.setattr(EngineHttp, "open", lambda *call, **options: engines.open(*call, **options))
        patch.setattr(release_loop, "ask_in_thread", lambda inquiry, client: run_blocking(partial(inquiry, client)))
        patch.setattr(registries, "resolve_tag", self.publisher.resolve_tag)
        patch.setattr(probes, "send_request", self.site.probe)
        patch.setattr(NameCheck, "check", lambda *_: asyncio.sleep(0, NameVerdict()))  # it would ask DNS

    async def begin(self):
        def create(tx):
            cluster, manager, ingress = kit.first_objects(complete_spec(InitRequest().spec))
            manager = replace(manager, spec=replace(manager.spec, labels={ROUTER: "true"}))
            key = AccessKey(id=KEY, name=KEY, grant=Grant(role="deploy", stacks=[STACK, name_set(STACK)]))
            for obj in (cluster, manager, ingress, key):
                tx.create(obj)
            levels.raise_to(tx, CURRENT)

        self.store.subscribe(lambda _: self.step())
        await self.store.update(create)
        self.door.host = self._add_host(kit.NODE_ID)
        await self.lead()
        await self.add_host({ROUTER: "true"})
        await self.add_host()
        self.spawn(self.site.read_counters())
        if self.project.visitors:
            self.spawn(self.site.send_visitors())
        await self.until(lambda: len(self.site.routers) == 2)

    async def end(self):
        for host in self.hosts.values():
            await host.router.answer_checks.stop()
        await super().end()

    async def add_host(self, labels=()):
        node = Node(id=new_id(self.rng), spec=NodeSpec(role="worker", availability="active", labels=dict(labels)))
        async with self._elections:  # a real host tries again
            await self.store.update(lambda tx: tx.create(node))
        self._add_host(node.id)

    def _add_host(self, node_id):
        name = f"host{len(self.hosts) + 1}"
        host = self.hosts[name] = self._all[node_id] = Host(self, node_id, name)
        self.spawn(host.run())
        return host

    async def lead(self):
        leader = Leader(
            self.store,
            rng=self.rng,
            clock=clock,
            liveness=self._is_alive,
            keys_settled=lambda *_: True,
            api_socket=OWN_SOCKET,
        )
        await leader.start()
        self._loops, self.dispatcher = [leader], leader.dispatcher

    async def elect(self):
        """Replace the leader. Until the next one leads, the store refuses all reads and writes."""
        async with self._elections:
            await self.depose()
            self.store.proposer.refusal = NoLeader()
            await asyncio.sleep(ELECTION)
            self.store.proposer.refusal = None
            await self.lead()
