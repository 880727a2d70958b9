"""Rebalancing: chooses which task of a replicated service to move (moby #24103, swarmkit #310). Pure.

Swarm never moves running tasks, so a new or returning node stays empty. Here the scheduler's own rules place tasks from
the busiest node again, one at a time. A task moves if its preference group or node has at least two more of the
service's tasks than the target. If the service is balanced, it moves if its node has at least two more tasks in total.
Each move reduces a sum of squares, so the process terminates.

A service is skipped until it has converged. Volumes do not move with a task, so a service that keeps data on its nodes
moves only if the user names it or labels it `swarm.rebalance=on`. One with managed volumes never does.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

import msgspec

from swarm_agent.manager.predicates import ACTIVE, Mode, is_live, is_running, mode_of, update_state
from swarm_agent.manager.scheduler.filters import Demand, volume_plugin
from swarm_agent.manager.scheduler.node_set import NodeInfo, NodeSet
from swarm_agent.manager.scheduler.placement import Search, descriptors
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.service.extensions import REBALANCE, may_rebalance
from swarm_agent.model.volume.volume_labels import is_managed

from .tasks import Cause, created_ns, is_waiting, replicas_of

MIN_IMBALANCE = 2
"""The smallest difference in task count that a move can reduce."""

_SOURCES = 16
"""Maximum number of preference groups to try a move from. Each try costs one node search."""

MAX_MOVES = 1000
"""`simulate_moves` stops after this many moves."""

Part = tuple[str, ...]
"""A node's values for the first labels of the placement preferences."""


@dataclass(frozen=True, slots=True)
class Move:
    """One task to replace; `target` is where the scheduler would put its replacement now."""

    service_id: str
    task_id: str
    slot: int
    source: str
    target: str
    reason: str


def why_not(service: Service, tasks: Iterable[Task], *, explicit: bool) -> str:
    """Why the service cannot be rebalanced now; empty if it can. `explicit`: the user named this service."""
    if mode_of(service.spec) is not Mode.REPLICATED:
        return "only replicated services can be rebalanced"
    live = [task for task in tasks if is_live(task)]
    if (is_managed(service.spec.labels) and _keeps_data(service)) or any(task.claims for task in live):
        return "its tasks run where their managed volumes are; move those with swarm volume move"
    if not explicit:
        if not may_rebalance(service.spec.labels):
            return f"its label {REBALANCE} is off"
        has_data = _keeps_data(service) or any(task.status.own_data for task in live)
        if service.spec.labels.get(REBALANCE) != "on" and has_data:
            return "its tasks keep data on their nodes; to move them, name the service or label it swarm.rebalance=on"
    if update_state(service) in ACTIVE:
        return "it is being updated"
    if len(live) != replicas_of(service) or not all(is_running(task) and not is_waiting(task) for task in live):
        return "not all of its tasks are running"
    return ""


def _keeps_data(service: Service) -> bool:
    """Whether the service has a writable bind mount or local volume."""
    mounts = service.spec.task_template.container.mounts
    writable = (mount for mount in mounts if mount.type in ("volume", "bind") and not mount.read_only)
    return any(not volume_plugin(mount) for mount in writable)


def find_move(nodes: NodeSet, service: Service, tasks: Iterable[Task], *, now: int) -> Move | None:
    """The best move of one of these tasks, or None if no move helps. Restores the load in `nodes` before it returns."""
    template = service.spec.task_template
    preferences = template.placement.preferences if template.placement is not None else []
    labels = descriptors(preferences)
    # Move only from nodes that accept tasks. Other rules empty drained nodes and keep tasks on paused ones.
    parts = {info.id: _parts(info, labels) for info in nodes.by_load}
    counts: Counter[Part] = Counter()
    for info in nodes.by_load:
        for part in parts[info.id]:
            counts[part] += info.by_service.get(service.id, 0)

    def weight(task: Task) -> tuple[list[int], int, int]:
        info = nodes.nodes[task.node_id]
        return [counts[part] for part in parts[info.id]], info.by_service.get(service.id, 0), info.active

    movable = [task for task in tasks if is_live(task) and task.node_id in parts]
    movable.sort(key=lambda task: (weight(task), task.created_at), reverse=True)
    heaviest: dict[tuple[Part, ...], Task] = {}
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
        reason = _gain(service.id, labels, counts, source, target)
        if reason:
            return Move(service.id, task.id, task.slot, source.id, target.id, reason)
    return None


def _parts(info: NodeInfo, labels: Sequence[str]) -> tuple[Part, ...]:
    """The node's part on each level of the placement preferences."""
    values = tuple(info.labels.get(label, "") for label in labels)
    return tuple(values[:length] for length in range(1, len(values) + 1))


def _gain(service_id: str, labels: Sequence[str], counts: Counter[Part], source: NodeInfo, target: NodeInfo) -> str:
    """Describe the imbalance that the move reduces; empty if it reduces none."""
    for label, here, there in zip(labels, _parts(source, labels), _parts(target, labels), strict=True):
        if here != there:
            more, less = counts[here], counts[there]
            if more - less < MIN_IMBALANCE:
                return ""
            return f"{label}={here[-1]} has {more} tasks of the service, {label}={there[-1]} has {less}"
    more, less = source.by_service.get(service_id, 0), target.by_service.get(service_id, 0)
    if more - less >= MIN_IMBALANCE:
        return f"node {_name(source)} has {more} tasks of the service, node {_name(target)} has {less}"
    if more > less and source.active - target.active >= MIN_IMBALANCE:
        return f"node {_name(source)} has {source.active} tasks in total, node {_name(target)} has {target.active}"
    return ""


def _name(info: NodeInfo) -> str:
    return info.node.display_name


def simulate_moves(
    nodes: Sequence[Node], tasks: Sequence[Task], services: Sequence[Service], *, explicit: bool, now: int
) -> tuple[list[Move], dict[str, str]]:
    """Simulate rebalancing, assuming that nothing else changes. Returns the moves in order, and the reason for each
    skipped service. Uses its own node set, so it can run in a thread."""
    node_set = NodeSet()
    node_set.load([*nodes, *tasks], now)
    of_service: dict[str, list[Task]] = {service.id: [] for service in services}
    for task in tasks:
        if task.service_id in of_service:
            of_service[task.service_id].append(task)
    skipped = {it.id: reason for it in services if (reason := why_not(it, of_service[it.id], explicit=explicit))}
    movable = [service for service in services if service.id not in skipped]
    live = {it.id: {task.slot: task for task in of_service[it.id] if is_live(task)} for it in movable}
    moves: list[Move] = []
    progress = True
    while progress and len(moves) < MAX_MOVES:
        progress = False  # stop after a pass without a move: one service's move may enable another's
        for service in movable:
            slots = live[service.id]
            move = find_move(node_set, service, slots.values(), now=now)
            if move is None:
                continue
            progress = True
            moves.append(move)
            slots[move.slot] = msgspec.structs.replace(slots[move.slot], node_id=move.target)
            node_set.charge(slots[move.slot])
    return moves, skipped


def not_moved_since(tasks: Sequence[Task], since: int) -> list[Task]:
    """The tasks of the slots without a completed or attempted move since this time (ns)."""
    moved = {task.slot for task in tasks if task.cause == Cause.REBALANCE and created_ns(task) >= since}
    return [task for task in tasks if task.slot not in moved]
