"""Reconciles raft's members with the node specs, and records leader and reachability in the node objects.

Runs on the leader. A promoted node joins raft itself (node/role_switch.py). This loop removes members whose node was
demoted or removed. A demoted leader first transfers leadership to another manager, which then removes it. A leader
that is drained, or cannot write to a disk, transfers leadership to a manager that is better off. Each pass compares
store and members and makes one change.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from msgspec.structs import replace

from swarm_agent.manager.reconcile.single_loop import SingleLoop
from swarm_agent.model.host import reboots
from swarm_agent.model.host.checks import storage_fails
from swarm_agent.model.objects import ManagerStatus, Node
from swarm_agent.raft.driver import RaftNode
from swarm_agent.raft.settings import MemberStatus, Status
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx

log = logging.getLogger(__name__)

PERIOD = 1.0  # seconds between reachability checks
REACHABLE, UNREACHABLE = "reachable", "unreachable"
DRAIN = "drain"


@dataclass(frozen=True, slots=True)
class RosterPlan:
    """The result of one pass: at most one change of the members, and new node objects."""

    remove: int = 0  # raft id of the member to remove; 0: none
    successor: int = 0  # raft id of the next leader; 0: no change
    nodes: tuple[Node, ...] = ()


def plan(nodes: list[Node], status: Status) -> RosterPlan:
    """Compare the nodes with the raft members, from the leader's view. Pure."""
    members = {member.id: member for member in status.members}
    managers = [node for node in nodes if node.raft_id or node.manager_status is not None]
    by_raft_id = {node.raft_id: node for node in managers if node.raft_id}
    # A learner without a node is joining. Its node object follows when it has caught up.
    voters = [member for member in status.members if member.voter]
    surplus = [it for it in voters if not _shall_manage(by_raft_id.get(it.id)) and can_remove(it.id, status)]
    remove = next((member.id for member in surplus if member.id != status.id), 0)
    must_go = any(member.id == status.id for member in surplus)
    changed = tuple(fresh for node in managers if (fresh := _with_status(node, members, status)) != node)
    return RosterPlan(remove, 0 if remove else _successor(by_raft_id, status, must_go=must_go), changed)


def _shall_manage(node: Node | None) -> bool:
    return node is not None and node.spec.role == "manager"


def _successor(nodes: Mapping[int, Node], status: Status, *, must_go: bool) -> int:
    """The next leader if this one must leave or another is fitter, else 0. Prefers the member with the longest log,
    which takes over soonest."""
    others = [member for member in status.members if member.voter and member.active and member.id != status.id]
    staying = [member for member in others if _shall_manage(nodes.get(member.id))]
    best = min((_handicap(nodes[member.id]) for member in staying), default=None)
    fittest = [member for member in staying if _handicap(nodes[member.id]) == best]
    own = nodes.get(status.id)
    is_outdone = own is not None and best is not None and best < _handicap(own)
    candidates = (fittest or others) if must_go else fittest if is_outdone else []
    return max(candidates, key=lambda member: member.match).id if candidates else 0


def _handicap(node: Node) -> tuple[bool, bool, bool]:
    return reboots.LABEL in node.spec.labels, storage_fails(node), node.spec.availability == DRAIN


def can_remove(raft_id: int, status: Status) -> bool:
    """Whether the group keeps a reachable majority without this member, from the leader's view."""
    voters = {member.id: member for member in status.members if member.voter}
    if voters.pop(raft_id, None) is None:
        return True  # it has no vote to lose
    alive = sum(other.active or other.id == status.id for other in voters.values())
    return alive > len(voters) // 2


def _with_status(node: Node, members: dict[int, MemberStatus], status: Status) -> Node:
    """The node with its current manager status. Only voting members have one."""
    member = members.get(node.raft_id) if node.raft_id else None
    if member is None:
        return replace(node, manager_status=None, raft_id=0)
    if not member.voter:
        return node
    reachable = member.active or member.id == status.id
    reachability = REACHABLE if reachable else UNREACHABLE
    observed = ManagerStatus(leader=member.id == status.leader, reachability=reachability, addr=member.address)
    return replace(node, manager_status=observed)


class RaftRoster(SingleLoop):
    """The control loop that applies `plan`."""

    NAME = "raft-roster"
    KINDS = (Node,)

    def __init__(self, store: Store, raft: RaftNode) -> None:
        super().__init__(store, every=PERIOD, retry=PERIOD)
        self._raft = raft
        self._stop_watching_raft: Callable[[], None] = lambda: None

    async def start(self) -> None:
        self._stop_watching_raft = self._raft.on_membership(lambda membership: self.wake())
        await super().start()

    async def stop(self) -> None:
        self._stop_watching_raft()
        await super().stop()

    async def reconcile(self) -> None:
        wanted = plan(self._store.view().all(Node), self._raft.status())
        if wanted.remove:
            await self._raft.members.remove(wanted.remove)
            log.info("raft member %x removed", wanted.remove)
        if wanted.nodes:
            await self._store.update(lambda tx: _update_nodes(tx, self._raft.status()))
        if wanted.successor:
            log.info("transferring leadership to raft member %x", wanted.successor)
            await self._raft.members.transfer_leadership(wanted.successor)


def _update_nodes(tx: Tx, status: Status) -> None:
    """Recompute the nodes inside the transaction: a node may have rejoined with another raft id meanwhile."""
    for node in plan(tx.all(Node), status).nodes:
        tx.update(node)
