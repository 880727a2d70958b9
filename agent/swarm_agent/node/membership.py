"""A host that is in a cluster: builds all parts of a member, starts them in order, and stops them in reverse order.

Order of start: manager role (the store must exist before sessions arrive), workload (adopts running containers),
session. A worker that reaches no manager keeps running the tasks that it already has.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncGenerator, Callable
from contextlib import AsyncExitStack, suppress
from functools import partial
from typing import TYPE_CHECKING

from swarm_agent.dataplane.data_plane import DataPlane
from swarm_agent.identity import clones
from swarm_agent.identity.certificates import CertificateStore
from swarm_agent.identity.expiry import ExpiryWatch
from swarm_agent.identity.renewal import Renewal
from swarm_agent.identity.state import SavedState
from swarm_agent.model.errors import NOT_A_MANAGER, Unavailable
from swarm_agent.model.host.checks import SHUTDOWN, is_shutting_down
from swarm_agent.model.host.reboots import is_rebooting
from swarm_agent.model.objects import Fault
from swarm_agent.model.session import Assignments, GetImage, NotWelcome, OpenStream, ToNode, Welcome
from swarm_agent.pki.files import NodeCertificate
from swarm_agent.rpc.engine_streams import EngineStreams
from swarm_agent.rpc.management_client import request_readmission
from swarm_agent.system.background import end, is_set_within, spawn
from swarm_agent.worker.samples import Samples

from .description import Describer
from .local_node import Host, LocalNode
from .news import NodeNews
from .role_switch import RoleSwitch
from .session import SessionClient
from .traffic import TrafficSamples
from .usage import UsageRecorder
from .workload import Workload

if TYPE_CHECKING:
    from swarm_agent.store.tx import Tx

    from .bootstrap import NewCluster
    from .manager_role import ManagerRole

ENGINE_PATIENCE = 3.0
"""Seconds that a restarted agent waits for its engine. 15 s after the old agent's end, the leader counts the host as
lost and replaces its tasks, although they may still run (manager/dispatcher/liveness.py)."""

CHECKS_DELAY = 1.0  # seconds that the first checks wait for a session
SEARCH_PATIENCE = 15.0  # seconds of a shutdown for finding the containers with data, which must not move
STATUS_LEAD = 2.0  # seconds for the leader to store what was found; it takes a fault at once, and statuses in batches
NOTICE_PATIENCE = 2.0  # seconds that a shutdown waits for the leader to store the notice of it
HALT_INTERVAL = 2.0  # seconds between searches for tasks that were still starting when the node learned of its removal


class Membership:
    """Start it once, with `resume`, `join`, `lead_alone` or `found`. Call `stop` also after a failed start."""

    def __init__(self, host: Host, state: SavedState, certificate: NodeCertificate, lock: bytes | None = None) -> None:
        settings, news = host.settings, NodeNews()
        node = self.node = LocalNode(host, state, certificate, lock)
        save_state = partial(_save_state, node)
        self.workload = Workload(host, state, news, node.leader.post, lambda: node.certificates.current, save_state)
        plane = self.workload.data_plane
        self.streams = EngineStreams(settings.engine_socket, settings.socket, node.certificates.client_context)
        self.samples = Samples(self.workload.worker.statuses, self.workload.worker.data_root)
        self.traffic = TrafficSamples(self.workload.router.statistics)
        self.usage = UsageRecorder(self.workload, self.samples, host.folder)
        self.renewal = Renewal(node.certificates, node.leader.renew, news.description_changed)
        self.expiry = ExpiryWatch(
            node.certificates, lambda: node.manager is not None, lambda: node.manager.cluster if node.manager else None
        )
        self.role = RoleSwitch(node, self.renewal, partial(_new_manager_role, host, node, plane, self.renewal))
        self.describer = Describer(node, self.workload, news.description_changed)
        self.welcomed = asyncio.Event()
        self.cloned = asyncio.Event()  # set when another host turns out to be this node
        self._shutdown_known = asyncio.Event()  # set while the leader expects this host to go down
        self._on_clone = host.on_clone
        self._news = news
        self._leaving = False
        self._parts = AsyncExitStack()
        self._parts.push_async_callback(self.role.stop)  # a promotion may start the manager role at any time
        self.session = SessionClient(node, plane, self.describer, news, self._receive, random.SystemRandom())

    @property
    def state(self) -> SavedState:
        return self.node.state

    @property
    def certificates(self) -> CertificateStore:
        return self.node.certificates

    @property
    def manager(self) -> ManagerRole | None:
        """None on workers."""
        return self.node.manager

    @property
    def is_forcing(self) -> bool:
        """Whether a recovery has made this manager the only one, and was interrupted before it stored its record."""
        manager = self.manager
        is_alone = manager is not None and manager.ready and manager.raft.membership.voters == (self.state.raft_id,)
        return is_alone and self.state.recovery is not None

    # --- start and stop ----------------------------------------------------------------------------------------------

    async def resume(self) -> None:
        """Resume the membership of an earlier agent process."""
        if await self.finds_original():
            return
        if self.state.role == "manager":
            self.node.follows_boot = await self.workload.worker.may_follow_boot()
            await self.role.resume_manager()
        await self.start(ENGINE_PATIENCE)

    async def join(self) -> None:
        """Start as a new member. The first session may come later."""
        if self.state.role == "manager":
            await self.role.start_manager()
            await self.role.join_raft()
        await self.start()

    async def lead_alone(self, change: Callable[[Tx], None], timeout: float) -> ManagerRole:
        """Start as the only manager of a new cluster, or of the cluster stored on disk. Runs `change` as the first
        transaction. Raises TimeoutError."""
        manager = await self.role.start_manager(bootstrap=True)
        await manager.wait_until_leader(timeout)
        await manager.store.update(change)
        await self.start()
        async with asyncio.timeout(timeout):
            await self.welcomed.wait()
        return manager

    async def found(self, new: NewCluster, timeout: float) -> None:
        """Start as the only manager of a new or restored cluster."""
        await asyncio.to_thread(self.certificates.keys.save_certificate, new.certificate)
        if new.write_initial_snapshot is not None:
            await asyncio.to_thread(new.write_initial_snapshot, self.node.folder, self.certificates.keys)
        await self.lead_alone(new.change, timeout)

    async def start(self, patience: float | None = None) -> None:
        """Start all parts but the manager role. The node also starts while its engine is unavailable, or silent for
        `patience` seconds."""
        await self.describer.refresh(patience)
        self._parts.push_async_callback(lambda: self.workload.stop(leave=self._leaving))
        await self.workload.start()
        self._parts.push_async_callback(self.streams.stop)
        self._parts.push_async_callback(self.usage.save)
        running: set[asyncio.Task[None]] = set()
        self._parts.push_async_callback(lambda: end(*running))
        spawn(running, self.expiry.run(), "expiry")
        spawn(running, self.session.run(), "session")
        spawn(running, self._halt_while_unwanted(), "halt")
        spawn(running, self.describer.watch(at_once=self.workload.worker.engine_is_late), "describe")
        spawn(running, self._run_checks(), "checks")
        spawn(running, self.renewal.run(), "renewal")
        spawn(running, self.role.run(), "role")
        spawn(running, self.samples.run(self.usage.record_reading), "samples")
        spawn(running, self.traffic.run(self.usage.record_requests), "traffic")
        spawn(running, self.usage.run(), "usage")

    async def stop(self, *, leave: bool = False) -> None:
        """Stop the parts that started. With `leave`, they remove their tasks; otherwise containers keep running."""
        self._leaving = leave
        await self._parts.aclose()

    async def shut_down(self) -> None:
        """Tell the leader that this host shuts down, and stop its tasks. Call `stop` afterwards."""
        if not self._shutdown_known.is_set():
            with suppress(TimeoutError):
                async with asyncio.timeout(SEARCH_PATIENCE):
                    await self.workload.worker.search_for_data()
            if self.workload.worker.has_own_data:
                await asyncio.sleep(STATUS_LEAD)
            self.workload.checks.declare(Fault(check=SHUTDOWN, lasting=True))
            await is_set_within(self._shutdown_known, NOTICE_PATIENCE)
        await self.workload.worker.shut_down()

    async def readmit(self, remotes: list[str], token: str) -> None:
        """Replace the expired certificate through one of these managers. Raises ClusterError, and changes nothing."""
        leader, certificate = await request_readmission(remotes, token, self.certificates.stored)
        await self.certificates.replace(certificate)
        self._news.description_changed()
        self.session.also_try([leader])

    async def _run_checks(self) -> None:
        """Their first round starts programs and asks the engine, which would slow a join down."""
        await is_set_within(self.welcomed, CHECKS_DELAY)
        await self.workload.checks.run()

    async def _halt_while_unwanted(self) -> None:
        """The cluster has replaced the tasks of a removed node, so they would be second writers."""
        while await self.session.unwanted.wait():
            await self.workload.halt()
            await asyncio.sleep(HALT_INTERVAL)

    # --- clones ------------------------------------------------------------------------------------------------------

    async def finds_original(self) -> bool:
        """Whether this manager is a clone of the host at its lost address. If so, it gives up its identity."""
        if await clones.original_answers(self.state, self.certificates.client_context()):
            self._give_up_identity()
        return self.state.clone

    def _give_up_identity(self) -> None:
        self.node.save_state(clone=True)
        self.cloned.set()
        self._on_clone()

    # --- messages from the leader ------------------------------------------------------------------------------------

    def _receive(self, message: ToNode, sender: str) -> None:
        """Hand a message to the part that needs it. `sender`: host:port of the leader."""
        match message:
            case Welcome():
                self._welcome(message)
            case Assignments():
                self.workload.assign(message)
            case OpenStream():
                self.streams.serve(message, sender)
            case GetImage():
                self.workload.images.order(message.reference)
            case NotWelcome(clone=True):
                self._give_up_identity()
            case _ if handle := self.workload.handlers.get(type(message)):
                handle(message)

    def _welcome(self, message: Welcome) -> None:
        self.workload.welcome(message)
        managers, level = message.managers or self.state.managers, message.level
        if (managers, level) != (self.state.managers, self.state.level):
            self.node.save_state(managers=managers, level=level)
        self.welcomed.set()
        if is_shutting_down(message.node) or is_rebooting(message.node):
            self._shutdown_known.set()
        else:
            self._shutdown_known.clear()
        self.renewal.expect(message.root_ca, message.issuer)
        self.role.expect(message.node)


def _new_manager_role(host: Host, node: LocalNode, plane: DataPlane, renewal: Renewal) -> ManagerRole:
    """A manager role for the node's current state, not yet started."""
    # Imported lazily: the manager's code takes some MiB of memory, and workers do not need it.
    from .manager_role import ManagerRole

    return ManagerRole(
        host.folder,
        node.state,
        node.certificates,
        liveness=plane.liveness,
        on_fatal=host.on_fatal,
        relocked=renewal.wake,
        keys_settled=plane.all_hold,
        api=host.api,
        gossip_port=host.settings.gossip_port,
        on_dismissed=host.on_dismissed,
        follows_boot=node.follows_boot,
        api_socket=str(host.settings.socket),
    )


async def _save_state(node: LocalNode, secret: bytes) -> AsyncGenerator[bytes, None]:
    if node.manager is None:
        raise Unavailable(NOT_A_MANAGER)
    from . import state_backup  # imported lazily: it loads the manager's code, which workers do not need

    return await state_backup.save(node.manager, secret)
