"""What users do with a volume: move it, choose its data, remove it. Each function is one transaction."""

from __future__ import annotations

import random
from collections.abc import Sequence

from msgspec.structs import replace

from swarm_agent.manager.control.lookup import find_node
from swarm_agent.manager.control.volume_defaults import takes_default
from swarm_agent.manager.predicates import accepts_tasks, node_is_lost
from swarm_agent.manager.scheduler.pins import why_closed
from swarm_agent.model.errors import BadRequest, FailedPrecondition, NotFound
from swarm_agent.model.ids import new_id
from swarm_agent.model.objects import Node
from swarm_agent.model.times import parse_rfc3339
from swarm_agent.model.volume.volume_api import AdoptRequest
from swarm_agent.model.volume.volume_labels import is_managed
from swarm_agent.model.volume.volume_messages import DataOrigin, MarkerState, MovePhase
from swarm_agent.model.volume.volumes import Volume, VolumeMove, VolumeState
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader

from . import borrowers, records
from .records import by_name, check_idle, find_volume, found_on, holds, hostname, marker_of
from .targets import Room, group_of, tasks_of

# --- moves -----------------------------------------------------------------------------------------------------------


def request_move(tx: Tx, name: str, node: str, rng: random.Random) -> Volume:
    """Start to move the volume, with those that must stay with it. Without `node`, it goes to the other
    volumes of its tasks, or where the scheduler's rules say. A request that is already met, or under way, changes
    nothing. Raises NotFound, BadRequest, FailedPrecondition."""
    volume = find_volume(tx, name)
    target = find_node(tx, node) if node else None
    if volume.move is not None and (target is None or target.id == volume.move.target):
        return volume
    check_idle(volume)
    if target is not None and target.id == volume.node_id:
        return volume
    usage, room = records.usage(tx), Room(tx, parse_rfc3339(tx.now))
    linked = group_of(tx, usage, volume)
    group = [it for it in linked if it.node_id == volume.node_id]
    if reason := why_unmovable(tx, group):
        raise FailedPrecondition(f"cannot move volume {name}: {reason}")
    tasks = tasks_of(tx, usage, [it.name for it in group])
    borrowers.check_move(tx, volume, group, tasks, node)
    home = room.beside(tasks, linked, volume.node_id)
    target_id = target.id if target is not None else home or room.choose(tasks, without=[volume.node_id])
    if not target_id:
        raise FailedPrecondition(f"cannot move volume {name}: {room.no_target(tasks, volume.node_id)}")
    if reason := room.refusal(tasks, target_id) or _unavailable(tx.get(Node, target_id)):
        raise FailedPrecondition(f"cannot move volume {name} to {hostname(tx, target_id)}: {reason}")
    start_move(tx, group, target_id, rng)
    return find_volume(tx, name)


def _unavailable(node: Node | None) -> str:
    return "" if accepts_tasks(node) else "the node is not ready and active"


def why_unmovable(view: Reader, group: Sequence[Volume]) -> str:
    """Why these volumes of one owner cannot begin a move now; "" if they can."""
    for volume in group:
        if not volume.node_id:
            return volume.hold or f"volume {volume.name} has no owner (its state is {volume.state})"
        if volume.move is not None:
            return f"volume {volume.name} is already moving"
        owner = view.get(Node, volume.node_id)
        if owner is not None and node_is_lost(owner):
            return f"{volume.hostname} is down, and a move needs both hosts; if it is lost, see swarm volume recover"
        if reason := why_closed(volume, owner):
            return reason
        if not holds(found_on(view, volume.node_id, volume.name), volume, MarkerState.OPEN, MarkerState.SEALED):
            return f"{volume.hostname} no longer has the data of volume {volume.name}"
    return ""


def start_move(tx: Tx, group: Sequence[Volume], target: str, rng: random.Random, *, drain: bool = False) -> None:
    move = VolumeMove(new_id(rng), group[0].node_id, target, MovePhase.PREPARE, tx.now, tx.now, drain, tx.index + 1)
    for volume in group:
        tx.update(replace(volume, move=move, stranded=""))


def moving_with(view: Reader, move: VolumeMove) -> list[Volume]:
    """The volumes of one move."""
    return [it for it in view.find(Volume, node_id=move.source) if it.move is not None and it.move.id == move.id]


def abort_move(tx: Tx, move: VolumeMove, reason: str) -> None:
    """End a move before its commit. The source stays the owner, and opens the volumes again."""
    for volume in moving_with(tx, move):
        ended = replace(volume.move or move, ended_at=tx.now, error=reason)
        tx.update(replace(volume, move=None, last_move=ended, reopen=move.id if volume.is_sealing else volume.reopen))


def cancel_move(tx: Tx, name: str) -> Volume:
    """Abort the volume's move. Raises NotFound, FailedPrecondition."""
    volume = find_volume(tx, name)
    if volume.move is None:
        raise FailedPrecondition(f"volume {name} is not moving")
    abort_move(tx, volume.move, "a user cancelled the move")
    return find_volume(tx, name)


# --- choosing the data -----------------------------------------------------------------------------------------------


def adopt(tx: Tx, name: str, request: AdoptRequest, rng: random.Random) -> Volume:
    """Make a node's data the volume's current data. Raises NotFound, BadRequest, FailedPrecondition."""
    if not request.node or (request.copy and request.empty):
        raise BadRequest("name the node that has the data, and do not combine --copy with --empty")
    node, volume = find_node(tx, request.node), by_name(tx, name)
    host = hostname(tx, node.id)
    if node_is_lost(node):
        raise FailedPrecondition(f"{host} is down; it must be up to take volume {name}")
    if request.generation not in (None, volume.generation if volume is not None else 0):
        raise FailedPrecondition(f"volume {name} has changed since you confirmed the command")
    origin = DataOrigin.EMPTY if request.empty else DataOrigin.COPY if request.copy else DataOrigin.ADOPT
    _check_source(tx, name, node, origin, request.copy)
    if volume is not None and origin is DataOrigin.ADOPT and _has_it(tx, volume, node):
        return volume
    if not request.force and (loss := _loss(tx, volume, node, origin)):
        raise FailedPrecondition(f"{loss}; to continue, repeat the command with --force")
    return records.replace_data(tx, name, node.id, origin, request.copy, rng=rng)


def _check_source(view: Reader, name: str, node: Node, origin: DataOrigin, copy_id: str) -> None:
    host, found = hostname(view, node.id), found_on(view, node.id, name)
    copies = [it.id for it in records.report_of(view, node.id).set_aside if it.name == name]
    if found is not None and found.external:
        raise FailedPrecondition(f"volume {name} on {host} has a driver or options, so it cannot be managed")
    if origin is DataOrigin.COPY and copy_id not in copies:
        raise NotFound(f"{host} has no copy {copy_id} of volume {name}", remedy=f"see: swarm volume inspect {name}")
    if origin is DataOrigin.ADOPT and (found is None or not (found.exists or found.replaced)):
        hint = f"; it has a set-aside copy, which you can choose with --copy {copies[-1]}" if copies else ""
        raise NotFound(f"{host} has no volume {name}{hint}")


def _has_it(view: Reader, volume: Volume, node: Node) -> bool:
    """Whether the node's engine volume already is the volume's data, or is about to be."""
    if volume.node_id != node.id:
        return False
    is_held = holds(found_on(view, node.id, volume.name), volume, MarkerState.OPEN) and not volume.hold
    return is_held or volume.origin is DataOrigin.ADOPT


def _loss(view: Reader, volume: Volume | None, node: Node, origin: DataOrigin) -> str:
    """What the user must consent to; "" if the choice gives up nothing that the record knows of."""
    if origin is DataOrigin.EMPTY:
        return "the tasks would start without data"
    if volume is None or not volume.node_id:
        return ""
    marker = marker_of(found_on(view, node.id, volume.name), volume) if origin is DataOrigin.ADOPT else None
    is_lost = node_is_lost(view.get(Node, volume.node_id))
    if marker is not None and marker.generation >= volume.generation + (0 if is_lost else 1):
        found = found_on(view, node.id, volume.name)
        if found is not None and found.exists and marker.state is not MarkerState.RETIRED:
            return ""
    return (
        f"the current data of volume {volume.name} belongs on {volume.hostname}, "
        f"and the data that you chose on {hostname(view, node.id)} may be older"
    )


# --- removal ---------------------------------------------------------------------------------------------------------


def remove(tx: Tx, name: str, *, keep_data: bool) -> None:
    """Delete the volume with the old copies of its moves, or with `keep_data` only end its management. The record goes
    when the hosts have done so. Raises NotFound, FailedPrecondition."""
    volume = find_volume(tx, name)
    state = VolumeState.RELEASING if keep_data else VolumeState.REMOVING
    if volume.state is state:
        return
    if volume.state is not VolumeState.REMOVING:  # a release ends a deletion that waits for a lost host
        check_idle(volume)
    _check_unused(tx, name, keep_data=keep_data)
    owner = tx.get(Node, volume.node_id)
    if keep_data and volume.state is VolumeState.ARRIVING and not node_is_lost(owner):
        raise FailedPrecondition(f"{volume.hostname} has not yet installed the data of volume {name}; try again")
    if not keep_data and owner is not None and node_is_lost(owner):
        remedy = f"to drop only the record, run: swarm volume release {name}"
        raise FailedPrecondition(f"cannot delete volume {name}, because {volume.hostname} is down", remedy=remedy)
    tx.update(replace(volume, state=state, origin=DataOrigin.NONE, survey="", hold="", stranded=""))


def _check_unused(view: Reader, name: str, *, keep_data: bool) -> None:
    users = records.services_of(view, name)
    if keep_data:  # the default would adopt the volume again
        users = [user for user in users if is_managed(user.spec.labels) or takes_default(view, user.spec)]
    if users:
        advice = "set the label swarm.volumes=local first" if keep_data else "remove the service or its mount first"
        raise FailedPrecondition(f"volume {name} is used by {', '.join(it.spec.name for it in users)}; {advice}")
