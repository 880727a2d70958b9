"""A manager's components besides its worker: raft, store, management plane and, on the leader, the control loops.

One task starts and stops the control loops as leadership changes, so two sets never run at the same time.
"""

from __future__ import annotations

import asyncio
import gc
import logging
import random
import secrets
import ssl
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass
from functools import partial
from typing import TypeVar

from swarm_agent.identity.autolock import Autolock
from swarm_agent.identity.certificates import CertificateStore
from swarm_agent.identity.state import SavedState, StateFolder
from swarm_agent.manager.control import levels
from swarm_agent.manager.counts import Counts
from swarm_agent.manager.dispatcher.dispatcher import Dispatcher
from swarm_agent.manager.events import History
from swarm_agent.manager.leader import KeysSettled, Leader
from swarm_agent.manager.raft_roster import UNREACHABLE, can_remove
from swarm_agent.model.errors import (
    MANAGER_NOT_READY,
    ClusterError,
    FailedPrecondition,
    NoLeader,
    Unavailable,
    reason_of,
)
from swarm_agent.model.host.reboots import BOOT_WAIT
from swarm_agent.model.network.addresses import DEFAULT_GOSSIP_PORT
from swarm_agent.model.objects import Cluster, Node
from swarm_agent.model.report.quorum import ManagerPosition
from swarm_agent.model.specs import RaftConfig
from swarm_agent.pki import tls
from swarm_agent.raft.driver import RaftNode
from swarm_agent.raft.files import OsFiles
from swarm_agent.raft.settings import RaftSettings
from swarm_agent.rpc.raft_transport import PeerTransport
from swarm_agent.rpc.server.server import ManagementServer
from swarm_agent.rpc.server.signing import reaches
from swarm_agent.status.notifications.notifier import Notifier
from swarm_agent.status.tag_checks import TagChecker
from swarm_agent.store.store import Store
from swarm_agent.store.view import Change
from swarm_agent.system.background import end

from .dismissal import DismissalWatch

T = TypeVar("T")

log = logging.getLogger(__name__)

GC_THRESHOLDS = (5000, 10, 40)
"""A full garbage collection visits the whole store. With Python's defaults, each plan of a large service causes one."""

HAND_OVER_TIMEOUT = 3.0  # seconds that an orderly stop waits for a successor

ApiHandler = Callable[["ManagerRole", bytes, str], Awaitable[bytes]]
"""Executes an encoded API request on a manager's store. The string names the node that sent it. The API is a higher
layer, so the handler is passed in as an argument."""


def raft_settings(spec: RaftConfig) -> RaftSettings:
    """The raft settings from the cluster's spec (API: Spec.Raft). Heartbeats are never more frequent than the default:
    Swarm's default is one per tick, but its ticks are ten times as long. The election timeout is raised to at least
    three heartbeats."""
    defaults = RaftSettings()
    heartbeat = max(spec.heartbeat_tick, defaults.heartbeat_ticks)
    return RaftSettings(
        heartbeat_ticks=heartbeat,
        election_ticks=max(spec.election_tick or defaults.election_ticks, 3 * heartbeat),
        snapshot_interval=spec.snapshot_interval or defaults.snapshot_interval,
        keep_entries=spec.log_entries_for_slow_followers or defaults.keep_entries,
        keep_snapshots=spec.keep_old_snapshots or 0,
    )


@dataclass(eq=False, repr=False)
class ManagerRole:
    """One manager's parts. `start` returns when the store can be read on this node."""

    folder: StateFolder
    state: SavedState
    certificates: CertificateStore
    api: ApiHandler
    on_fatal: Callable[[BaseException], None]
    liveness: Callable[[str], bool | None]  # whether gossip considers a node alive
    keys_settled: KeysSettled
    relocked: Callable[[], None]  # called when a new unlock key encrypts this node's keys
    gossip_port: int = DEFAULT_GOSSIP_PORT
    on_dismissed: Callable[[ManagerPosition], None] = lambda other: None  # see dismissal.py
    follows_boot: bool = False  # whether the host has booted since the last agent ran
    api_socket: str = ""  # of this host's agent

    def __post_init__(self) -> None:
        self.node_id, self.cluster_id = self.state.node_id, self.state.cluster_id
        self.store = Store()
        self.cluster: Cluster | None = None  # as in the store; every request needs it
        self.history = History(self.store)
        self.counts = Counts(self.store, lambda: self.is_leader)
        self.transport = PeerTransport(
            self.state.raft_id, self.state.advertise_addr, self._address_of, self.certificates.client_context
        )
        self._raft: RaftNode | None = None
        self._leader: Leader | None = None
        self._wants_new_loops = False
        self._booting_until = 0.0
        self._leadership = asyncio.Event()  # set when this manager may have to start or stop leading
        self.dismissal = DismissalWatch(self, self.on_dismissed)
        self._server = ManagementServer(self)
        self.streams, self.images = self._server.streams, self._server.images
        self.tag_checker = TagChecker(self.store, lambda: self.is_leader, lambda: self.streams.open(self.node_id))
        self._started = AsyncExitStack()  # `stop` unwinds this in reverse order

    @property
    def raft(self) -> RaftNode:
        """This manager's raft member. Raises Unavailable until `start` has opened the log."""
        if self._raft is None:
            raise Unavailable(MANAGER_NOT_READY)
        return self._raft

    @property
    def is_leader(self) -> bool:
        return self._leader is not None

    @property
    def takes_writes(self) -> bool:
        """False already during a handover, and before the control loops of a former leader have stopped."""
        return self.is_leader and self.raft.is_leader and not self.raft.is_handing_over

    @property
    def dispatcher(self) -> Dispatcher | None:
        """The dispatcher; None unless this manager leads."""
        return self._leader.dispatcher if self._leader is not None else None

    @property
    def leader_addr(self) -> str:
        """host:port of the leader's management plane, empty when unknown."""
        if self._raft is None or not self._raft.leader_id:
            return ""
        if self._raft.leader_id == self.state.raft_id:
            return self.state.advertise_addr  # the log may still have the address from before a move
        return self.transport.address_of(self._raft.leader_id)

    def _address_of(self, member_id: int) -> str:
        member = self._raft.membership.get(member_id) if self._raft is not None else None
        return member.address if member is not None else ""

    async def start(self, *, bootstrap: bool) -> None:
        """Open the log and serve the management plane. Raises OSError when the port is in use.

        `bootstrap`: become the only member of the cluster stored on disk, or of a new cluster.
        """
        gc.set_threshold(*GC_THRESHOLDS)
        keys = (await asyncio.to_thread(self.certificates.keys.raft_keys)).raw
        self._started.push_async_callback(self.transport.stop)
        self._raft = raft = await RaftNode.start(
            OsFiles(self.folder.raft),
            self.state.raft_id,
            keys,
            self.store,
            self.transport,
            rng=random.Random(secrets.randbits(64)),
            bootstrap=self.state.advertise_addr if bootstrap else None,
            fatal=self.on_fatal,
        )
        self.store.proposer = raft
        locks = Autolock(self.store, raft, self.certificates, relocked=self.relocked)
        notifier = Notifier(self)
        for stop in (raft.stop, self._server.stop, locks.stop, notifier.stop, self.tag_checker.stop):
            self._started.push_async_callback(stop)
        self.store.subscribe(self._store_changed)
        self.cluster = self.store.view().cluster()
        if self.cluster is not None:  # from a snapshot
            raft.configure(raft_settings(self.cluster.spec.raft))
        raft.on_leadership(lambda is_leader: self._leadership.set())
        following = asyncio.create_task(self._follow_leadership(raft), name="leadership")
        self._started.push_async_callback(self._retire, raft, following)
        self._started.push_async_callback(self.dismissal.stop)
        self.dismissal.start()
        raft.on_membership(lambda members: self.transport.keep({member.id for member in members.members}))
        await locks.start()
        await notifier.start()
        await self.tag_checker.start()
        await self._server.start(self.state.listen, self.state.listen_port, self.certificates.server_context())

    async def stop(self) -> None:
        """Stop all parts in reverse dependency order. A leader first transfers leadership."""
        await self._started.aclose()

    async def execute(self, request: bytes, sender: str) -> bytes:
        """Execute an encoded API request that another node forwarded, and return the encoded response.

        Raises NoLeader before the request has any effect. So the sender can safely try again."""
        if not self.takes_writes:
            raise NoLeader
        return await self.api(self, request, sender)

    def compare(self, trusted: ManagerPosition | None) -> ManagerPosition:
        """Heed another manager's position, and return this one's."""
        if trusted is not None:
            self.dismissal.heed(trusted)
        return self.dismissal.position()

    def external_context(self, root: str) -> ssl.SSLContext:
        """The TLS context for connections to an external CA with that root."""
        return tls.external_context(self.certificates.current, root)

    async def reaches_external(self, root: str, urls: Sequence[str]) -> bool:
        """Whether one of these external CAs is reachable and has a certificate issued by that root."""
        return await reaches(urls, self.external_context(root))

    @property
    def ready(self) -> bool:
        """True when the store holds the cluster."""
        return self.cluster is not None

    @property
    def is_member(self) -> bool:
        """True when this node is a member in its own raft log, so that it need not join again."""
        return self.raft.membership.get(self.state.raft_id) is not None

    @property
    def has_moved(self) -> bool:
        """True while raft's membership has an outdated address for this manager."""
        return self.is_member and self._address_of(self.state.raft_id) != self.state.advertise_addr

    def is_raft_member(self, node_id: str) -> bool:
        """Whether raft counts the node among its members."""
        node = self.store.view().get(Node, node_id)
        return node is not None and node.raft_id != 0 and self.raft.membership.get(node.raft_id) is not None

    def can_remove(self, node_id: str) -> bool:
        """Whether the other managers keep a quorum without this one, as the leader sees it."""
        node = self.store.view().get(Node, node_id)
        return node is None or can_remove(node.raft_id, self.raft.status())

    def count_managers(self) -> tuple[int, int]:
        """How many managers are reachable, and how many are not. Both are 0 until this one is ready."""
        known = [node.manager_status for node in self.store.view().all(Node) if node.manager_status is not None]
        unreachable = sum(status.reachability == UNREACHABLE for status in known)
        return len(known) - unreachable, unreachable

    async def wait_until_removed(self, timeout: float) -> None:
        """Return when this node has been removed from raft. Raises TimeoutError."""
        await _wait_for(self.raft.on_membership, lambda members: members.get(self.state.raft_id) is None, timeout)

    async def wait_until_leader(self, timeout: float) -> None:
        """Return when this member leads its raft group; a sole member leads at once. Raises TimeoutError."""
        await _wait_for(self.raft.on_leadership, bool, timeout)

    # --- leading -----------------------------------------------------------------------------------------------------

    def _store_changed(self, changes: list[Change]) -> None:
        for change in changes:
            if change.kind is Cluster and change.new is not None:
                self.cluster = change.new
                self.raft.configure(raft_settings(change.new.spec.raft))
                if change.old is None:
                    self._leadership.set()

    async def _follow_leadership(self, raft: RaftNode) -> None:
        await self.dismissal.checked.wait()
        while True:
            try:
                if self._wants_new_loops:
                    self._wants_new_loops = False
                    await self._stop_leading()
                # A new cluster has no objects until its first transaction, so the control loops must wait.
                leads = raft.is_leader and not self.dismissal.dismissed
                if leads and self._leader is None and self.cluster is not None:
                    await self._start_leading(raft)
                elif not leads:
                    await self._stop_leading()
            except Exception:
                log.exception("starting or stopping the leader's loops failed; retrying")
                await asyncio.sleep(1)
                continue
            await self._leadership.wait()
            self._leadership.clear()

    async def _start_leading(self, raft: RaftNode) -> None:
        if levels.needs_migration(self.store.view()):
            is_only_manager = len(raft.membership.members) == 1
            try:
                await self.store.update(partial(levels.migrate, is_only_manager=is_only_manager))
            except FailedPrecondition as refusal:
                self.on_fatal(refusal)  # so another manager takes over
                return
        if self.follows_boot and not self._booting_until:
            self._booting_until = asyncio.get_running_loop().time() + BOOT_WAIT
        leader = Leader(
            self.store,
            rng=random.SystemRandom(),
            raft=raft,
            liveness=self.liveness,
            keys_settled=self.keys_settled,
            gossip_port=self.gossip_port,
            restart=self._restart_loops,
            booting_until=self._booting_until,
            api_socket=self.api_socket,
        )
        await leader.start()
        self._leader = leader
        log.info("this manager is now the leader (raft member %d)", self.state.raft_id)

    def _restart_loops(self) -> None:
        self._wants_new_loops = True
        self._leadership.set()

    async def _stop_leading(self) -> None:
        leader, self._leader = self._leader, None
        if leader is not None:
            await leader.stop()
            log.info("this manager is no longer the leader")

    async def _retire(self, raft: RaftNode, following: asyncio.Task[None]) -> None:
        """Stop leading at shutdown. Transfer leadership first, so that the others need not wait for an election."""
        if raft.is_leader and len(raft.membership.voters) > 1 and not self.dismissal.dismissed:
            try:
                async with asyncio.timeout(HAND_OVER_TIMEOUT):
                    await raft.members.transfer_leadership()
            except (ClusterError, TimeoutError) as error:
                log.info("cannot transfer leadership: %s", reason_of(error))
        await end(following)
        await self._stop_leading()


async def _wait_for(
    subscribe: Callable[[Callable[[T], None]], Callable[[], None]], wanted: Callable[[T], bool], timeout: float
) -> None:
    """Wait until the subscription delivers a value that satisfies `wanted`. Raises TimeoutError."""
    arrived = asyncio.Event()
    unsubscribe = subscribe(lambda value: arrived.set() if wanted(value) else None)
    try:
        async with asyncio.timeout(timeout):
            await arrived.wait()
    finally:
        unsubscribe()
