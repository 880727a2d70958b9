"""A plan: the changes to one service and its tasks that the orchestrators make in one transaction, without I/O.

A plan passes through the steps scale, heal, update and reap. Each step sees the changes of the previous steps.

A log entry has a size limit, so a plan has *room* for a limited number of changes. When the plan is full, steps stop
and `more` is set, so the service is planned again at once. Larger services get more room, because each plan reads all
of their tasks.
"""

from __future__ import annotations

import random
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property
from typing import Any, TypeVar

from msgspec.structs import replace

from swarm_agent.manager.predicates import UpdatePhase, accepts_tasks, is_live, mode_of, occupies_node, update_state
from swarm_agent.model.ids import new_id
from swarm_agent.model.objects import Node, Service, StartRecord, Task, UpdateStatus
from swarm_agent.model.routing.routes import routing
from swarm_agent.model.routing.versions import is_routed
from swarm_agent.model.service.ends import EndCause
from swarm_agent.model.service.extensions import START_WITHIN_COMPOSE, follows_compose
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import SECOND, rfc3339
from swarm_agent.store.tx import Tx

from . import kept_containers
from .attempts import count_attempts
from .defaults import restart_policy
from .dependencies import Gate, IsCurrent, Wait
from .stop_causes import choose_stop_cause
from .tasks import (
    Cause,
    SlotKey,
    age_order,
    by_slot,
    histories,
    is_dirty,
    is_waiting,
    may_run_on,
    new_task,
    slot_of,
    with_version_of,
)

BATCH_SIZE = 200
"""Default number of changes per plan: SwarmKit's batch limit."""

MAX_PLAN_CHANGES = 1000
"""Maximum changes per plan for a very large service. With typical tasks, this is about two thirds of a log entry."""

MAX_BATCHES = 10
"""A plan may change up to 1/MAX_BATCHES of a large service's tasks."""

T = TypeVar("T")


class ServicePlan:
    """A service with its tasks. `now` is in ns; `room` limits the number of changes. `waits`: the plan found a
    dependency unmet."""

    def __init__(
        self,
        tx: Tx,
        service: Service,
        *,
        now: int,
        rng: random.Random,
        room: int = MAX_PLAN_CHANGES,
        is_current: IsCurrent = lambda _: True,
    ) -> None:
        self.tx = tx
        self.service = service
        self.mode = mode_of(service.spec)
        self.cluster = tx.cluster()
        self.now = now
        self.now_text = rfc3339(now)
        self.more = False
        self.wake: int | None = None
        self.tasks: dict[str, Task] = {task.id: task for task in tx.find(Task, service_id=service.id)}
        self.room = min(room, max(BATCH_SIZE, len(self.tasks) // MAX_BATCHES))
        self.waits = False
        self.created: set[str] = set()  # the ids of the tasks that this plan has added
        self._rng = rng
        self._is_current = is_current
        self.gate = Gate(tx, service, self.tasks.values(), now, is_current)
        self._first_status = service.update_status
        self._touched: set[str] = set()
        self._created: defaultdict[SlotKey, list[Task]] = defaultdict(list)
        self._slots: dict[SlotKey, list[Task]] | None = None

    def node_of(self, task: Task) -> Node | None:
        """The task's node; None when the task has none, or the node is gone."""
        return self.tx.get(Node, task.node_id)

    def eligible_nodes(self) -> list[str]:
        """The ids of the nodes that accept tasks and meet the service's constraints."""
        return [node.id for node in self.tx.all(Node) if accepts_tasks(node) and may_run_on(self.service, node)]

    def slots(self) -> dict[SlotKey, list[Task]]:
        """All tasks, grouped with `by_slot`. The caller must not modify the result."""
        if self._slots is None:
            self._slots = by_slot(self.tasks.values(), self.mode)
        return self._slots

    def current(self, tasks: Sequence[Task]) -> list[Task]:
        """The plan's current versions of these tasks of one slot, plus the tasks that it created in that slot."""
        ids = dict.fromkeys(task.id for task in (*tasks, *self._created[slot_of(tasks[0], self.mode)]))
        return [self.tasks[id_] for id_ in ids if id_ in self.tasks]

    def is_outdated(self, task: Task) -> bool:
        """Whether the task must be replaced to match the service's spec."""
        return task.spec_version != self.service.spec_version and is_dirty(self.service, task, self.node_of(task))

    @property
    def new_status(self) -> UpdateStatus | None:
        """The update status that this plan sets, or None if the plan does not change it."""
        status = self.service.update_status
        return status if status is not self._first_status else None

    def while_room(self, items: Iterable[T]) -> Iterator[T]:
        """Yield items until the plan is full. Sets `more` if some are left over."""
        for item in items:
            if len(self._touched) >= self.room:
                self.more = True
                return
            yield item

    @property
    def _is_routed(self) -> bool:
        return routing(self.service.spec.labels) is not None

    @property
    def must_listen(self) -> bool:
        """The value of `Task.must_listen` for a task with the current spec."""
        return self._is_routed and update_state(self.service) in (UpdatePhase.UPDATING, UpdatePhase.PAUSED)

    @cached_property
    def _usual_start(self) -> StartRecord | None:
        """The value of `Task.usual_start`. Without a record, a start may take all of its time."""
        if not self._is_routed or not follows_compose(self.service.spec.labels):
            return None
        newest_first = sorted(self.tasks.values(), key=age_order, reverse=True)
        records = (task.status.start for task in newest_first if task.status.start is not None)
        return next(records, StartRecord(seconds=START_WITHIN_COMPOSE // SECOND))

    def create(self, cause: Cause, **fields: Any) -> Task:
        """Add a task from the service's current spec. `fields` override the task's defaults."""
        task = new_task(self.service, new_id(self._rng), self.now_text, self.cluster)
        task = replace(task, cause=cause.value, must_listen=self.must_listen, usual_start=self._usual_start, **fields)
        if self.gate.needs:
            task = self._gated(task)
        if self.keeps_containers:
            task = kept_containers.name_container(self.service, task, self.list_whole_slot(task))
        if restart_policy(task.spec).max_attempts:
            task = replace(task, attempts=count_attempts(task, self._history(task)))
        task = self.tasks[task.id] = self.tx.create(task)
        self.created.add(task.id)
        self._created[slot_of(task, self.mode)].append(task)
        self._touch(task.id)
        return task

    @cached_property
    def keeps_containers(self) -> bool:
        return kept_containers.keeps_containers(self.tx, self.service)

    def list_whole_slot(self, task: Task) -> list[Task]:
        """The stored tasks in the slot of this one, also those with desired state REMOVE."""
        key = slot_of(task, self.mode)
        ids = dict.fromkeys(other.id for other in (*self._whole_slots.get(key, ()), *self._created[key]))
        return [self.tasks[id_] for id_ in ids if id_ in self.tasks]

    @cached_property
    def _whole_slots(self) -> dict[SlotKey, list[Task]]:
        """As of the first call. Grouping again after each change would take quadratic time."""
        return histories(self.service, self.tasks.values())

    def has_awaited_container(self, task: Task) -> bool:
        if not self.keeps_containers:
            return False
        is_stopped = kept_containers.is_stopped(self.service, self.tasks.values())
        return kept_containers.is_awaited(self.service, task, self.list_whole_slot(task), is_stopped=is_stopped)

    def successor_of(self, task: Task) -> Task:
        """The task as it would be with the service's current spec."""
        return replace(task, spec=self.service.spec.task_template, service_labels=self.service.spec.labels)

    def _gated(self, task: Task) -> Task:
        """The new task of a service with dependencies. While a job holds back the current spec, an empty slot gets the
        version that ran before."""
        task = replace(task, desired_state=TaskState.READY, cleared=self.gate.is_cleared)
        old = self.gate.old_version
        if old is None or task.cause in (Cause.UPDATE, Cause.REBALANCE):
            return task
        if any(is_live(other) or not self.is_outdated(other) for other in self._history(task)):
            return task
        return replace(with_version_of(task, old), cleared=True, must_listen=False)

    def _history(self, task: Task) -> list[Task]:
        """The other tasks in the slot of a task that is not stored yet, oldest first."""
        return [other for other in self.list_whole_slot(task) if other.desired_state is not TaskState.REMOVE]

    def wait(self, task: Task | None = None) -> Wait | None:
        """The dependency that this task, or else a new one, must wait for. The service is planned again when it may be
        met."""
        wait = self.gate.wait(task)
        if wait is not None:
            self.waits = True
            if wait.until is not None:
                self.wake_at(wait.until)
        return wait

    def create_after(self, task: Task, cause: Cause, **fields: Any) -> Task:
        """Add a task in the slot of this one."""
        return self.create(cause, slot=task.slot, node_id=task.node_id if self.mode.is_per_node else "", **fields)

    def change(self, task: Task, **fields: Any) -> None:
        self.tasks[task.id] = self.tx.update(replace(self.tasks[task.id], **fields))
        self._touch(task.id)

    def mark_recorded(self, task: Task) -> None:
        """Note that a task's end has its record. `updated_at` stays, because other steps read the end's time there."""
        self.tx.redate(replace(self.tasks[task.id], is_recorded=True))
        self.tasks[task.id] = self.tx.get(Task, task.id) or task
        self._touch(task.id)

    def desire(self, task: Task, state: TaskState, cause: EndCause | None = None) -> None:
        """Advance a task's desired state. An earlier state is ignored, because desired states only advance. `cause`:
        why it stops, if neither its node nor its spec shows that."""
        task = self.tasks[task.id]
        if state.rank <= task.desired_state.rank:
            return
        stops, stop_cause = state.rank >= TaskState.SHUTDOWN.rank, task.stop_cause
        if stops and is_live(task) and occupies_node(task) and not is_waiting(task):
            stop_cause = choose_stop_cause(self.service, task, self.node_of(task), cause).value
        self.change(task, desired_state=state, was_routed=stops and is_routed(self.service), stop_cause=stop_cause)

    def remove(self, tasks: Iterable[Task], cause: EndCause | None = None) -> None:
        """Mark tasks for removal while there is room. The reaper deletes them when they have stopped."""
        for task in self.while_room(tasks):
            self.desire(task, TaskState.REMOVE, cause)

    def delete(self, tasks: Iterable[Task]) -> None:
        """Delete tasks from the store while there is room."""
        for task in self.while_room(tasks):
            self.tx.delete(Task, task.id)
            del self.tasks[task.id]
            self._touch(task.id)

    def change_service(self, **fields: Any) -> None:
        self.service = self.tx.update(replace(self.service, **fields))
        self.gate = Gate(self.tx, self.service, self.tasks.values(), self.now, self._is_current)

    def is_due(self, when: int) -> bool:
        """Whether this time (ns) has come. If not, schedule another plan for that time."""
        if self.now < when:
            self.wake_at(when)
        return self.now >= when

    def wake_at(self, when: int) -> None:
        """Plan again at this time (ns) even if nothing else happens."""
        if self.wake is None or when < self.wake:
            self.wake = when

    def _touch(self, task_id: str) -> None:
        self._touched.add(task_id)
        self._slots = None
