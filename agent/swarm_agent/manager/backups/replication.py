"""Chooses the hosts that keep a repository in the cluster. There are two, so one is not the volume's owner. Pure."""

from __future__ import annotations

import zlib
from collections.abc import Mapping

from msgspec.structs import replace

from swarm_agent.manager.predicates import is_drained, node_is_lost
from swarm_agent.manager.volumes import records
from swarm_agent.model.backup.backup_messages import BackupReport
from swarm_agent.model.backup.backups import CLUSTER, STATE, BackupState, Job, JobAction, RepositoryCopy, Snapshot
from swarm_agent.model.host.disks import disk_is_full, disk_is_short, rate_shortage
from swarm_agent.model.objects import Node
from swarm_agent.model.times import seconds_between
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.view import Reader

from . import offsite
from .cluster_state import get_subject

COPIES = 2
CANDIDATES = 4  # hosts that one job asks to take the second copy

REBOOT = 300.0
"""Seconds for which a host may be down before its copy is replaced. A new backup does not wait for that."""

MAX_PATH = 500  # characters


def apply_reports(view: Reader, state: BackupState, volume: Volume, reports: Mapping[str, BackupReport]) -> BackupState:
    """Return the state with the copies that the nodes report. A node without a report keeps its recorded copy."""
    if state.plan.repository != CLUSTER:
        return state
    found: dict[str, RepositoryCopy | None] = {copy.node_id: copy for copy in state.copies}
    for node_id, report in reports.items():
        if report.repositories is not None:
            found[node_id] = report.repositories.get(volume.name)
    copies = []
    for node_id, copy in sorted(found.items()):
        if copy is None or view.get(Node, node_id) is None:
            continue
        if state.identity in ("", copy.identity):
            copies.append(replace(_sanitize_copy(copy), node_id=node_id, hostname=records.hostname(view, node_id)))
    state = replace(state, copies=copies)
    is_mended = state.copy_error and len(_find_reachable_copies(view, state)) == min(COPIES, len(view.all(Node)))
    return replace(state, copy_error="") if is_mended and _is_settled(view, state, volume) else state


def _sanitize_copy(copy: RepositoryCopy) -> RepositoryCopy:
    return RepositoryCopy(
        identity=copy.identity[:64],
        digest=copy.digest[:64],
        size=min(max(copy.size, 0), 2**62),
        path="".join(filter(str.isprintable, copy.path[:MAX_PATH])),
        snapshots=[it[: copy.SHORT] for it in copy.snapshots[: copy.MAX_SNAPSHOTS]],
    )


def _find_reachable_copies(view: Reader, state: BackupState) -> dict[str, RepositoryCopy]:
    return {it.node_id: it for it in state.copies if not node_is_lost(view.get(Node, it.node_id))}


def find_holders(view: Reader, state: BackupState, snapshot: Snapshot) -> set[str]:
    """Return the nodes that are up and have this backup."""
    return {id_ for id_, copy in _find_reachable_copies(view, state).items() if copy.has(snapshot)}


def _find_holders_of_last(view: Reader, state: BackupState) -> set[str]:
    return find_holders(view, state, state.last) if state.last else set()


def _rank_nodes(view: Reader, state: BackupState, volume: Volume) -> list[str]:
    """Return the nodes that are up, the best place for a copy first."""
    copies, current = _find_reachable_copies(view, state), _find_holders_of_last(view, state)

    def rank_node(node: Node) -> tuple[int, ...]:
        return (
            is_drained(node) and node.id != volume.node_id,
            node.id not in current,
            node.id not in copies,
            rate_shortage(node),
            node.id != volume.node_id,
            state.id == STATE and node.manager_status is None,
            zlib.crc32(f"{node.id}{volume.name}".encode()),  # spreads the volumes over the hosts
        )

    nodes = [node for node in sorted(view.all(Node), key=rank_node) if not node_is_lost(node)]
    if offsite.is_covered(view, state):  # a manager that keeps a copy need not fetch one for each off-site job
        managers = [node for node in nodes if node.manager_status]
        best = next((node for node in managers if not is_drained(node) and not disk_is_short(node)), None)
        nodes.sort(key=lambda node: node is not best)
    return [node.id for node in nodes]


def _is_settled(view: Reader, state: BackupState, volume: Volume) -> bool:
    copies = _find_reachable_copies(view, state)
    are_equal = len({it.digest for it in copies.values()}) == 1
    return are_equal and copies.keys() == set(_rank_nodes(view, state, volume)[:COPIES])


def assign_peers(view: Reader, state: BackupState, volume: Volume, job: Job) -> Job:
    """Return the job with the hosts that it may read from and write to."""
    if state.plan.repository != CLUSTER:
        return job
    others = [node_id for node_id in _rank_nodes(view, state, volume) if node_id != job.node_id]
    if job.repository or (job.action is JobAction.LIST and records.data_is_lost(view, volume)):
        return replace(job, holders=others, keepers=others)  # a host may have a copy that it has not reported
    copies = _find_reachable_copies(view, state)
    with_copy = [node_id for node_id in others if node_id in copies]
    return replace(job, holders=with_copy, keepers=others[:CANDIDATES])


def choose_source(view: Reader, state: BackupState, volume: Volume) -> str:
    """Return a node that is up and has a copy; "" if there is none."""
    copies, ranked = _find_reachable_copies(view, state), _rank_nodes(view, state, volume)
    full = {node.id for node in view.all(Node) if disk_is_full(node)}
    with_room = [node_id for node_id in ranked[:COPIES] if node_id not in full]  # a job's host keeps its copy
    return next((node_id for node_id in (*with_room, *ranked) if node_id in copies), "")


def needs_copy(view: Reader, state: BackupState, volume: Volume, now: str) -> bool:
    """Return whether a copy job should start now."""
    if state.job is not None or not state.identity or now < state.copy_at or not _find_reachable_copies(view, state):
        return False
    return not _is_settled(view, state, volume) and not _awaits_reboot(view, state, now)


def _awaits_reboot(view: Reader, state: BackupState, now: str) -> bool:
    has_restored_last = bool(state.restored_from) and state.last is not None and state.last.job == state.restored_from
    if has_restored_last or (state.outcomes and state.outcomes[0].action is JobAction.RESTORE):
        return False  # after a recovery, nobody expects the host
    nodes = [node for it in state.copies if (node := view.get(Node, it.node_id)) is not None]
    if len(_find_reachable_copies(view, state)) >= COPIES or any(map(is_drained, nodes)):
        return False
    return any(node_is_lost(node) and seconds_between(node.updated_at, now) < REBOOT for node in nodes)


def list_pending_handovers(view: Reader, node_id: str) -> list[str]:
    """Return the repositories that a drained node must still pass on before it is removed, each with its obstacle."""
    others = [node for node in view.all(Node) if node.id != node_id and not node_is_lost(node)]
    undrained = [node for node in others if not is_drained(node)]
    wanted = min(COPIES, len(undrained)) if undrained else min(1, len(others))
    found = []
    for state in view.all(BackupState):
        current = _find_holders_of_last(view, state)
        if node_id not in current or (volume := get_subject(view, state.id)) is None:
            continue
        needed = min(wanted, 1) if volume.node_id == node_id else wanted  # an owner keeps its copy
        if len(current - {node_id}) < needed:
            obstacle = f" ({state.copy_error})" if state.copy_error else ""
            found.append(f"the backups of {volume.name}{obstacle}")
    return sorted(found)


def describe_problem(state: BackupState) -> str:
    """Return the replication problem that a user must fix, or ""."""
    if state.plan.repository != CLUSTER or state.last is None or state.last.is_from_elsewhere:
        return ""
    if state.job is None and not any(it.has(state.last) for it in state.copies):
        return "no host has the last backup any more; make a new one"
    return f"the backups cannot be copied to another host: {state.copy_error}" if state.copy_error else ""


def describe_risk(view: Reader, state: BackupState, volume: Volume) -> str:
    """Return a warning if the last backup would be lost with the volume's owner, or ""."""
    if state.plan.repository != CLUSTER or state.last is None:
        return ""
    if find_holders(view, state, state.last) - {volume.node_id}:
        return ""
    if offsite.is_covered(view, state) and not offsite.is_behind(state):
        return ""
    advice = "; add a host, or use an off-site repository" if len(view.all(Node)) == 1 else ""
    return f"no running host besides {volume.hostname} has the last backup{advice}"
