"""Describes volumes for the API, the page and the metrics. It reads only the store, so any manager can do it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from swarm_agent.manager.orchestrator.slots import why_volumes_stay
from swarm_agent.manager.predicates import is_drained, node_is_lost
from swarm_agent.manager.scheduler.pins import why_closed
from swarm_agent.model.backup.backups import BackupState
from swarm_agent.model.objects import Node, Service
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.volume.volume_api import CopyInfo, MoveInfo, VolumeInfo
from swarm_agent.model.volume.volume_messages import ForeignWriter, MarkerState
from swarm_agent.model.volume.volumes import HostVolumes, Volume, VolumeMove, VolumeState
from swarm_agent.store.view import Reader

from .orders import is_old_copy
from .records import LEAVING, found_on, holds, hostname, report_of, services_of, usage


def listing(view: Reader) -> list[VolumeInfo]:
    """All volumes by name."""
    volumes = sorted(view.all(Volume), key=lambda volume: volume.name)
    users = usage(view) if volumes else {}
    return [describe(view, volume, users.get(volume.name, [])) for volume in volumes]


def describe(view: Reader, volume: Volume, services: Sequence[Service] | None = None) -> VolumeInfo:
    found = found_on(view, volume.node_id, volume.name)
    state, problem = _condition(view, volume)
    return VolumeInfo(
        id=volume.id,
        name=volume.name,
        state=state,
        problem=problem,
        node_id=volume.node_id,
        hostname=volume.hostname,
        generation=volume.generation,
        size=found.size if found is not None and found.exists else -1,
        changed_at=found.changed_at if found is not None and found.exists else "",
        services=sorted(it.spec.name for it in (services_of(view, volume.name) if services is None else services)),
        move=_move(view, volume, volume.move) if volume.move is not None else None,
        last_move=_move(view, volume, volume.last_move) if volume.last_move is not None else None,
        copies=sorted(_copies(view, volume), key=lambda copy: (copy.hostname, copy.id)),
        created_at=volume.created_at,
        failed_arrival=volume.failed_arrival,
        stack=volume.labels.get(STACK, ""),
        data_generation=volume.descends_from or volume.generation,
        writers=dict(_list_writers(view, volume)),
    )


def _list_writers(view: Reader, volume: Volume) -> Iterator[tuple[str, list[ForeignWriter]]]:
    for host in view.find(HostVolumes, volume=volume.name):
        if (found := found_on(view, host.id, volume.name)) is not None and found.writers:
            yield hostname(view, host.id), found.writers


def _advise_without_backups(view: Reader, volume: Volume) -> str:
    """Return what to do about a volume whose owner was removed. A new host may have that owner's name."""
    name = volume.name
    ways = [f"start it without data with swarm volume adopt {name} HOST --empty --force"]
    if any(_copies(view, volume)):
        ways.insert(0, f"adopt one of its copies (see swarm volume inspect {name})")
    elif not services_of(view, name):
        ways.append(f"remove it with swarm volume rm {name}")
    return f"volume {name} was on the former node {volume.hostname}, and has no backups; {', or '.join(ways)}"


def _condition(view: Reader, volume: Volume) -> tuple[str, str]:
    """The state to show, and what a user should know about it."""
    name, owner = volume.name, view.get(Node, volume.node_id)
    found = found_on(view, volume.node_id, name)
    error = found.error if found is not None else ""
    if not volume.node_id:
        return volume.state.value, volume.hold
    if volume.state in LEAVING:
        return volume.state.value, f"{volume.hostname} cannot remove volume {name}: {error}" if error else ""
    if owner is None and not volume.hold and view.get(BackupState, volume.id) is None:
        return "unavailable", _advise_without_backups(view, volume)
    if node_is_lost(owner):
        return "unavailable", why_closed(volume, owner)
    if volume.move is not None:
        return "moving", ""
    if volume.state is VolumeState.READY and not holds(found, volume, MarkerState.OPEN, MarkerState.SEALED):
        return "missing", volume.hold or (
            f"the data of volume {name} has vanished from {volume.hostname}, as after a prune or a failed mount; "
            "restore it with swarm volume restore, or choose other data with swarm volume adopt"
        )
    if volume.hold or error:
        return volume.state.value, volume.hold or f"volume {name} on {volume.hostname}: {error}"
    last = volume.last_move
    failure = last.error if last is not None and last.drain and owner and owner.spec_index <= last.index else ""
    if is_drained(owner) and (reason := why_volumes_stay(view, [name]) or volume.stranded or failure):
        return volume.state.value, f"volume {name} cannot leave drained {volume.hostname}: {reason}"
    return volume.state.value, ""


def _move(view: Reader, volume: Volume, move: VolumeMove) -> MoveInfo:
    reports = [
        it for node_id in (move.source, move.target) for it in report_of(view, node_id).moves if it.move_id == move.id
    ]
    copied = max((it.copied for it in reports if it.name == volume.name), default=0)
    return MoveInfo(
        id=move.id,
        source=hostname(view, move.source),
        target=hostname(view, move.target),
        phase=move.phase.value,
        copied=move.size if move.ended_at and not move.error else min(copied, move.size),
        size=move.size,
        drain=move.drain,
        started_at=move.started_at,
        ended_at=move.ended_at,
        error=move.error,
        expected_stop=(move.stop_ms or max((it.stop_ms for it in reports), default=0)) / 1000,
    )


def _copies(view: Reader, volume: Volume) -> Iterator[CopyInfo]:
    for host in view.find(HostVolumes, volume=volume.name):
        name, found = hostname(view, host.id), found_on(view, host.id, volume.name)
        if found is not None and found.exists and host.id != volume.node_id:
            yield CopyInfo(node_id=host.id, hostname=name, size=found.size, changed_at=found.changed_at)
        for copy in (copy for copy in host.report.set_aside if copy.name == volume.name):
            olds = (old for old in volume.old_copies if old.node_id == host.id and is_old_copy(volume, old, copy))
            keep_until = next((old.keep_until for old in olds), "")
            is_from_move = bool(copy.move_id)
            yield CopyInfo(host.id, name, copy.id, copy.path, copy.size, copy.changed_at, keep_until, is_from_move)
