"""Rebalancing: which task of a replicated service should stand elsewhere (moby #24103, swarmkit #310). Pure.

Swarm's scheduler never looks back: a new or returned node stays empty. Here one task after the other leaves the node
that has most and is placed anew by the scheduler's own rules. It moves when the part of a placement preference, or the
node, that it leaves has at least two more of the service's tasks than the one it goes to; or, with the service even,
its node has at least two more tasks in all. Each move makes a sum of squares smaller, so moving ends.

A service is left alone while it is not as declared. When its tasks keep data on their nodes, it moves only if it is
named or says `swarm.rebalance=on`: a volume does not move along.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass

import msgspec

from swarm_agent.manager.predicates import Mode, is_live, is_running, mode_of
from swarm_agent.manager.scheduler.core import SchedulerCore
from swarm_agent.manager.scheduler.filters import Demand
from swarm_agent.manager.scheduler.node_set import NodeInfo, NodeSet
from swarm_agent.manager.scheduler.placement import Part, Search, descriptors, levels, part_of
from swarm_agent.model.extensions import REBALANCE, may_rebalance
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.specs import VolumeOptions
from swarm_agent.store.view import creations

from .tasks import Cause, created_ns, is_waiting, replicas_of
from .update import ACTIVE

MIN_IMBALANCE = 2
"""A difference of one is as even as it gets."""

_SOURCES = 16
"""Parts of a preference from which a move is tried; each try costs a look at the service's nodes."""

MOST_MOVES = 1000
"""Moves that one look ahead gives at most."""


@dataclass(frozen=True, slots=True)
class Move:
    """One task to be replaced; `target` is where the scheduler would put its replacement now."""

    service_id: str
    task_id: str
    slot: int
    source: str
    target: str
    reason: str


def why_not(service: Service, tasks: Iterable[Task], *, named: bool) -> str:
    """Why the service is left alone at present; empty when it may be moved. `named`: somebody asked for just it."""
    if mode_of(service.spec) is not Mode.REPLICATED:
        return "only replicated services are moved"
    if not named:
        if not may_rebalance(service.spec.labels):
            return f"its label {REBALANCE} is off"
        if service.spec.labels.get(REBALANCE) != "on" and _keeps_data(service):
            return "its tasks keep data on their nodes; name it, or label it swarm.rebalance=on"
    status = service.update_status
    if status is not None and status.state in ACTIVE:
        return "it is being updated"
    live = [task for task in tasks if is_live(task)]
    if len(live) != replicas_of(service) or not all(is_running(task) and not is_waiting(task) for task in live):
        return "not all of its tasks run"
    return ""


def _keeps_data(service: Service) -> bool:
    """Its tasks write to something that stays behind on their node."""
    container = service.spec.task_template.container_spec
    return container is not None and any(
        mount.type in ("volume", "bind") and not mount.read_only and _is_local(mount.volume_options)
        for mount in container.mounts
    )


def _is_local(options: VolumeOptions | None) -> bool:
    driver = options.driver_config if options is not None else None
    return driver is None or driver.name in ("", "local")


def find_move(
    nodes: NodeSet, service: Service, tasks: Iterable[Task], *, now: int, moved: Collection[int] = ()
) -> Move | None:
    """The best move of the service, None when it is even. `moved`: slots that have had their turn. The node set is as
    it was when this returns."""
    template = service.spec.task_template
    preferences = template.placement.preferences if template.placement is not None else []
    labels = descriptors(preferences)
    # Only from nodes that take tasks: others are emptied (drain) or left in peace (pause) by others' rules.
    parts = {info.id: part_of(info.node, labels) for info in nodes.nodes.values() if info.node and info.available}
    counts: Counter[Part] = Counter()
    for node_id, part in parts.items():
        for level in levels(part):
            counts[level] += nodes.nodes[node_id].by_service.get(service.id, 0)

    def weight(task: Task) -> tuple[list[int], int, int]:
        info = nodes.nodes[task.node_id]
        return [counts[level] for level in levels(parts[info.id])], info.by_service.get(service.id, 0), info.active

    movable = [task for task in tasks if is_live(task) and task.slot not in moved and task.node_id in parts]
    movable.sort(key=lambda task: (weight(task), task.created_at), reverse=True)
    heaviest: dict[Part, Task] = {}
    for task in movable:
        heaviest.setdefault(parts[task.node_id], task)
    for task in list(heaviest.values())[:_SOURCES]:
        wanted = msgspec.structs.replace(task, spec=template)
        source = nodes.nodes[task.node_id]
        nodes.release(task)
        target = next(iter(Search(nodes, Demand(wanted, nodes.verdicts), now)), None)
        nodes.charge(task)
        if target is None or target is source:
            continue
        reason = _gain(service.id, labels, counts, parts, source, target)
        if reason:
            return Move(service.id, task.id, task.slot, source.id, target.id, reason)
    return None


def _gain(
    service_id: str,
    labels: Sequence[str],
    counts: Counter[Part],
    parts: dict[str, Part],
    source: NodeInfo,
    target: NodeInfo,
) -> str:
    """What the move makes more even, in words; empty when it does not."""
    for label, here, there in zip(labels, levels(parts[source.id]), levels(parts[target.id]), strict=True):
        if here != there:
            more, less = counts[here], counts[there]
            if more - less < MIN_IMBALANCE:
                return ""
            return f"{label}={here[-1]} has {more} tasks of the service, {label}={there[-1]} has {less}"
    more, less = source.by_service.get(service_id, 0), target.by_service.get(service_id, 0)
    if more - less >= MIN_IMBALANCE:
        return f"node {_name(source)} has {more} tasks of the service, node {_name(target)} has {less}"
    if more > less and source.active - target.active >= MIN_IMBALANCE:
        return f"node {_name(source)} has {source.active} tasks in all, node {_name(target)} has {target.active}"
    return ""


def _name(info: NodeInfo) -> str:
    return info.node.description.hostname or info.id if info.node is not None else info.id


def look_ahead(
    nodes: Sequence[Node], tasks: Sequence[Task], services: Sequence[Service], *, named: bool, now: int
) -> tuple[list[Move], dict[str, str]]:
    """All moves until everything is even, as they would follow if nothing else happened, and for each service that is
    left alone the reason. Works on its own picture, so it may run in a thread."""
    core = SchedulerCore()
    core.apply(creations([*nodes, *tasks]), now)
    of_service: dict[str, list[Task]] = {service.id: [] for service in services}
    for task in tasks:
        if task.service_id in of_service:
            of_service[task.service_id].append(task)
    left = {it.id: reason for it in services if (reason := why_not(it, of_service[it.id], named=named))}
    movable = [service for service in services if service.id not in left]
    standing = {it.id: {task.slot: task for task in of_service[it.id] if is_live(task)} for it in movable}
    moves: list[Move] = []
    going = True
    while going and len(moves) < MOST_MOVES:
        going = False  # a pass without a move ends it: what one service does may open the way for another
        for service in movable:
            slots = standing[service.id]
            move = find_move(core.nodes, service, slots.values(), now=now)
            if move is None:
                continue
            going = True
            moves.append(move)
            core.nodes.release(slots[move.slot])
            slots[move.slot] = msgspec.structs.replace(slots[move.slot], node_id=move.target)
            core.nodes.charge(slots[move.slot])
    return moves, left


def moved_since(tasks: Iterable[Task], since: int) -> set[int]:
    """Slots that were moved, or tried to be, after this time (ns)."""
    return {task.slot for task in tasks if task.cause == Cause.REBALANCE and created_ns(task) >= since}
