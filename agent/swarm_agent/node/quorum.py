"""A manager's part in `swarm recover`: its report, which needs no quorum, and the record of the recovery.

The report comes from this manager's own copy of the state. A survey also connects to every other node, because a host
that the user's machine cannot reach may be alive.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from typing import TYPE_CHECKING

from msgspec.structs import replace

from swarm_agent.identity.addresses import split_host_port
from swarm_agent.manager.backups import jobs, keepers
from swarm_agent.model.backups import CLUSTER, BackupState, Snapshot
from swarm_agent.model.errors import BadRequest
from swarm_agent.model.objects import Cluster, Node, Service
from swarm_agent.model.quorum import LostNode, NodeSighting, Presence, QuorumRecovery, QuorumReport, VolumeAtRisk
from swarm_agent.model.volumes import Volume
from swarm_agent.raft.messages import RaftMembership
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader

if TYPE_CHECKING:
    from .manager_role import ManagerRole

PATIENCE = 4.0  # seconds for a node to answer
AT_ONCE = 128  # connections


async def report(manager: ManagerRole, common: QuorumReport, *, survey: bool) -> QuorumReport:
    """Add a manager's fields to those that every host has."""
    view, members = manager.store.view(), manager.raft.membership
    nodes, gate = view.all(Node), asyncio.Semaphore(AT_ONCE)

    async def sight(node: Node) -> NodeSighting:
        votes = node.raft_id in members.voters
        known = NodeSighting(id=node.id, hostname=node.description.hostname, addr=node.status.addr, votes=votes)
        if node.id == manager.node_id:
            return replace(known, presence=Presence.AGENT)
        if not survey:
            return known
        member = members.get(node.raft_id)
        async with gate:
            return await _tested(manager, known, member.address if member is not None else "")

    sightings = await asyncio.gather(*map(sight, nodes))
    gone = {it.id for it in sightings if it.presence in (Presence.MACHINE, Presence.NOTHING)}
    position = manager.dismissal.position()
    return replace(
        common,
        has_leader=position.has_leader,
        position=position,
        leaderless=manager.raft.leaderless,
        changed_at=max((it.updated_at for it in (*nodes, *view.all(Service), *view.all(Volume))), default=""),
        nodes=sightings,
        volumes=[_at_risk(view, volume, gone) for volume in view.all(Volume) if volume.node_id in gone],
        recovery=manager.cluster.recovery if manager.cluster is not None else None,
    )


async def _tested(manager: ManagerRole, node: NodeSighting, manager_addr: str) -> NodeSighting:
    """Every agent listens on the gossip port, but only after its first session. So a manager is asked too."""
    knocking = _knock(node.addr, manager.gossip_port)
    if not manager_addr:
        return replace(node, presence=await knocking)
    position, *found = await asyncio.gather(
        manager.dismissal.exchange(manager_addr, PATIENCE), knocking, _knock(*split_host_port(manager_addr))
    )
    presence = next((it for it in (Presence.AGENT, Presence.MACHINE) if it in found), Presence.NOTHING)
    return replace(node, presence=Presence.AGENT if position is not None else presence, position=position)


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


def _at_risk(view: Reader, volume: Volume, gone: Collection[str]) -> VolumeAtRisk:
    bare = VolumeAtRisk(name=volume.name, node_id=volume.node_id)
    backup = _surviving_backup(view, volume, gone)
    if backup is None:
        return bare
    return replace(
        bare, backup=backup.id, time=backup.time, generation=backup.generation, number=backup.number, dump=backup.dump
    )


def _surviving_backup(view: Reader, volume: Volume, gone: Collection[str]) -> Snapshot | None:
    state = view.get(BackupState, volume.id)
    if state is None:
        return None
    hosts = {node.description.hostname for node in view.all(Node) if node.id not in gone}

    def survives(snapshot: Snapshot) -> bool:
        if state.plan.repository == CLUSTER:
            return bool(keepers.holders_of(view, state, snapshot).difference(gone))
        return not state.plan.repository.startswith("/") or snapshot.hostname in {"", *hosts}

    return jobs.newest(replace(state, snapshots=list(filter(survives, state.snapshots))))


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
    return QuorumRecovery(
        at=now,
        lost=entries,
        managers=sorted(managers.union([] if earlier.finished else earlier.managers).difference(lost, [own.id])),
        dismissed=sorted({*earlier.dismissed, *(member.id for member in members.members)} - {own.raft_id}),
    )


def store(tx: Tx, recovery: QuorumRecovery) -> None:
    """Part of the first transaction of the new quorum."""
    for cluster in tx.all(Cluster):
        tx.update(replace(cluster, recovery=recovery))
