"""The move of a group of volumes, as a pure state machine.

    PREPARE → COPY → STOP → FINISH → commit        each phase → abort

The source owns the data until the commit, which is one transaction. The commit needs a sealed source and a verified
target, both reported to this leader. An abort reopens the source. So a crash at any point leaves one owner with whole
data, and a new leader continues from the stored phase.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from swarm_agent.manager.predicates import is_active, is_drained, node_is_lost
from swarm_agent.model.objects import Node
from swarm_agent.model.times import SECOND, parse_rfc3339
from swarm_agent.model.volume.volume_messages import Found, MarkerState, MovePhase, MoveProgress, VolumeReport
from swarm_agent.model.volume.volumes import Volume, VolumeMove

from .records import holds

SEAL_WITHIN = 120 * SECOND
"""How long the source may take to seal a volume, beyond the time that its tasks have to stop."""

FINISH_WITHIN, FINISH_FACTOR = 600 * SECOND, 4
"""How long the last copy may take: this time, and a multiple of what the move took before it."""

_ORDER = (None, *MovePhase)


@dataclass(frozen=True, slots=True)
class Side:
    """The source or the target. `node` is None if it was removed, and `report` until it has reported to this leader."""

    name: str
    node: Node | None
    report: VolumeReport | None

    def found(self, volume: Volume) -> Found | None:
        return next((it for it in self.report.volumes if it.name == volume.name), None) if self.report else None

    def progress(self, volume: Volume, move: VolumeMove) -> MoveProgress:
        mine = (it for it in (self.report.moves if self.report else ()) if it.move_id == move.id)
        return next((it for it in mine if it.name == volume.name), MoveProgress(volume.name, move.id))

    def has_done(self, volume: Volume, move: VolumeMove, phase: MovePhase) -> bool:
        return _ORDER.index(self.progress(volume, move).done) >= _ORDER.index(phase)


@dataclass(frozen=True, slots=True)
class MoveFacts:
    """All that a step depends on. `running`: tasks on the volumes that have not ended. `grace`: the longest time that
    one of their users has to stop. Times are nanoseconds."""

    move: VolumeMove
    volumes: Sequence[Volume]
    source: Side
    target: Side
    running: int
    grace: int
    now: int


@dataclass(frozen=True, slots=True)
class EnterPhase:
    phase: MovePhase


@dataclass(frozen=True, slots=True)
class CommitMove:
    pass


@dataclass(frozen=True, slots=True)
class AbortMove:
    reason: str


def next_step(facts: MoveFacts) -> EnterPhase | CommitMove | AbortMove | None:
    """The step that is due; None while the hosts work."""
    if reason := _node_fault(facts) or _host_fault(facts):
        return AbortMove(reason)
    move = facts.move
    if all(_is_through(facts, volume) for volume in facts.volumes):
        return CommitMove() if move.phase is MovePhase.FINISH else EnterPhase(_following(move.phase))
    if move.phase is MovePhase.STOP and facts.now > parse_rfc3339(move.phase_at) + facts.grace + SEAL_WITHIN:
        reported = filter(None, map(facts.source.found, facts.volumes))
        cause = next((f": {found.error}" for found in reported if found.error), "")
        return AbortMove(f"the containers on {facts.source.name} did not stop in time{cause}")
    began = parse_rfc3339(move.phase_at)
    limit = FINISH_WITHIN + FINISH_FACTOR * (began - parse_rfc3339(move.started_at))
    if move.phase is MovePhase.FINISH and facts.now > began + limit:
        return AbortMove(f"the last copy to {facts.target.name} did not end within {limit // SECOND // 60} minutes")
    return None


def _following(phase: MovePhase) -> MovePhase:
    phases = list(MovePhase)
    return phases[phases.index(phase) + 1]


def _is_through(facts: MoveFacts, volume: Volume) -> bool:
    """Whether this volume has completed the move's phase."""
    move, source, target = facts.move, facts.source, facts.target
    found = source.found(volume)
    is_open = holds(found, volume, MarkerState.OPEN)
    is_sealed = holds(found, volume, MarkerState.SEALED) and _sealed_by(found) == move.id
    match move.phase:
        case MovePhase.PREPARE:
            return is_open and source.has_done(volume, move, MovePhase.PREPARE)
        case MovePhase.COPY:
            return is_open and any(side.has_done(volume, move, MovePhase.COPY) for side in (source, target))
        case MovePhase.STOP:
            return is_sealed and not facts.running
        case MovePhase.FINISH:
            return is_sealed and target.has_done(volume, move, MovePhase.FINISH)


def _sealed_by(found: Found | None) -> str:
    return found.marker.sealed_by if found is not None and found.marker is not None else ""


def _node_fault(facts: MoveFacts) -> str:
    for side in (facts.source, facts.target):
        if node_is_lost(side.node):
            return f"{side.name} {'was removed' if side.node is None else 'is down'}"
    if facts.target.node is not None and not is_active(facts.target.node):
        return f"{facts.target.name} no longer accepts tasks"
    if facts.move.drain and not facts.volumes[0].is_sealing and not is_drained(facts.source.node):
        return f"{facts.source.name} is no longer drained"
    return ""


def _host_fault(facts: MoveFacts) -> str:
    source = facts.source
    for volume in facts.volumes:
        for side in (source, facts.target):
            if error := side.progress(volume, facts.move).error:
                return f"{side.name}: {error}"
        found = source.found(volume)
        if source.report is not None and not holds(found, volume, MarkerState.OPEN, MarkerState.SEALED):
            return f"{source.name} no longer has the data of volume {volume.name}"
        if found is not None and found.containers and source.progress(volume, facts.move).done is not None:
            return (
                f"container {found.containers[0]} on {source.name} uses volume {volume.name} and is not a task; stop it"
            )
    return ""
