"""Node and task counts for Prometheus. Store changes update them, so a scrape does not scan all tasks."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable

from swarm_agent.model import times
from swarm_agent.model.objects import Node, Task
from swarm_agent.model.states import TaskState
from swarm_agent.store.store import Store
from swarm_agent.store.view import Change
from swarm_agent.system.histogram import Histogram

_EVENTS = frozenset((TaskState.RUNNING, TaskState.FAILED, TaskState.REJECTED))


class Counts:
    """Counts nodes and tasks by observed state. While `leads()` is true, it also records task start times and failures,
    so that only one manager counts each event."""

    def __init__(self, store: Store, leads: Callable[[], bool]) -> None:
        self.nodes: Counter[str] = Counter()
        self.tasks: dict[str, int] = dict.fromkeys(TaskState, 0)  # twice as fast as a Counter
        self.start_times = Histogram()
        self.failures = 0
        self._leads = leads
        store.subscribe(self._changed)

    def _changed(self, changes: list[Change]) -> None:
        for kind, old, new in changes:
            if kind is not Task and kind is not Node:
                continue
            counter = self.tasks if kind is Task else self.nodes
            before = old.status.state if old is not None else None
            after = new.status.state if new is not None else None
            if before is after:
                continue
            if before is not None:
                counter[before] -= 1
            if after is not None:
                counter[after] += 1
                if after in _EVENTS and self._leads():
                    self._event(new)

    def _event(self, task: Task) -> None:
        if task.status.state is TaskState.RUNNING:
            self.start_times.observe(times.seconds_between(task.created_at, task.updated_at))
        else:
            self.failures += 1
