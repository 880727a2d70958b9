"""The scheduler. Its core has no store or clock: it takes task and node changes and returns assigned tasks.

An assignment is charged to its node at once, so the next plan includes it even before it is stored. `settle` reverts
the decisions that the store refused.

Tasks of one service and spec version are placed as a group. A group with no suitable node is *blocked*, and its tasks
show the reason. It is retried when a node changes, or when a task ends or is being stopped.

Preassigned tasks (global services, attachments) already have a node. They go first and are only checked against it.
"""

from __future__ import annotations

import itertools
from collections import OrderedDict
from collections.abc import Callable, Iterable

from msgspec.structs import replace

from swarm_agent.manager.predicates import accepts_tasks, is_live, occupies_node
from swarm_agent.manager.reconcile.core_loop import CoreLoop
from swarm_agent.model.objects import ZERO_TIME, Node, Task, TaskStatus
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import parse_rfc3339, rfc3339
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Change

from . import generic_resources
from .filters import Demand, explain
from .node_set import FailureKey, NodeInfo, NodeSet, failure_key
from .placement import Search

ASSIGNED = "scheduler assigned task to node"
CONFIRMED = "scheduler confirmed task can run on preassigned node"

SEARCH = 50
"""Checking this many nodes takes as long as placing one task."""

_FAILED = (TaskState.FAILED, TaskState.REJECTED)

GroupKey = tuple[FailureKey, str]
"""Service and spec version; the task's id for one that has no spec version and is placed alone."""


class SchedulerCore:
    """The scheduler's state and decisions. Times are nanoseconds since the epoch."""

    wake_at: int | None = None
    """Always None: the scheduler needs no timer."""

    def __init__(self) -> None:
        self.nodes = NodeSet()
        self._tasks: dict[str, Task] = {}
        # OrderedDict, because items are taken from the front. A plain dict would scan past all deleted entries.
        self._queued: OrderedDict[GroupKey, dict[str, Task]] = OrderedDict()
        self._blocked: dict[GroupKey, dict[str, Task]] = {}
        self._preassigned: OrderedDict[str, Task] = OrderedDict()
        self._unfit: dict[str, Task] = {}
        """Preassigned tasks that their node cannot take."""
        self._ended: dict[str, Task] = {}
        """Tasks that were stopped before they had a node."""
        self._retry_due = False

    # --- input -------------------------------------------------------------------------------------------------------

    def apply(self, changes: Iterable[Change], now: int) -> None:
        for change in changes:
            kind, old, new = change
            if kind is Task:
                self._change_task(change, now)
            elif kind is Node and (old is None or new is None or _differ(old, new)):
                self.nodes.set_node(change.id, new)
                self._retry_due = True

    def _change_task(self, change: Change, now: int) -> None:
        task: Task | None = change.new
        if task is None:
            self._forget(change.id)
            return
        if task.status.state in _FAILED:
            if task.id in self._tasks:
                self.nodes.failed(task, now)
            elif change.old is None:  # a new leader reads the history
                self.nodes.failed(task, parse_rfc3339(task.status.timestamp or ZERO_TIME))
        self._put(task)

    def _put(self, task: Task) -> None:
        """Record the task's new version, whatever its previous state."""
        state = task.status.state
        if occupies_node(task):
            before = self._tasks.get(task.id)
            if before is None or not occupies_node(before):
                self._unqueue(task)
            else:
                if before.node_id != task.node_id:
                    self.nodes.release(before)
                if not is_live(task) and is_live(before):
                    self._retry_due = True  # one replica less on its node
            self._tasks[task.id] = task
            if task.node_id:
                self.nodes.charge(task)
        elif state in (TaskState.NEW, TaskState.PENDING) and task.desired_state is TaskState.SHUTDOWN:
            self._forget(task.id)
            self._ended[task.id] = task
        elif state is TaskState.PENDING and is_live(task):
            self._enqueue(task)
        else:
            self._forget(task.id)

    def _enqueue(self, task: Task) -> None:
        before = self._tasks.get(task.id)
        if before is not None and occupies_node(before):
            self._forget(task.id)  # it was charged for a decision that the store refused
        self._tasks[task.id] = task
        key = _group(task)
        if task.node_id:
            waiting = self._unfit if task.id in self._unfit else self._preassigned
        elif task.id in self._blocked.get(key, ()):
            waiting = self._blocked[key]
        else:
            waiting = self._queued.setdefault(key, {})
        waiting[task.id] = task

    def _forget(self, task_id: str) -> None:
        self._ended.pop(task_id, None)
        task = self._tasks.pop(task_id, None)
        if task is None:
            return
        self._unqueue(task)
        if occupies_node(task):
            self.nodes.release(task)
            self._retry_due = True

    def _unqueue(self, task: Task) -> None:
        self._preassigned.pop(task.id, None)
        self._unfit.pop(task.id, None)
        key = _group(task)
        for groups in (self._queued, self._blocked):
            group = groups.get(key)
            if group is not None and group.pop(task.id, None) is not None and not group:
                del groups[key]

    # --- output ------------------------------------------------------------------------------------------------------

    def plan(self, limit: int, now: int) -> list[Task]:
        """Return new versions of up to about `limit` tasks. Returns fewer, or none, if nothing more can be decided
        now."""
        if self._retry_due:
            self._retry_due = False
            self._retry()
        stamp = rfc3339(now)
        decisions: list[Task] = []
        considered = 0
        for task_id in list(itertools.islice(self._ended, limit)):
            # No node ever received the task, so the scheduler must set its final state.
            status = TaskStatus(timestamp=stamp, state=TaskState.SHUTDOWN, message="shutdown")
            decisions.append(replace(self._ended.pop(task_id), status=status))
            considered += 1
        while self._preassigned and considered < limit:
            _, task = self._preassigned.popitem(last=False)
            self._check(task, stamp, decisions)
            considered += 1
        while self._queued and considered < limit:
            considered += self._place(next(iter(self._queued)), limit - considered, now, stamp, decisions)
        return decisions

    @property
    def busy(self) -> bool:
        return bool(self._retry_due or self._ended or self._preassigned or self._queued)

    def settle(self, refused: Iterable[Task], get: Callable[[type[Task], str], Task | None]) -> None:
        for task in refused:
            self._forget(task.id)
            stored = get(Task, task.id)
            if stored is not None:
                self._put(stored)

    def _retry(self) -> None:
        blocked, self._blocked = self._blocked, {}
        for key, group in blocked.items():
            self._queued.setdefault(key, {}).update(group)
        self._preassigned.update(self._unfit)
        self._unfit = {}

    def _check(self, task: Task, stamp: str, decisions: list[Task]) -> None:
        info = self.nodes.nodes.get(task.node_id)
        if info is None or info.node is None:
            self._unfit[task.id] = task  # its node is gone; the task's creator handles that
            return
        demand = Demand(task, self.nodes.verdicts)
        refusal = demand.refuses(info)
        if refusal is None:
            self._assign(task, info, demand, CONFIRMED, stamp, decisions)
        else:
            self._unfit[task.id] = task
            _report(task, explain([refusal]), stamp, decisions)

    def _place(self, key: GroupKey, limit: int, now: int, stamp: str, decisions: list[Task]) -> int:
        """Place up to `limit` tasks of a group. Returns the cost, measured in tasks."""
        group = self._queued[key]
        demand = Demand(next(iter(group.values())), self.nodes.verdicts)
        search = Search(self.nodes, demand, now)
        found = iter(search)
        batch = list(itertools.islice(group.values(), limit))
        reason = ""
        for task in batch:
            del group[task.id]
            info = next(found, None)
            if info is not None:
                self._assign(task, info, demand, ASSIGNED, stamp, decisions)
                continue
            self._blocked.setdefault(key, {})[task.id] = task
            reason = reason or self._why_none(demand)
            _report(task, reason, stamp, decisions)
        if not group:
            del self._queued[key]
        return len(batch) + search.checked // SEARCH

    def _why_none(self, demand: Demand) -> str:
        nodes = (info for info in self.nodes.nodes.values() if info.node is not None)
        reasons = explain(map(demand.refuses, nodes))
        return f"no suitable node ({reasons})" if reasons else "no suitable node"

    def _assign(
        self, task: Task, info: NodeInfo, demand: Demand, message: str, stamp: str, decisions: list[Task]
    ) -> None:
        given = generic_resources.claim(info.free_generic(), demand.generic) if demand.generic else []
        status = TaskStatus(timestamp=stamp, state=TaskState.ASSIGNED, message=message)
        task = replace(task, node_id=info.id, status=status, generic_resources=given)
        self._tasks[task.id] = task
        self.nodes.charge(task)
        decisions.append(task)


def _differ(old: Node, new: Node) -> bool:
    return (old.status, old.spec, old.description) != (new.status, new.spec, new.description)


def _report(task: Task, text: str, stamp: str, decisions: list[Task]) -> None:
    """Set the task's error to the reason why it waits, unless it is already set."""
    if task.status.err != text:
        decisions.append(replace(task, status=replace(task.status, timestamp=stamp, err=text)))


def _group(task: Task) -> GroupKey:
    return failure_key(task), "" if task.spec_version is not None and task.service_id else task.id


class Scheduler(CoreLoop):
    """Assigns pending tasks to nodes while this manager leads."""

    NAME = "scheduler"
    KINDS = (Node, Task)
    CORE = SchedulerCore

    def still_right(self, tx: Tx, obj: Task) -> bool:
        """An assignment is valid only if the node exists and accepts tasks at the time of the write."""
        return obj.status.state is not TaskState.ASSIGNED or accepts_tasks(tx.get(Node, obj.node_id))
