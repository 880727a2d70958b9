"""Builds the parts of a host's report. Pure."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import TypeVar

from msgspec.structs import replace

from swarm_agent.model import times
from swarm_agent.model.volume.volume_labels import MAX_REPORTED
from swarm_agent.model.volume.volume_messages import (
    ForeignWriter,
    Found,
    MarkerState,
    MovePhase,
    MoveProgress,
    Own,
    SetAside,
    Survey,
    Transfer,
    VolumeReport,
)

from .engine_volumes import ANONYMOUS, VolumeUser
from .errors import VolumeBusy
from .ownership import Holding
from .programs import FolderUsage

T = TypeVar("T", Found, SetAside)

MAX_CONTAINERS = 10  # names in one entry
LATEST = 253_402_300_799  # the last second that RFC 3339 can express; a task may set any time on its files


def measured(entry: T, usage: FolderUsage | None) -> T:
    if usage is None:
        return entry
    changed = min(max(usage.changed, 0), LATEST)
    return replace(entry, size=usage.size, changed_at=times.rfc3339(changed * times.SECOND))


def found(
    held: Holding,
    usage: FolderUsage | None,
    users: Sequence[VolumeUser],
    error: Exception | None,
    own: Own | None,
    moves: bool,
) -> Found:
    is_current = held.marker is not None and held.marker.state is not MarkerState.RETIRED
    # Beside a retired marker, a volume that somebody created later is an ordinary one.
    exists = held.is_marked if is_current else held.is_external or (held.has_data and not held.is_tagged)
    entry = Found(
        name=held.name,
        exists=exists,
        replaced=is_current and not exists and (held.has_data or held.is_external),
        external=held.is_external,
        marker=held.marker,
        containers=sorted(user.name for user in users if moves and not user.task_id)[:MAX_CONTAINERS],
        beside=sorted({folder for user in users if user.task_id for folder in user.beside(held.name)}),
        error=str(error or ""),
        stamp=held.stamps.count,
        doubt=held.doubt(own.stamp if own is not None and own.generation == held.generation else 0),
    )
    return measured(entry, usage if exists or entry.replaced else None)


def add_writers(entry: Found, writers: Sequence[ForeignWriter]) -> Found:
    """Return the entry with its worst writers."""
    return replace(entry, writers=sorted(writers, key=lambda it: (not it.is_copy, not it.runs))[:MAX_CONTAINERS])


def sent(order: Transfer, prepared: int | str | None, held: Holding | None, error: Exception | None) -> MoveProgress:
    """The source's progress. `prepared`: see `Jobs.prepared`. `error`: that of the last step for this volume."""
    progress = MoveProgress(name=order.name, move_id=order.move_id)
    if isinstance(prepared, str):
        return replace(progress, error=prepared)
    if error is not None and not isinstance(error, VolumeBusy):
        return replace(progress, error=str(error))
    if prepared is None:
        return progress
    marker = held.marker if held is not None else None
    is_sealed = marker is not None and marker.state is MarkerState.SEALED and marker.sealed_by == order.move_id
    return replace(progress, done=MovePhase.STOP if is_sealed else MovePhase.PREPARE, size=prepared)


def bounded(
    volumes: list[Found], copies: list[SetAside], moves: list[MoveProgress], surveys: Collection[Survey]
) -> VolumeReport:
    """A report within the leader's limits. What the leader acts on comes first."""
    asked = {survey.name for survey in surveys}
    volumes = [it for it in volumes if it.exists or it.marker or it.error]
    volumes.sort(key=lambda it: (bool(ANONYMOUS.fullmatch(it.name)), it.name))  # an earlier engine's have no label
    volumes.sort(key=lambda it: it.marker is None and it.name not in asked and not it.error)
    return VolumeReport(
        volumes=volumes[:MAX_REPORTED],
        set_aside=copies[:MAX_REPORTED],
        moves=moves[:MAX_REPORTED],
        surveyed=sorted(survey.id for survey in surveys)[:MAX_REPORTED],
    )
