"""The scheduler. Its core has no store or clock: it takes task and node changes and returns assigned tasks.

An assignment is charged to its node at once, so the next plan includes it even before it is stored.

Tasks of one service and spec version are placed as a group. A group with no suitable node is *blocked*, and its tasks
show the reason. It is retried when a node changes, or when a task ends or is being stopped.

Preassigned tasks (global services, attachments) already have a node. They are only checked against it. Tasks that were
stopped before they had a node get their final state here. Both kinds go first, and are decided one by one.

A task with managed volumes is checked against their owner (pins.py). One with other volumes prefers the node that has
their data (homes.py).
"""

from __future__ import annotations

import itertools
from collections import OrderedDict
from collections.abc import Iterable

from msgspec.structs import replace

from swarm_agent.manager.predicates import accepts_tasks, is_live, is_unfit, was_assigned
from swarm_agent.manager.reconcile.core_loop import CoreLoop
from swarm_agent.model.host.checks import refusals
from swarm_agent.model.objects import Node, Task, TaskStatus
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import rfc3339
from swarm_agent.model.volume.volume_labels import local_mounts
from swarm_agent.model.volume.volumes import HostVolumes, Volume
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Change
from swarm_client.rules.reasons import FOR_NODE

from . import generic_resources
from .filters import Demand, Filter, explain, objections
from .homes import Homes
from .node_set import FailureKey, NodeInfo, NodeSet, failure_key
from .pins import CoreLedger, Pin, StoreLedger, pin_of
from .placement import Search

ASSIGNED = "scheduler assigned task to node"
CONFIRMED = "scheduler confirmed task can run on preassigned node"

REBALANCE = "rebalance"
"""The cause of a task that is to leave its predecessor's node (orchestrator/tasks.py)."""

SEARCH = 50
"""Checking this many nodes takes as long as placing one task."""

GroupKey = tuple[FailureKey, str]
"""Service and spec version; the task's id for one that has no spec version and is placed alone."""

_SINGLES: GroupKey = ("", 0), ""
"""The group of the tasks that need no search: preassigned and stopped ones."""


class SchedulerCore:
    """The scheduler's state and decisions. Times are nanoseconds since the epoch."""

    wake_at: int | None = None
    """Always None: the scheduler needs no timer."""

    def __init__(self) -> None:
        self.nodes = NodeSet()
        self._ledger = CoreLedger(self.nodes)
        self._homes = Homes(self.nodes)
        # OrderedDict, because items are taken from the front. A plain dict would scan past all deleted entries.
        self._queued: OrderedDict[GroupKey, dict[str, Task]] = OrderedDict()
        self._blocked: dict[GroupKey, dict[str, Task]] = {}
        self._retry_due = False

    def apply(self, changes: Iterable[Change], now: int) -> None:
        for change in changes:
            if change.kind in (Node, Task):
                self._retry_due |= self.nodes.apply(change, now)
            self._retry_due |= self._ledger.apply(change)
            self._homes.apply(change)
            if change.kind is Task:
                self._requeue(change.old, change.new)

    def _requeue(self, old: Task | None, new: Task | None) -> None:
        """Replace a task's version in the queues. A blocked task stays blocked if it shows the reason."""
        blocked = None
        if old is not None and _is_due(old):
            _pop(self._queued, _group(old), old.id)
            blocked = _pop(self._blocked, _group(old), old.id)
        if new is not None and _is_due(new):
            stays = blocked is not None and blocked.status == new.status and is_live(new)
            groups = self._blocked if stays else self._queued
            groups.setdefault(_group(new), {})[new.id] = new

    @property
    def busy(self) -> bool:
        return self._retry_due or bool(self._queued)

    def plan(self, limit: int, now: int) -> list[Task]:
        """Return new versions of up to about `limit` tasks. Returns fewer, or none, if nothing more can be decided
        now."""
        if self._retry_due:
            self._retry_due = False
            for key, group in self._blocked.items():
                self._queued.setdefault(key, {}).update(group)
            self._blocked.clear()
        stamp = rfc3339(now)
        decisions: list[Task] = []
        while self._queued and limit > 0:
            key = _SINGLES if _SINGLES in self._queued else next(iter(self._queued))
            tasks = list(itertools.islice(self._queued[key].values(), limit))
            for task in tasks:
                _pop(self._queued, key, task.id)
            if key is _SINGLES:
                for task in tasks:
                    decisions += self._decide_single(task, stamp)
            else:
                search = Search(self.nodes, Demand(tasks[0], self.nodes.verdicts), now, standby=tasks[0].standby)
                decided, free = self._follow_data(tasks, search.demand, now)
                decisions += decided + self._place(free, search, stamp)
                limit -= search.checked // SEARCH
            limit -= len(tasks)
        return decisions

    def _decide_single(self, task: Task, stamp: str) -> list[Task]:
        if not is_live(task):
            # No node ever received the task, so the scheduler must set its final state.
            return [replace(task, status=TaskStatus(timestamp=stamp, state=TaskState.SHUTDOWN, message="shutdown"))]
        info = self.nodes.nodes.get(task.node_id)
        if info is None:
            return self._block([task], task.status.err, stamp)  # its node is gone; the task's creator handles that
        demand = Demand(task, self.nodes.verdicts)
        if (pin := pin_of(self._ledger, task)) is not None:
            return self._decide_pinned(task, pin, demand, stamp)
        refusal = demand.refuses(info)
        if refusal is not None:
            return self._block([task], explain([refusal]), stamp)
        return [self._assign(task, info, demand, CONFIRMED, stamp)]

    def _follow_data(self, tasks: list[Task], demand: Demand, now: int) -> tuple[list[Task], list[Task]]:
        """Decide the tasks of one group whose data tells their node. Returns the decisions and the other tasks."""
        if not local_mounts(tasks[0].spec) and not any(task.kept_on for task in tasks):
            return [], tasks
        decisions, free, stamp = [], [], rfc3339(now)
        for task in tasks:
            homes = [] if task.cause == REBALANCE else list(self._homes.of(task))
            fitting = (info for info in homes if demand.refuses(info) is None and not info.penalty(demand.key, now))
            keeper = self.nodes.nodes.get(task.kept_on)  # a program that crashes often still needs its files
            if (pin := pin_of(self._ledger, task)) is not None:
                decisions += self._decide_pinned(task, pin, demand, stamp)
            elif keeper is not None and demand.refuses(keeper) is None:
                decisions.append(self._assign(task, keeper, demand, ASSIGNED, stamp))
            elif (home := next(fitting, None)) is not None:
                decisions.append(self._assign(task, home, demand, ASSIGNED, stamp))
            elif reason := _why_home_refuses(homes, demand) or _why_keeper_is_awaited(task, keeper, demand):
                decisions += self._block([task], reason, stamp)
            else:
                free.append(task)
        return decisions, free

    def _decide_pinned(self, task: Task, pin: Pin, demand: Demand, stamp: str) -> list[Task]:
        if pin.wait:
            return self._block([task], pin.wait, stamp)
        info = self.nodes.nodes[pin.node_id]
        if reasons := objections(demand, info):
            return self._block([task], f"{pin.where}, but {reasons[0]}", stamp)
        return [self._assign(replace(task, claims=pin.claims), info, demand, ASSIGNED, stamp)]

    def _place(self, tasks: list[Task], search: Search, stamp: str) -> list[Task]:
        """Assign tasks of one group while nodes fit, and block the others."""
        demand = search.demand
        placed = [self._assign(task, info, demand, ASSIGNED, stamp) for task, info in zip(tasks, search, strict=False)]
        if len(placed) == len(tasks):
            return placed
        reasons = explain(map(demand.refuses, self.nodes.nodes.values()))
        text = f"no suitable node ({reasons})" if reasons else "no suitable node"
        return placed + self._block(tasks[len(placed) :], text, stamp, FOR_NODE)

    def _assign(self, task: Task, info: NodeInfo, demand: Demand, message: str, stamp: str) -> Task:
        given = generic_resources.claim(info.free_generic(), demand.generic) if demand.generic else []
        status = TaskStatus(timestamp=stamp, state=TaskState.ASSIGNED, message=message)
        task = replace(task, node_id=info.id, status=status, generic_resources=given)
        self.nodes.charge(task)
        self._ledger.note(task)
        return task

    def _block(self, tasks: list[Task], reason: str, stamp: str, wait: str = "") -> list[Task]:
        """Block tasks of one group. Returns new versions of those that do not show the reason as their error yet."""
        group = self._blocked.setdefault(_group(tasks[0]), {})
        outdated = (task for task in tasks if task.status.err != reason)
        reports = [replace(it, status=replace(it.status, timestamp=stamp, err=reason, wait=wait)) for it in outdated]
        group.update((task.id, task) for task in (*tasks, *reports))
        return reports


def _why_home_refuses(homes: Iterable[NodeInfo], demand: Demand) -> str:
    """Why a task must wait for its home: only a failed check keeps it away. Elsewhere it would start on empty data."""
    for info in (info for info in homes if is_unfit(info.node)):
        if demand.refuses(NodeInfo(replace(info.node, faults=[]))) is None:
            return f"its data is on {info.node.description.hostname}, but {refusals(info.node)[0]}"
    return ""


def _why_keeper_is_awaited(task: Task, keeper: NodeInfo | None, demand: Demand) -> str:
    """Why a task waits for the node whose container has its data. A drain has asked about that data."""
    if keeper is None or not task.kept_data or keeper.node.spec.availability == "drain":
        return ""
    if demand.refuses(keeper) not in (Filter.READY, Filter.RESOURCES):
        return ""
    place = f"its container on {keeper.node.display_name} has {task.kept_data[0]}"
    return f"{place}, but that host cannot run it now; `swarm restart --fresh` starts it without that data"


def _is_due(task: Task) -> bool:
    """Whether the task waits for the scheduler: it is pending, or it was stopped before its assignment."""
    if task.desired_state is TaskState.SHUTDOWN:
        return not was_assigned(task)
    return task.status.state is TaskState.PENDING and is_live(task)


def _group(task: Task) -> GroupKey:
    if task.node_id or task.desired_state is TaskState.SHUTDOWN:
        return _SINGLES
    return failure_key(task), "" if task.spec_version is not None and task.service_id else task.id


def _pop(groups: dict[GroupKey, dict[str, Task]], key: GroupKey, task_id: str) -> Task | None:
    """Take a task out of its group, if it is there. An empty group is removed."""
    if key not in groups:
        return None
    task = groups[key].pop(task_id, None)
    if not groups[key]:
        del groups[key]
    return task


class Scheduler(CoreLoop):
    """Assigns pending tasks to nodes while this manager leads."""

    NAME = "scheduler"
    KINDS = (Node, Volume, HostVolumes, Task)
    CORE = SchedulerCore

    def still_right(self, tx: Tx, obj: Task) -> bool:
        """An assignment is valid only if the node accepts tasks, and the volumes allow it, at the time of the write."""
        if obj.status.state is not TaskState.ASSIGNED:
            return True
        pin = pin_of(StoreLedger(tx), obj) or Pin()
        return accepts_tasks(tx.get(Node, obj.node_id)) and not pin.wait and pin.claims == obj.claims
