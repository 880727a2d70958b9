"""What a node has to tell the leader. The node's parts add to it at any time, and the session sends it."""

from __future__ import annotations

import asyncio

from swarm_agent.model.objects import TaskStatus
from swarm_agent.model.session import Assignments, FromNode, TaskStatusUpdate
from swarm_agent.model.states import TaskState

# No manager acts on these states, and each report costs a log entry. So they wait for the next report, up to this time.
PROGRESS, PROGRESS_DELAY = (TaskState.ACCEPTED, TaskState.PREPARING, TaskState.STARTING), 0.5


class NodeNews:
    """The latest state of each task, the latest report of each type, and whether the description changed. `pending`
    is set when sending is due."""

    def __init__(self) -> None:
        self.pending = asyncio.Event()
        self._latest: dict[str, TaskStatus] = {}
        self._unsent: set[str] = set()
        self._new_description = False
        self._reports: dict[type[FromNode], FromNode] = {}
        self._unsent_reports: set[type[FromNode]] = set()

    def report(self, updates: list[TaskStatusUpdate]) -> None:
        """Send observed states to the leader, now or as soon as there is one."""
        if any(update.status.state not in PROGRESS for update in updates):
            self.pending.set()
        elif not self._unsent:
            asyncio.get_running_loop().call_later(PROGRESS_DELAY, self.pending.set)
        for update in updates:
            self._latest[update.task_id] = update.status
            self._unsent.add(update.task_id)

    def publish(self, report: FromNode) -> None:
        """Send a complete report if it differs from the last of its type, and again in each new session."""
        if self._reports.get(type(report)) != report:
            self._reports[type(report)] = report
            self._unsent_reports.add(type(report))
            self.pending.set()

    def description_changed(self) -> None:
        """Send the node's description and data path again."""
        self._new_description = True
        self.pending.set()

    def resend(self) -> None:
        """Send the latest state of every task and the reports again, for a new session."""
        self._unsent_reports = set(self._reports)
        self._unsent = set(self._latest)
        self.pending.set()

    def forget_unassigned(self, message: Assignments) -> None:
        """Drop the states of the tasks that this message takes from the node."""
        assigned = {task.id for task in message.tasks}
        for task_id in self._latest.keys() - assigned if message.complete else message.gone_tasks:
            self._latest.pop(task_id, None)
            self._unsent.discard(task_id)

    def take_description(self) -> bool:
        """Whether the description changed since the last call."""
        changed, self._new_description = self._new_description, False
        return changed

    def take_reports(self, level: int) -> list[FromNode]:
        """The reports that changed since the last call. Those above the cluster's feature level wait for it."""
        due = [it for kind, it in self._reports.items() if kind in self._unsent_reports and it.needs <= level]
        self._unsent_reports -= {type(report) for report in due}
        return due

    def take_statuses(self) -> list[TaskStatusUpdate]:
        """The states that changed since the last call."""
        updates = [TaskStatusUpdate(task_id, self._latest[task_id]) for task_id in sorted(self._unsent)]
        self._unsent.clear()
        return updates
