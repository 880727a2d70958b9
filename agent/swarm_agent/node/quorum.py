"""A manager's part in `swarm recover`: its report, which needs no quorum, and the record of the recovery.

The report comes from this manager's own copy of the state. A survey also connects to every other node, because a host
that the user's machine cannot reach may be alive.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection
from typing import TYPE_CHECKING

from msgspec.structs import replace

from swarm_agent.identity.addresses import split_host_port
from swarm_agent.manager.backups import findings, jobs, offsite, sets, survivors
from swarm_agent.manager.orchestrator.tasks import constraints_of, may_run_on
from swarm_agent.manager.volumes import records
from swarm_agent.model.backup.backups import CLUSTER, BackupState, Snapshot
from swarm_agent.model.errors import BadRequest
from swarm_agent.model.objects import Cluster, Node, Service
from swarm_agent.model.report.quorum import (
    LostNode,
    ManagerPosition,
    ObservedNode,
    Presence,
    QuorumRecovery,
    QuorumReport,
    VolumeAtRisk,
)
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.raft.messages import RaftMembership
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader

if TYPE_CHECKING:
    from .manager_role import ManagerRole

PATIENCE = 4.0  # seconds for a node to answer
AT_ONCE = 128  # nodes

Exchange = Callable[[str, float], Awaitable[ManagerPosition | None]]


class NodeProber:
    """Tries the nodes. `exchange` asks a manager for its position, which only a manager can do."""

    def __init__(self, gossip_port: int, exchange: Exchange | None = None) -> None:
        self._gossip_port, self._exchange = gossip_port, exchange
        self._gate = asyncio.Semaphore(AT_ONCE)

    async def tested(self, node: ObservedNode, manager_addr: str) -> ObservedNode:
        """Every agent listens on the gossip port, but only after its first session. So a manager is asked too."""
        ports = [(node.addr, self._gossip_port), *([split_host_port(manager_addr)] if manager_addr else [])]
        async with self._gate:
            knocks = asyncio.gather(*(_knock(*port) for port in ports))
            found, position = await asyncio.gather(knocks, self._position(manager_addr))
        presence = next((it for it in (Presence.AGENT, Presence.MACHINE) if it in found), Presence.NOTHING)
        return replace(node, presence=Presence.AGENT if position is not None else presence, position=position)

    async def _position(self, address: str) -> ManagerPosition | None:
        return await self._exchange(address, PATIENCE) if self._exchange is not None and address else None


async def report(manager: ManagerRole, common: QuorumReport, *, survey: bool) -> QuorumReport:
    """Add a manager's fields to those that every host has."""
    surveyor = NodeProber(manager.gossip_port, manager.dismissal.exchange) if survey else None
    found = await describe(manager.store.view(), manager.raft.membership, common, surveyor)
    position = manager.dismissal.position()
    return replace(found, has_leader=position.has_leader, position=position, leaderless=manager.raft.leaderless)


async def describe(
    view: Reader, members: RaftMembership, common: QuorumReport, surveyor: NodeProber | None
) -> QuorumReport:
    """Add what a state says about nodes, volumes and recoveries."""

    async def observe(node: Node) -> ObservedNode:
        votes = node.raft_id in members.voters
        known = ObservedNode(id=node.id, hostname=node.description.hostname, addr=node.status.addr, votes=votes)
        if node.id == common.node_id:
            return replace(known, presence=Presence.AGENT)
        member = members.get(node.raft_id)
        return await surveyor.tested(known, member.address if member else "") if surveyor else known

    nodes, volumes = view.all(Node), view.all(Volume)
    changed_at = max((it.updated_at for it in (*nodes, *view.all(Service), *volumes)), default="")
    observed = await asyncio.gather(*map(observe, nodes))
    gone = {it.id for it in observed if it.presence in (Presence.MACHINE, Presence.NOTHING)}
    endangered = [at_risk(view, volume, gone) for volume in volumes if volume.node_id in gone]
    recovery = next((cluster.recovery for cluster in view.all(Cluster)), None)
    return replace(common, changed_at=changed_at, nodes=observed, volumes=endangered, recovery=recovery)


async def _knock(host: str, port: int) -> Presence:
    if not host:
        return Presence.NOTHING
    try:
        async with asyncio.timeout(PATIENCE):
            _, writer = await asyncio.open_connection(host, port)
    except ConnectionRefusedError:
        return Presence.MACHINE
    except OSError:  # includes timeouts
        return Presence.NOTHING
    writer.close()
    return Presence.AGENT


def at_risk(view: Reader, volume: Volume, gone: Collection[str]) -> VolumeAtRisk:
    """What the loss of the nodes in `gone` means for one of their volumes. Pure."""
    bare = VolumeAtRisk(name=volume.name, node_id=volume.node_id, constraints=_unmet_constraints(view, volume, gone))
    state = view.get(BackupState, volume.id)
    newest = findings.find_newest_backup(state, volume, _list_surviving(view, state, gone)) if state else None
    backup, mix, note = sets.choose_backup(view, volume, lambda of, _: _list_surviving(view, of, gone))
    bare = replace(bare, mix=mix, note=note)
    if state is not None and state.last is not None and findings.is_older_than_last(state, newest):
        maker = volume.hostname if state.plan.repository == CLUSTER else state.last.hostname
        hosts = sorted(it.hostname for it in state.copies if it.has(state.last)) or ([maker] if maker else [])
        bare = replace(bare, last_time=state.last.time if hosts else "", last_hosts=hosts)
    if backup is None:
        return bare
    return replace(
        bare, backup=backup.id, time=backup.time, generation=backup.generation, number=backup.number, dump=backup.dump
    )


def _unmet_constraints(view: Reader, volume: Volume, gone: Collection[str]) -> list[str]:
    services = records.services_of(view, volume.name)
    survivors = (node for node in view.all(Node) if node.id not in gone)
    if any(all(may_run_on(service, node) for service in services) for node in survivors):
        return []
    return sorted({it for service in services for it in constraints_of(service.spec.task_template)})


def _list_surviving(view: Reader, state: BackupState, gone: Collection[str]) -> list[Snapshot]:
    hosts = {node.description.hostname for node in view.all(Node) if node.id not in gone}
    found = (*survivors.list_surviving(view, state, gone, hosts), *offsite.list_snapshots(view, state))
    return [jobs.apply_restored_generation(state, it) for it in found]


def begin(view: Reader, members: RaftMembership, own: Node, lost: Collection[str], now: str) -> QuorumRecovery:
    """The record of a recovery in which `own` becomes the only manager. Raises BadRequest. Pure."""
    nodes = {node.id: node for node in view.all(Node)}
    if wrong := sorted(it for it in lost if it not in nodes or it == own.id):
        raise BadRequest(f"{wrong[0]!r} is not the id of another node of this cluster")
    earlier = next((cluster.recovery for cluster in view.all(Cluster) if cluster.recovery), QuorumRecovery())
    entries = [node for node in earlier.lost if node.id not in nodes]
    for node in (it for it in nodes.values() if it.id in lost):
        member = members.get(node.raft_id)
        address = member.address if member is not None else ""
        entries.append(
            LostNode(id=node.id, hostname=node.description.hostname, addr=node.status.addr, manager_addr=address)
        )
    managers = {node.id for node in nodes.values() if node.spec.role == "manager"}
    still_managing = managers.union([] if earlier.finished else earlier.managers).difference(lost, [own.id])
    dismissed = {*earlier.dismissed, *(member.id for member in members.members)} - {own.raft_id}
    return QuorumRecovery(at=now, lost=entries, managers=sorted(still_managing), dismissed=sorted(dismissed))


def store(tx: Tx, recovery: QuorumRecovery) -> None:
    """Part of the first transaction of the new quorum."""
    for cluster in tx.all(Cluster):
        tx.update(replace(cluster, recovery=recovery))
