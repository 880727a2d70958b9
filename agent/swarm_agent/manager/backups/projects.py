"""The backups of a whole project: a set (sets.py) with all volumes and folders of a stack, also across hosts."""

from __future__ import annotations

import random
from collections.abc import Callable, Collection, Iterable, Mapping

from msgspec.structs import replace

from swarm_agent.access.ownership import Owners
from swarm_agent.manager.control import backup_plans as plans
from swarm_agent.manager.control import levels
from swarm_agent.model.backup.backup_api import Started
from swarm_agent.model.backup.backups import (
    MARK,
    BackupCause,
    BackupState,
    Job,
    JobAction,
    Snapshot,
    mark_member,
)
from swarm_agent.model.errors import Conflict
from swarm_agent.model.ids import new_id
from swarm_agent.model.levels import V0_11
from swarm_agent.model.objects import Node, Service
from swarm_agent.model.stack.deployments import Deployment, DeploymentResult
from swarm_agent.model.volume.volume_labels import says_replicated
from swarm_agent.model.volume.volumes import Volume, VolumeState
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader

from . import findings, jobs
from .cluster_state import get_subject, get_subject_by_name

Uses = Mapping[str, plans.Coverage]
_LEAVING = (VolumeState.REMOVING, VolumeState.RELEASING)


def list_subjects(view: Reader, stack: str, uses: Uses) -> list[tuple[BackupState, Volume]]:
    """Return the stack's volumes and folders that have a repository, also those that no service mounts now."""
    owners, found = Owners(view), []
    for state in view.all(BackupState):
        if (volume := get_subject(view, state.id)) is not None and volume.state not in _LEAVING:
            use = uses.get(volume.name)
            if stack == (use.stack if use else state.folder.stack if state.folder else owners.volume(volume.name)):
                found.append((state, volume))
    return sorted(found, key=lambda it: it[1].name)


def list_members(view: Reader, stack: str, uses: Uses) -> list[Volume]:
    """Return what a backup of the stack saves now. A volume without a host has no data yet."""
    covered = (get_subject_by_name(view, name) for name, use in sorted(uses.items()) if use.stack == stack)
    return [volume for volume in covered if volume is not None and volume.node_id and volume.state not in _LEAVING]


def choose_members(view: Reader, stack: str, uses: Uses) -> list[Volume]:
    """Like `list_members`, but a stack that is down has the volumes that it had. Raises Conflict if there is none."""
    members = list_members(view, stack, uses) or [volume for _, volume in list_subjects(view, stack, uses)]
    if not members:
        raise Conflict(f"stack {stack} has no data with backups", remedy="see swarm backup status")
    return members


def start_backup(
    tx: Tx,
    stack: str,
    members: Collection[Volume],
    uses: Uses,
    rng: random.Random,
    *,
    find_cause: Callable[[BackupState], BackupCause] = lambda _state: BackupCause.MANUAL,
    before: int = 0,
) -> Started:
    """Back up these volumes at one instant. `before`: the deployment that waits for it. Raises ClusterError."""
    levels.require(tx, V0_11, "the backup of a project")
    members = _omit_lost_replicas(tx, members, uses)
    marks = "".join(sorted(mark_member(volume.name) for volume in members))
    job = Job(id=new_id(rng), started_at=tx.now, members=marks, deployment=_find_deployment(tx, stack), before=before)
    is_joint = len({volume.node_id for volume in members}) > 1
    for volume in members:
        if tx.get(BackupState, volume.id) is None and volume.name in uses:
            raise jobs.HasJob(f"the backups of volume {volume.name} are being set up")
        partners = {other.id: job.id for other in members if other.id != volume.id and is_joint}
        own = replace(job, cause=find_cause(jobs.require_state(tx, volume)), partner_jobs=partners)
        jobs.begin_backup(tx, volume, uses.get(volume.name), own)
    hosts = ", ".join(sorted({volume.hostname for volume in members}))
    return Started(job=job.id, volumes=[volume.name for volume in members], hostname=hosts)


def _omit_lost_replicas(view: Reader, members: Collection[Volume], uses: Uses) -> list[Volume]:
    """Slots that copy their data to each other need no backup of one whose host is down."""
    lost = [volume for volume in members if jobs.is_lost(view, volume.node_id)]
    alive = (view.get(Service, uses[it.name].service_id) for it in members if it not in lost and it.name in uses)
    replicated = {service.id for service in alive if service and says_replicated(service.spec.labels)}
    return [it for it in members if not (it in lost and it.name in uses and uses[it.name].service_id in replicated)]


def _find_deployment(view: Reader, stack: str) -> int:
    """Return the number of the deployment whose services have written the data."""
    ended = (it for it in view.find(Deployment, stack=stack) if it.result is not DeploymentResult.RUNNING)
    return max((it.number for it in ended if not it.undone and it.result is not DeploymentResult.REMOVED), default=0)


def start_preparation(tx: Tx, members: Iterable[Volume], rng: random.Random) -> Started:
    """Let the hosts copy what has changed, without a pause. A volume that is busy is left out."""
    job, names = Job(id=new_id(rng), action=JobAction.PREPARE, started_at=tx.now), []
    for volume in members:
        state = tx.get(BackupState, volume.id)
        is_readable = not jobs.is_lost(tx, volume.node_id) and volume.move is None
        if state is not None and state.job is None and not state.plan.command and is_readable:
            tx.update(replace(state, job=replace(job, node_id=volume.node_id, generation=volume.generation)))
            names.append(volume.name)
    return Started(job=job.id, volumes=names)


def list_sets(view: Reader, stack: str, uses: Uses) -> list[dict[str, Snapshot]]:
    """Return the stack's complete backups that can be read now, the newest first, each by its volumes' names.

    A folder of a host that has left the cluster counts as removed."""
    hosts, by_job = {node.description.hostname for node in view.all(Node)}, dict[str, dict[str, Snapshot]]()
    subjects = [it for it in list_subjects(view, stack, uses) if not it[0].folder or it[0].folder.hostname in hosts]
    for state, volume in subjects:
        for snapshot in findings.list_readable_backups(view, state, volume):
            by_job.setdefault(snapshot.job, {}).setdefault(volume.name, snapshot)
    names = [volume.name for _, volume in subjects]
    present = {volume.name for volume in list_members(view, stack, uses)} or set(names)
    complete = [found for found in by_job.values() if _is_complete(found, names, present)]
    # The numbers of one repository give the order, because a clock can be wrong.
    common = next((name for name in names if all(name in found for found in complete)), "")
    return sorted(complete, key=lambda it: it[common].order if common else (0, pick_snapshot(it).time), reverse=True)


def pick_snapshot(found: Mapping[str, Snapshot]) -> Snapshot:
    """Return the backup that describes a set: one of files, and a scheduled one if there is any."""
    return min(found.values(), key=lambda it: (it.dump, it.cause is not BackupCause.SCHEDULED))


def split_marks(members: str) -> set[str]:
    return {members[start : start + MARK] for start in range(0, len(members), MARK)}


def _is_complete(found: Mapping[str, Snapshot], names: Iterable[str], present: Collection[str]) -> bool:
    """A backup of one task counts if the project has no other data. A volume that was removed is not missed."""
    if not (marks := split_marks(pick_snapshot(found).members)):
        return all(name in found for name in present)
    return all(name in found for name in names if mark_member(name) in marks)
