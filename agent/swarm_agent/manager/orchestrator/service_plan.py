"""A service's tasks as a planner changes them: the pure middle of every orchestrator.

A plan is made from a consistent view and handed through steps: scale, heal, update, reap. Each step sees what those
before it did. Then the plan is written in one transaction.

Since a log entry is bounded, a plan has *room* for a number of changes. When it is used up, a step begins nothing new
and sets `more`: the service is planned again at once. The room grows with the service, since each plan reads all of its
tasks.
"""

from __future__ import annotations

import random
from collections.abc import Iterable
from typing import Any

from msgspec.structs import replace

from swarm_agent.manager.predicates import mode_of
from swarm_agent.model.ids import new_id
from swarm_agent.model.objects import Cluster, Node, Service, Task, UpdateStatus
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import rfc3339
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader

from .tasks import Cause, SlotKey, age_order, is_dirty, new_task, slot_of

BATCH_SIZE = 200
"""Changes of one plan: SwarmKit's bound of a batch."""

MOST_ROOM = 1000
"""Changes of one plan of a very large service: with tasks of the usual size about two thirds of a log entry."""

MAX_BATCHES = 10
"""A plan may change this part of a large service: one tenth."""


class TaskPlan:
    """The tasks of one service, which may have been removed. `now` is in ns; `room`: at most so many changes."""

    def __init__(self, reader: Reader, service_id: str, *, now: int, room: int = MOST_ROOM) -> None:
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
        """No room for another step; asking also notes that more is to be done."""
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
        """Raise a task's desired state; lowering it is ignored, for desired states only rise."""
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
        """This time (ns) has come; if not, the service is planned again then."""
        if self.now < when:
            self.wake_at(when)
        return self.now >= when

    def write(self, tx: Tx) -> None:
        """Put the plan into the transaction whose view it was made from."""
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
        self, reader: Reader, service: Service, *, now: int, rng: random.Random, room: int = MOST_ROOM
    ) -> None:
        super().__init__(reader, service.id, now=now, room=room)
        self.service = service
        self.mode = mode_of(service.spec)
        self.cluster = next(iter(reader.all(Cluster)), None)
        self._rng = rng
        self._stored_service = service
        self._slots: dict[SlotKey, list[Task]] | None = None

    def slots(self) -> dict[SlotKey, list[Task]]:
        """The tasks of each slot, oldest first, without those that are to be removed. Not to be changed by the
        caller."""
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
        """These tasks of one slot as they are in the plan by now, and those made for the slot since."""
        found = [self.tasks[task.id] for task in tasks if task.id in self.tasks]
        if found:
            slot = slot_of(found[0], self.mode)
            known = {task.id for task in found}
            made = [self.tasks[id_] for id_ in self._touched if id_ not in self._stored_tasks and id_ not in known]
            found += [task for task in made if slot_of(task, self.mode) == slot]
        return found

    def is_outdated(self, task: Task) -> bool:
        """The task has to be replaced for the service to be as declared."""
        return task.spec_version != self.service.spec_version and is_dirty(self.service, task, self.node_of(task))

    @property
    def new_status(self) -> UpdateStatus | None:
        """The state that this plan brings the service's update to, or None when it does not change it."""
        status = self.service.update_status
        return status if status is not self._stored_service.update_status else None

    def create(self, cause: Cause, **fields: Any) -> Task:
        """Add a task of the service as it is declared now, with some fields of its own."""
        task = new_task(self.service, new_id(self._rng), self.now_text, self.cluster)
        task = replace(task, cause=cause.value, **fields)
        self._touch(task.id)
        self.tasks[task.id] = task
        return task

    def change_service(self, **fields: Any) -> Service:
        self.service = replace(self.service, **fields)
        return self.service

    def write(self, tx: Tx) -> None:
        """Put the plan into the transaction whose view it was made from."""
        super().write(tx)
        if self.service is not self._stored_service:
            tx.update(self.service)

    def _touch(self, task_id: str) -> None:
        super()._touch(task_id)
        self._slots = None
