"""Applies the role that the leader assigns to this node: its certificate, manager role and raft membership.

A promoted node gets a manager's certificate, starts its manager role and joins raft. A demoted node waits until the
leader has removed it from raft. Then it stops the manager role and gets a worker's certificate. A manager that has a
new address reports it to the leader.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, Protocol

import msgspec

from swarm_agent.background import is_set_within, spawn
from swarm_agent.identity.certificates import CertificateHolder
from swarm_agent.identity.state import SavedState, StateFolder, new_raft_id
from swarm_agent.management.management_client import LeaderClient
from swarm_agent.model.errors import ClusterError, reason_of
from swarm_agent.model.management import RaftJoin
from swarm_agent.model.objects import Node
from swarm_agent.model.session import Welcome

if TYPE_CHECKING:
    from .manager_role import ManagerRole

log = logging.getLogger(__name__)

CHECK_INTERVAL = 3600.0  # longest time between checks of the certificate's age, in seconds
RETRY = 1.0  # seconds
REMOVAL_GRACE = 1.5  # seconds that a manager's node object may lag behind raft
LEAVE_RAFT_TIMEOUT = 8.0  # seconds that a leaving manager waits for its removal


class RoleOwner(Protocol):
    """The part of `Membership` that a change of role uses."""

    state: SavedState
    certificates: CertificateHolder
    leader: LeaderClient

    def save_state(self, **changes: object) -> None: ...
    def certificate_changed(self) -> None: ...
    def new_manager_role(self, relocked: Callable[[], None]) -> ManagerRole: ...


class OwnRole:
    """Keeps this node in the role that the leader assigns. `manager` is None on workers."""

    def __init__(self, member: RoleOwner, folder: StateFolder) -> None:
        self._member = member
        self._folder = folder
        self.manager: ManagerRole | None = None
        self._joined_raft = False
        self._mismatch_since: float | None = None
        self._welcome: Welcome | None = None
        self._wake = asyncio.Event()
        self._ending: set[asyncio.Task[None]] = set()

    # --- the manager role --------------------------------------------------------------------------------------------

    async def start_manager(self, *, bootstrap: bool = False) -> ManagerRole:
        """Start the manager role of a node whose saved role is manager."""
        manager = self.manager = self._member.new_manager_role(self._wake.set)
        await manager.start(bootstrap=bootstrap)
        self._joined_raft = manager.is_member
        return manager

    async def resume_manager(self) -> None:
        """Start the manager role of an earlier process.

        A manager that has lost its log rejoins as a new member. Under its old raft id it would vote as if it had never
        acknowledged anything, and the cluster could lose writes.
        """
        if not self._folder.has_log:
            log.warning("there is no raft log in %s; joining raft again as a new member", self._folder.raft)
            self._member.save_state(raft_id=new_raft_id())
        await self.start_manager()

    async def join_raft(self) -> None:
        """Become a raft member. Returns when this manager has the log and may vote."""
        await self._member.leader.post("/v1/raft/join", self._as_raft_member())
        self._joined_raft = True

    async def leave_raft(self) -> None:
        """Ask the leader to remove this manager from raft, so that the others need a smaller quorum. Best effort: this
        may be the only manager, or the last working one."""
        manager = self.manager
        if manager is None or not manager.ready or sum(manager.count_managers()) < 2:
            return
        try:
            await self._member.leader.post("/v1/raft/leave", b"")
            if self.manager is manager:  # else this node has become a worker already
                await manager.wait_until_removed(LEAVE_RAFT_TIMEOUT)
        except (ClusterError, TimeoutError) as error:
            log.warning("leaving without being removed from raft: %s", reason_of(error))

    def _as_raft_member(self) -> bytes:
        state = self._member.state
        return msgspec.json.encode(RaftJoin(raft_id=state.raft_id, address=state.advertise_addr))

    async def _become_manager(self) -> None:
        log.info("this node becomes a manager")
        # A raft id is used once, so nothing of an earlier membership may remain on disk.
        await asyncio.to_thread(self._folder.forget_raft)
        self._member.save_state(role="manager", raft_id=new_raft_id())
        role = self._member.new_manager_role(self._wake.set)
        try:
            await role.start(bootstrap=False)
        except BaseException:
            await self._end(role)
            raise
        self.manager = role

    async def _become_worker(self) -> None:
        log.info("this node becomes a worker")
        role, self.manager = self.manager, None
        if role is not None:
            await self._end(role)
        self._joined_raft = False
        self._member.save_state(role="worker", raft_id=0)
        await asyncio.to_thread(self._folder.forget_raft)
        if self._member.certificates.keys.lock is not None:
            await self._member.certificates.change_lock(None)  # only managers are locked

    async def _end(self, role: ManagerRole) -> None:
        """Stop a manager role completely, even when this node stops meanwhile: the role holds a port and the log."""
        await asyncio.shield(spawn(self._ending, role.stop(), "manager-role-stop"))

    # --- following the leader ----------------------------------------------------------------------------------------

    async def stop(self) -> None:
        """Stop the manager role."""
        if self.manager is not None:
            await self.manager.stop()
        await asyncio.gather(*self._ending, return_exceptions=True)

    def welcome(self, message: Welcome) -> None:
        """Record the leader's latest Welcome and wake the `follow` loop."""
        self._welcome = message
        self._wake.set()

    async def follow(self) -> None:
        """Follow the role in the node object, and renew the certificate in time."""
        while True:
            await is_set_within(self._wake, min(self._member.certificates.until_renewal(), CHECK_INTERVAL))
            self._wake.clear()
            try:
                await self._reconcile_certificate()
                if self._welcome is not None:
                    await self._reconcile_role(self._welcome.node)
            except (ClusterError, OSError, TimeoutError) as error:
                log.warning("cannot change the role or certificate now: %s", reason_of(error))
                await asyncio.sleep(RETRY)
                self._wake.set()

    async def _reconcile_certificate(self) -> None:
        """Trust the leader's root bundle. Renew the certificate if it is due or from another issuer."""
        certificates, welcome = self._member.certificates, self._welcome
        if welcome is not None and welcome.root_ca and welcome.root_ca != certificates.current.root:
            await certificates.trust(welcome.root_ca)
            self._member.certificate_changed()
        issuer = welcome.issuer if welcome is not None else ""
        if not certificates.until_renewal() or issuer not in ("", certificates.current.tls_info.cert_issuer_public_key):
            await self._renew()

    async def _renew(self) -> None:
        certificates = self._member.certificates
        await certificates.replace(await self._member.leader.renew(certificates.current.root))
        self._member.certificate_changed()

    async def _reconcile_role(self, node: Node) -> None:
        role = self._member.certificates.current.identity.role
        if node.spec.role == "manager":
            if role != "manager":
                await self._renew()
            if self._was_removed(node):
                await self._become_worker()
            if self.manager is None:
                await self._become_manager()
            if not self._joined_raft:
                await self.join_raft()
            elif self.manager is not None and self.manager.has_moved:
                await self._member.leader.post("/v1/raft/move", self._as_raft_member())
        elif not node.raft_id:
            if self.manager is not None:
                await self._become_worker()
            if role != "worker":
                await self._renew()

    def _was_removed(self, node: Node) -> bool:
        """Whether raft removed this manager: it was demoted, and promoted again before it noticed. It must then join as
        a new member. The node object may lag behind a join, so the mismatch must last for REMOVAL_GRACE."""
        if not self._joined_raft or node.raft_id == self._member.state.raft_id:
            self._mismatch_since = None
            return False
        loop = asyncio.get_running_loop()
        if self._mismatch_since is None:
            self._mismatch_since = loop.time()
            loop.call_later(REMOVAL_GRACE, self._wake.set)
        return loop.time() - self._mismatch_since >= REMOVAL_GRACE
