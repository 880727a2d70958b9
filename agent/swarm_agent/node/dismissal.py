"""Keeps the former managers of a recovered cluster from forming a second one.

`swarm recover` stores the raft ids of all other managers as dismissed. Two managers that exchange their positions
(POST /v1/position) each look for their own id in the other's list. One that finds it gives up its log, and follows the
other as a worker.

Both sides call, because a firewall or a new address may block one direction:

- A manager asks all raft members when it starts, and runs no control loop before that. Later it asks those that it
  does not hear.
- The leader of a recovered cluster calls the last addresses of the lost managers.

A restore and a plain --force-new-cluster dismiss nobody. They do not check that the other managers are gone, and a
trial restore must not end the real cluster.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Protocol

import msgspec

from swarm_agent.identity.certificates import CertificateStore
from swarm_agent.identity.state import SavedState
from swarm_agent.model import times
from swarm_agent.model.errors import ClusterError
from swarm_agent.model.objects import Cluster, Node
from swarm_agent.model.report.quorum import ManagerPosition
from swarm_agent.raft.driver import RaftNode
from swarm_agent.rpc.management_client import call
from swarm_agent.store.store import Store
from swarm_agent.system.background import end

from . import expired_manager

log = logging.getLogger(__name__)

PERIOD = 5.0  # seconds between rounds
FIRST_PATIENCE = 2.0  # seconds; about as long as the first election, so a dead member hardly delays a start
PATIENCE = 5.0  # seconds for an answer in later rounds
CERTIFICATE_RETRY = 0.2  # seconds between checks whether an expired certificate has a temporary successor
CALL_LOST_FOR = 30 * 24 * 3600.0  # seconds; by then the address of a lost server belongs to someone else


class WatchedManager(Protocol):
    """The part of `ManagerRole` that the watch uses."""

    state: SavedState
    certificates: CertificateStore
    store: Store
    cluster: Cluster | None

    @property
    def raft(self) -> RaftNode: ...
    @property
    def is_leader(self) -> bool: ...


def is_dismissed(own: ManagerPosition, other: ManagerPosition) -> bool:
    """Whether `other` has replaced this manager. If each has replaced the other, only the user can choose. Pure."""
    return own.raft_id in other.dismissed and other.raft_id not in own.dismissed


class DismissalWatch:
    """`checked` is set after the first round. `on_dismissed` is called once, with the other manager's position."""

    def __init__(self, manager: WatchedManager, on_dismissed: Callable[[ManagerPosition], None]) -> None:
        self._manager, self._on_dismissed = manager, on_dismissed
        self._told: set[str] = set()
        self._task: asyncio.Task[None] | None = None
        self.checked = asyncio.Event()
        self._refusals = expired_manager.Refusals(manager.certificates)
        self._is_refused = False  # in this round
        self.dismissed = False

    def start(self) -> None:
        self._task = asyncio.create_task(self._run(), name="dismissal")

    async def stop(self) -> None:
        await end(self._task)

    def position(self) -> ManagerPosition:
        """This manager's own."""
        manager, raft = self._manager, self._manager.raft
        recovery = manager.cluster.recovery if manager.cluster is not None else None
        return ManagerPosition(
            raft_id=raft.id,
            address=manager.state.advertise_addr,
            has_leader=bool(raft.leader_id),
            term=raft.core.log.last_term,
            index=raft.core.log.last,
            dismissed=recovery.dismissed if recovery is not None else [],
            lost=[node.id for node in recovery.lost] if recovery is not None else [],
        )

    def heed(self, other: ManagerPosition) -> None:
        """Act on the position of a manager that this one trusts."""
        if not self.dismissed and is_dismissed(self.position(), other):
            self.dismissed = True
            log.warning("the cluster was recovered without this manager; it follows %s from now on", other.address)
            self._on_dismissed(other)

    async def exchange(self, address: str, seconds: float) -> ManagerPosition | None:
        """Send this manager's position, and return the other's. None if no manager of this release answers."""
        body, context = msgspec.json.encode(self.position()), self._manager.certificates.client_context()
        try:
            async with asyncio.timeout(seconds):
                answer = await call("POST", address, "/v1/position", context, body, connect_timeout=seconds)
            return msgspec.json.decode(answer, type=ManagerPosition)
        except (ClusterError, TimeoutError, msgspec.MsgspecError):
            return None

    async def _run(self) -> None:
        while not self.dismissed:
            if self._lacks_certificate():
                await asyncio.sleep(CERTIFICATE_RETRY)
                continue
            self._is_refused = False
            is_urgent = not self.checked.is_set() and self._manager.certificates.temporary is None
            seconds = FIRST_PATIENCE if is_urgent else PATIENCE
            try:
                asking = [self._ask(address, seconds) for address in self._unheard_members()]
                await asyncio.gather(*asking, *map(self._tell, self._lost_managers()))
            except Exception:  # keep watching
                log.exception("cannot compare this manager with the others")
            # A readmission during the round may have made this node a worker.
            if not self._is_refused and not self._lacks_certificate():
                self.checked.set()
            await asyncio.sleep(PERIOD)

    def _lacks_certificate(self) -> bool:
        """The first round would ask nobody."""
        is_due = not self.checked.is_set() and bool(self._unheard_members())
        return is_due and expired_manager.cannot_ask(self._manager.certificates)

    async def _ask(self, address: str, seconds: float) -> None:
        if (other := await self.exchange(address, seconds)) is not None:
            self.heed(other)
        has_leader = other is not None and other.has_leader
        if await self._refusals.forbids_leading(address, seconds, has_leader=has_leader):
            self._is_refused = True

    async def _tell(self, address: str) -> None:
        if await self.exchange(address, PATIENCE) is not None:
            log.info("the lost manager at %s has returned, and was notified of the recovery", address)
            self._told.add(address)

    def _unheard_members(self) -> list[str]:
        """After the first round, a follower leaves the asking to its leader."""
        status = self._manager.raft.status()
        others = [member for member in status.members if member.id != status.id]
        if self.checked.is_set() and status.leader:
            others = [member for member in others if status.leads and not member.active]
        return [member.address for member in others]

    def _lost_managers(self) -> list[str]:
        manager = self._manager
        recovery = manager.cluster.recovery if manager.cluster is not None else None
        if recovery is None or not manager.is_leader or not self.checked.is_set():
            return []
        if times.seconds_between(recovery.at, times.now()) > CALL_LOST_FOR:
            return []
        in_use = {node.status.addr for node in manager.store.view().all(Node) if node.status.state == "ready"}
        lost = {node.manager_addr for node in recovery.lost if node.manager_addr and node.addr not in in_use}
        return sorted(lost - self._told)
