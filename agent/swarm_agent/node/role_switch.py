"""Applies the role that the leader assigns to this node: its certificate, manager role and raft membership.

A promoted node gets a manager's certificate, starts its manager role and joins raft. A demoted node waits until the
leader has removed it from raft. Then it stops the manager role and gets a worker's certificate. A manager that has a
new address reports it to the leader.

A manager whose disk takes no writes cannot open its log. It goes on as a worker, so that its tasks stay and the leader
learns the cause, and starts its manager role when the disk works again.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import TYPE_CHECKING

import msgspec

from swarm_agent.identity.renewal import Renewal
from swarm_agent.identity.state import new_raft_id
from swarm_agent.model.errors import ClusterError, reason_of
from swarm_agent.model.host.management import RaftJoin
from swarm_agent.model.objects import Node
from swarm_agent.system.background import spawn

from .checks import storage
from .local_node import LocalNode

if TYPE_CHECKING:
    from .manager_role import ManagerRole

log = logging.getLogger(__name__)

RETRY = 1.0  # seconds
DISK_RETRY = 5.0  # seconds
REMOVAL_GRACE = 1.5  # seconds that a manager's node object may lag behind raft
LEAVE_RAFT_TIMEOUT = 8.0  # seconds that a leaving manager waits for its removal


class RoleSwitch:
    """Keeps this node in the role that the leader assigns. `new_manager()` returns a manager role, not yet started."""

    def __init__(self, node: LocalNode, renewal: Renewal, new_manager: Callable[[], ManagerRole]) -> None:
        self._node = node
        self._renewal = renewal
        self._new_manager = new_manager
        self._folder = node.folder
        self.obstacle = ""  # why the manager role has not started
        self._joined_raft = False
        self._mismatch_since: float | None = None
        self._wanted: Node | None = None
        self._wake = asyncio.Event()
        self._ending: set[asyncio.Task[None]] = set()

    # --- the manager role --------------------------------------------------------------------------------------------

    async def start_manager(self, *, bootstrap: bool = False) -> ManagerRole:
        """Start the manager role of a node whose saved role is manager."""
        manager = self._node.manager = self._new_manager()
        await manager.start(bootstrap=bootstrap)
        self._joined_raft = manager.is_member
        return manager

    async def resume_manager(self) -> None:
        """Start the manager role of an earlier process.

        A manager that has lost its log rejoins as a new member. Under its old raft id it would vote as if it had never
        acknowledged anything, and the cluster could lose writes.
        """
        failures = [fault for fault in await storage.findings(self._folder.root) if not fault.untested]
        if failures:
            self._wait_for_disk(failures[0].detail)
            return
        if not self._folder.has_log:
            log.warning("there is no raft log in %s; joining raft again as a new member", self._folder.raft)
            self._node.save_state(raft_id=new_raft_id())
        await self.start_manager()
        self.obstacle = ""

    def _wait_for_disk(self, error: str) -> None:
        if not self.obstacle:
            self._node.manager = self._new_manager()  # it is never started, so it is not ready
            self.obstacle = (
                f"this manager cannot write to {self._folder.root} ({error}); it resumes when the disk works"
            )
            log.error("%s", self.obstacle)

    async def join_raft(self) -> None:
        """Become a raft member. Returns when this manager has the log and may vote."""
        await self._node.leader.post("/v1/raft/join", self._as_raft_member())
        self._joined_raft = True

    async def leave_raft(self) -> None:
        """Ask the leader to remove this manager from raft, so that the others need a smaller quorum. Best effort: this
        may be the only manager, or the last working one."""
        manager = self._node.manager
        if manager is None or not manager.ready or sum(manager.count_managers()) < 2:
            return
        try:
            await self._node.leader.post("/v1/raft/leave", b"")
            if self._node.manager is manager:  # else this node has become a worker already
                await manager.wait_until_removed(LEAVE_RAFT_TIMEOUT)
        except (ClusterError, TimeoutError) as error:
            log.warning("leaving without being removed from raft: %s", reason_of(error))

    def _as_raft_member(self) -> bytes:
        state = self._node.state
        return msgspec.json.encode(RaftJoin(raft_id=state.raft_id, address=state.advertise_addr))

    async def _become_manager(self) -> None:
        log.info("this node becomes a manager")
        # A raft id is used once, so nothing of an earlier membership may remain on disk.
        await asyncio.to_thread(self._folder.forget_raft)
        self._node.save_state(role="manager", raft_id=new_raft_id())
        role = self._new_manager()
        try:
            await role.start(bootstrap=False)
        except BaseException:
            await self._end(role)
            raise
        self._node.manager = role

    async def become_worker(self) -> None:
        """Stop the manager role, and delete its log."""
        log.info("this node becomes a worker")
        role, self._node.manager = self._node.manager, None
        if role is not None:
            await self._end(role)
        self._joined_raft = False
        self._node.save_state(role="worker", raft_id=0)
        await asyncio.to_thread(self._folder.forget_raft)
        if self._node.certificates.keys.lock is not None:
            await self._node.certificates.change_lock(None)  # only managers are locked

    async def _end(self, role: ManagerRole) -> None:
        """Stop a manager role completely, even when this node stops meanwhile: the role holds a port and the log."""
        await asyncio.shield(spawn(self._ending, role.stop(), "manager-role-stop"))

    # --- following the leader ----------------------------------------------------------------------------------------

    async def stop(self) -> None:
        """Stop the manager role."""
        if self._node.manager is not None:
            await self._node.manager.stop()
        await asyncio.gather(*self._ending, return_exceptions=True)

    def expect(self, node: Node) -> None:
        """Record this node's object as the leader last sent it."""
        self._wanted = node
        self._wake.set()

    async def run(self) -> None:
        """Follow the role in the node object until cancelled."""
        while self.obstacle:
            await asyncio.sleep(DISK_RETRY)
            try:
                await self.resume_manager()
            except Exception as error:  # this process may still see the old mount; a new one does not
                self._new_manager().on_fatal(error)
                return
        while True:
            await self._wake.wait()
            self._wake.clear()
            try:
                if self._wanted is not None:
                    await self._reconcile(self._wanted)
            except (ClusterError, OSError, TimeoutError) as error:
                log.warning("cannot change the role now: %s", reason_of(error))
                await asyncio.sleep(RETRY)
                self._wake.set()

    async def _reconcile(self, node: Node) -> None:
        if node.spec.role == "manager":
            await self._renewal.reconcile("manager")
            if self._was_removed(node):
                await self.become_worker()
            if self._node.manager is None:
                await self._become_manager()
            if not self._joined_raft:
                await self.join_raft()
            elif self._node.manager is not None and self._node.manager.has_moved:
                await self._node.leader.post("/v1/raft/move", self._as_raft_member())
        elif not node.raft_id:
            if self._node.manager is not None:
                await self.become_worker()
            await self._renewal.reconcile("worker")

    def _was_removed(self, node: Node) -> bool:
        """Whether raft removed this manager: it was demoted, and promoted again before it noticed. It must then join as
        a new member. The node object may lag behind a join, so the mismatch must last for REMOVAL_GRACE."""
        if not self._joined_raft or node.raft_id == self._node.state.raft_id:
            self._mismatch_since = None
            return False
        loop = asyncio.get_running_loop()
        if self._mismatch_since is None:
            self._mismatch_since = loop.time()
            loop.call_later(REMOVAL_GRACE, self._wake.set)
        return loop.time() - self._mismatch_since >= REMOVAL_GRACE
