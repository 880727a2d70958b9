"""A plan: a working copy of a service's tasks that every orchestrator edits without I/O.

A plan starts from a consistent view and passes through the steps scale, heal, update and reap. Each step sees the
changes of the previous steps. The plan is then written in one transaction.

A log entry has a size limit, so a plan has *room* for a limited number of changes. When the plan is full, steps stop
and `more` is set, so the service is planned again at once. Larger services get more room, because each plan reads all
of their tasks.
"""

from __future__ import annotations

import random
from collections.abc import Iterable
from typing import Any

from msgspec.structs import replace

from swarm_agent.manager.predicates import mode_of
from swarm_agent.model.ids import new_id
from swarm_agent.model.objects import Node, Service, Task, UpdateStatus
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import rfc3339
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader

from .tasks import Cause, SlotKey, age_order, is_dirty, new_task, slot_of

BATCH_SIZE = 200
"""Default number of changes per plan: SwarmKit's batch limit."""

MAX_PLAN_CHANGES = 1000
"""Maximum changes per plan for a very large service. With typical tasks, this is about two thirds of a log entry."""

MAX_BATCHES = 10
"""A plan may change up to 1/MAX_BATCHES of a large service's tasks."""


class TaskPlan:
    """The tasks of one service, which may have been removed. `now` is in ns; `room` limits the number of changes."""

    def __init__(self, reader: Reader, service_id: str, *, now: int, room: int = MAX_PLAN_CHANGES) -> None:
        self.reader = reader
        self.now = now
        self.now_text = rfc3339(now)
        self.more = False
        self.wake: int | None = None
        self.tasks: dict[str, Task] = {task.id: task for task in reader.find(Task, service_id=service_id)}
        self.room = min(room, max(BATCH_SIZE, len(self.tasks) // MAX_BATCHES))
        self._stored_tasks = dict(self.tasks)
        self._touched: dict[str, None] = {}

    def node_of(self, task: Task) -> Node | None:
        """The task's node; None when the task has none, or the node is gone."""
        return self.reader.get(Node, task.node_id)

    @property
    def full(self) -> bool:
        """Whether the plan has no room left. If so, reading this property also sets `more`."""
        if len(self._touched) < self.room:
            return False
        self.more = True
        return True

    def change(self, task: Task, **fields: Any) -> Task:
        changed = replace(self.tasks[task.id], **fields)
        self._touch(task.id)
        self.tasks[task.id] = changed
        return changed

    def desire(self, task: Task, state: TaskState) -> Task:
        """Advance a task's desired state. An earlier state is ignored, because desired states only advance."""
        task = self.tasks[task.id]
        return self.change(task, desired_state=state) if state.rank > task.desired_state.rank else task

    def delete(self, task: Task) -> None:
        self._touch(task.id)
        del self.tasks[task.id]

    def wake_at(self, when: int) -> None:
        """Plan again at this time (ns) even if nothing else happens."""
        if self.wake is None or when < self.wake:
            self.wake = when

    def is_due(self, when: int) -> bool:
        """Whether this time (ns) has come. If not, schedule another plan for that time."""
        if self.now < when:
            self.wake_at(when)
        return self.now >= when

    def write(self, tx: Tx) -> None:
        """Write the plan to the transaction that it was read from."""
        for id_ in self._touched:
            task, is_stored = self.tasks.get(id_), id_ in self._stored_tasks
            if task is not None:
                (tx.update if is_stored else tx.create)(task)
            elif is_stored:
                tx.delete(Task, id_)

    def _touch(self, task_id: str) -> None:
        self._touched[task_id] = None


class ServicePlan(TaskPlan):
    """A service with its tasks."""

    def __init__(
        self, reader: Reader, service: Service, *, now: int, rng: random.Random, room: int = MAX_PLAN_CHANGES
    ) -> None:
        super().__init__(reader, service.id, now=now, room=room)
        self.service = service
        self.mode = mode_of(service.spec)
        self.cluster = reader.cluster()
        self._rng = rng
        self._stored_service = service
        self._slots: dict[SlotKey, list[Task]] | None = None

    def slots(self) -> dict[SlotKey, list[Task]]:
        """The tasks of each slot, oldest first, except those with desired state REMOVE. The caller must not modify the
        result."""
        if self._slots is None:
            self._slots = {}
            for task in self.tasks.values():
                if task.desired_state is not TaskState.REMOVE:
                    self._slots.setdefault(slot_of(task, self.mode), []).append(task)
            for tasks in self._slots.values():
                if len(tasks) > 1:
                    tasks.sort(key=age_order)
        return self._slots

    def current(self, tasks: Iterable[Task]) -> list[Task]:
        """The plan's current versions of these tasks of one slot, plus the tasks that it created in that slot."""
        found = [self.tasks[task.id] for task in tasks if task.id in self.tasks]
        if found:
            slot = slot_of(found[0], self.mode)
            known = {task.id for task in found}
            made = [self.tasks[id_] for id_ in self._touched if id_ not in self._stored_tasks and id_ not in known]
            found += [task for task in made if slot_of(task, self.mode) == slot]
        return found

    def is_outdated(self, task: Task) -> bool:
        """Whether the task must be replaced to match the service's spec."""
        return task.spec_version != self.service.spec_version and is_dirty(self.service, task, self.node_of(task))

    @property
    def new_status(self) -> UpdateStatus | None:
        """The update status that this plan sets, or None if the plan does not change it."""
        status = self.service.update_status
        return status if status is not self._stored_service.update_status else None

    def create(self, cause: Cause, **fields: Any) -> Task:
        """Add a task from the service's current spec. `fields` override the task's defaults."""
        task = new_task(self.service, new_id(self._rng), self.now_text, self.cluster)
        task = replace(task, cause=cause.value, **fields)
        self._touch(task.id)
        self.tasks[task.id] = task
        return task

    def change_service(self, **fields: Any) -> Service:
        self.service = replace(self.service, **fields)
        return self.service

    def write(self, tx: Tx) -> None:
        """Write the plan to the transaction that it was read from."""
        super().write(tx)
        if self.service is not self._stored_service:
            tx.update(self.service)

    def _touch(self, task_id: str) -> None:
        super()._touch(task_id)
        self._slots = None
