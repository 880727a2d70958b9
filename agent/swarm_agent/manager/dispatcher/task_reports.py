"""Writes the task states that nodes report to the store, in batches.

The first report is written after BATCH_DELAY. Reports that arrive during a write form the next batch. So a single
report has little latency, and a thousand reports cost only a few log entries.

The observed state only advances. A node may report only its own tasks, and only states that a node can observe. Details
may change within a state (an error during retries, newly known ports), but an ended task keeps its details.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

from msgspec.structs import replace

from swarm_agent.manager.reconcile.single_loop import BackgroundLoop
from swarm_agent.model.errors import ClusterError
from swarm_agent.model.objects import Task, TaskStatus
from swarm_agent.model.states import TaskState
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx

BATCH_DELAY = 0.002
"""Seconds between the first report and the write. Containers of one service tend to start together."""

RETRY = 0.2
"""Seconds before a failed write is retried."""

_REPORTABLE = {state for state in TaskState if TaskState.ACCEPTED.rank <= state.rank <= TaskState.REJECTED.rank}


def advance(task: Task, node_id: str, status: TaskStatus) -> Task | None:
    """Return the task with the reported status, or None if the report is stale, redundant or not allowed."""
    if task.node_id != node_id or status.state not in _REPORTABLE or task.status.state.rank < TaskState.ASSIGNED.rank:
        return None
    old = task.status
    if status.state.rank < old.state.rank:
        return None
    if status.state is old.state and (old.state.is_terminal or replace(status, timestamp=old.timestamp) == old):
        return None
    return replace(task, status=status)


class Reports(BackgroundLoop):
    """Collects reports and writes them. Failed writes are retried."""

    NAME = "dispatcher-reports"

    def __init__(self, store: Store) -> None:
        super().__init__(retry=0)
        self._store = store
        self._waiting: dict[tuple[str, str], TaskStatus] = {}
        """The newest report by node and task. One node's report cannot displace another's."""

    def add(self, node_id: str, task_id: str, status: TaskStatus) -> None:
        """Queue a node's report about a task."""
        known = self._waiting.get((node_id, task_id))
        if known is None or known.state.rank <= status.state.rank:
            self._waiting[node_id, task_id] = status
        self.wake()

    async def reconcile(self) -> None:
        await asyncio.sleep(BATCH_DELAY)
        written: dict[tuple[str, str], TaskStatus] = {}

        def write(tx: Tx, part: Iterable[tuple[str, str]]) -> None:
            for node_id, task_id in part:
                # A large batch takes many entries, so a newer report may have arrived since it began.
                status = written[node_id, task_id] = self._waiting[node_id, task_id]
                task = tx.get(Task, task_id)
                new = advance(task, node_id, status) if task is not None else None
                if new is not None:
                    tx.update(new)

        try:
            await self._store.update_in_parts(list(self._waiting), write)
        except ClusterError:
            written.clear()
            await asyncio.sleep(RETRY)
            raise
        finally:
            self._waiting = {key: status for key, status in self._waiting.items() if written.get(key) is not status}
