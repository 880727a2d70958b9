"""The managed volumes on the web page, and the problems of data: volumes, backups, and data that a task has left."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from swarm_agent.manager.backups import cluster_state, offsite_health
from swarm_agent.manager.backups.health import assess_backups
from swarm_agent.manager.proofs import schedule
from swarm_agent.manager.volumes.listing import listing
from swarm_agent.manager.volumes.unmanaged import warnings_of
from swarm_agent.model.backup.backup_api import BackupHealth
from swarm_agent.model.backup.backups import STATE, BackupState
from swarm_agent.model.backup.default_backups import DefaultBackups
from swarm_agent.model.backup.offsite import Offsite, OffsiteHealth
from swarm_agent.model.backup.proofs import ProofHealth, ProofState
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.volume.volume_api import CopyInfo, VolumeInfo
from swarm_agent.model.volume.volume_labels import mounts_of
from swarm_agent.model.volume.volume_messages import MovePhase
from swarm_agent.model.volume.volumes import HostVolumes, Volume, VolumeState
from swarm_agent.store.view import Change, Reader

from . import offsite, project_backups, proofs, state_backups, writers
from .rows import GroupedRows
from .schema import BackupRow, MoveRow, OffsiteRow, Problem, ProofRow, VolumeRow

_SHARED = (
    Node,
    Volume,
    HostVolumes,
    BackupState,
    DefaultBackups,
    Offsite,
    ProofState,
)  # kinds that can change any volume
_STEPS: dict[str, str] = {
    MovePhase.PREPARE: "measuring the data",
    MovePhase.COPY: "copying while its tasks run",
    MovePhase.STOP: "stopping its tasks",
    MovePhase.FINISH: "copying the rest and verifying",
}
_UNUSABLE: dict[str, str] = {
    "unavailable": "the volume is unavailable",
    "missing": "the volume's data is missing",
    VolumeState.AMBIGUOUS: "the volume has no owner",
}
_PASSING: dict[str, str] = {
    VolumeState.SEARCHING: "the hosts look for a volume of this name",
    VolumeState.ARRIVING: "the host prepares the volume",
    VolumeState.REMOVING: "the volume is being removed",
    VolumeState.RELEASING: "the volume is being released",
}


class VolumeRows(GroupedRows[VolumeRow]):
    """All managed volumes, and the problems of all data."""

    def __init__(self) -> None:
        super().__init__()
        self._problems: list[Problem] = []  # of managed volumes
        self._left: dict[str, Problem] = {}  # by service id

    def refresh(
        self, view: Reader, changes: Sequence[Change], service_ids: Iterable[str], now: int
    ) -> dict[str, VolumeRow | None]:
        """Recompute what the changes can affect, and return the rows that changed."""
        everything = self.is_due(now) or any(change.kind in _SHARED for change in changes)
        if everything:
            service_ids = [*self._left, *(service.id for service in view.all(Service))]
        for id_ in service_ids:
            self._left.pop(id_, None)
            if (service := view.get(Service, id_)) is not None and (problem := _left_behind(view, service)):
                self._left[id_] = problem
        return self._refresh_volumes(view, now) if everything or any(map(_can_change_users, changes)) else {}

    def problems(self) -> list[Problem]:
        return [*self._problems, *self._left.values()]

    def _refresh_volumes(self, view: Reader, now: int) -> dict[str, VolumeRow | None]:
        uses = cluster_state.list_coverages(view) if view.all(BackupState) else {}  # it reads all services
        volumes = [
            (it, assess_backups(view, it.id, now), schedule.health(view, it.id, now, uses)) for it in listing(view)
        ]
        self._problems = [problem for volume in volumes for problem in _problems_of(*volume)]
        self._problems += state_backups.problems(view, now) + offsite.problems(view, now)
        self._problems += project_backups.find_problems(view, uses, now)
        self._problems += proofs.problems(STATE, STATE, schedule.health(view, STATE, now, uses))
        return self.put("all", (_row(view, *volume, now) for volume in volumes))


def _can_change_users(change: Change) -> bool:
    if change.kind is Task:
        return any(mounts_of(task) for task in (change.old, change.new) if task is not None)
    return change.kind is Service


def _row(view: Reader, info: VolumeInfo, backups: BackupHealth, proof: ProofHealth, now: int) -> VolumeRow:
    copy = offsite_health.assess_copy(view, info.id, now)
    move, passing = _move(view.get(Volume, info.id), info), "" if info.problem else _PASSING.get(info.state, "")
    severities = sorted(problem.severity for problem in _problems_of(info, backups, proof))  # "bad" comes first
    users = (view.by_name(Service, name) for name in info.services)
    notes = [info.problem, passing, _failed_move(info), backups.problem, backups.warning, proof.problem]
    notes += [copy.problem and f"the off-site copy: {copy.problem}", *map(_copy, info.copies)]
    notes += [problem.reason for problem in writers.find_problems(info)]
    return VolumeRow(
        id=info.id,
        name=info.name,
        node=info.node_id,
        size=info.size if info.size >= 0 else None,
        services=[service.id for service in users if service is not None],
        state=severities[0] if severities else "busy" if move is not None or passing else "ok",
        notes=list(dict.fromkeys(filter(None, notes))),
        move=move,
        backup=_backup(backups),
        proof=_proof(proof),
        offsite=_offsite(copy),
    )


def _problems_of(info: VolumeInfo, backups: BackupHealth, proof: ProofHealth) -> Iterator[Problem]:
    if info.problem:
        text = _UNUSABLE.get(info.state, "the volume needs attention")
        severity = "bad" if info.state in _UNUSABLE else "warning"
        yield Problem(kind="volume", id=info.id, name=info.name, text=text, reason=info.problem, severity=severity)
    else:
        yield from writers.find_problems(info)
    if backups.failed or backups.overdue:
        text, severity = ("its backup is overdue", "bad") if backups.overdue else ("its backup failed", "warning")
        yield Problem(kind="backup", id=info.id, name=info.name, text=text, reason=backups.problem, severity=severity)
    yield from proofs.problems(info.id, info.name, proof)


def _left_behind(view: Reader, service: Service) -> Problem | None:
    first = next((warning for warning in warnings_of(view, service) if warning.left), None)
    if first is None:
        return None
    text = "it has left its data on another host"
    return Problem(kind="data", id=service.id, name=service.spec.name, text=text, reason=first.text)


def _move(volume: Volume | None, info: VolumeInfo) -> MoveRow | None:
    if volume is None or volume.move is None or info.move is None:
        return None
    return MoveRow(node=volume.move.target, step=_STEPS[volume.move.phase], done=info.move.copied, total=info.move.size)


def _failed_move(info: VolumeInfo) -> str:
    last = info.last_move
    if last is None or not last.error or info.move is not None or last.error in info.problem:
        return ""
    return f"the last move, to {last.target}, did not complete: {last.error}"


def _backup(backups: BackupHealth) -> BackupRow:
    if backups.failed or backups.overdue:
        state = "failed" if backups.failed else "overdue"
    else:
        state = "running" if backups.running else "ok" if backups.schedule else "none"
    return BackupRow(state=state, last=backups.last_time)


def _proof(proof: ProofHealth) -> ProofRow:
    state, last = "running" if proof.run is not None and not proof.problem else proof.state, proof.proven
    if last is None:
        return ProofRow(state=state)
    return ProofRow(state=state, last=last.ended_at, verdict=last.verdict, text=last.text, seconds=last.restore_seconds)


def _offsite(copy: OffsiteHealth) -> OffsiteRow:
    return OffsiteRow(state=copy.state, last=copy.last_time, reason=copy.reason)


def _copy(copy: CopyInfo) -> str:
    if copy.keep_until:
        return f"{copy.hostname} keeps the copy from before a move until {copy.keep_until[:10]}"
    if copy.id:
        return f"{copy.hostname} keeps a copy that was set aside"
    return f"{copy.hostname} has a volume of this name"
