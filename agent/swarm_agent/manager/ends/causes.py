"""Combines what the host saw and what the leader decided into the cause of a task's end. Pure."""

from __future__ import annotations

from swarm_agent.model.objects import ObservedEnd, Task
from swarm_agent.model.service.ends import OF_MEMORY, EndCause, EndFacts
from swarm_agent.model.specs import read_memory_limit
from swarm_agent.model.states import TaskState
from swarm_client.rules.words import to_one_line

MAX_DETAIL = 300  # characters

_UNREPORTED = (EndCause.HOST_LOST, EndCause.ENGINE_SILENT)
"""After these, the host's report may never come."""


def find_cause(task: Task) -> EndCause | None:
    """Return None for a task that has not ended, or that was stopped before it could start."""
    state, seen = task.status.state, task.status.end
    if task.stop_cause in _UNREPORTED:
        return EndCause(task.stop_cause)
    if not state.is_terminal:
        return None
    if state is TaskState.COMPLETE:
        return EndCause.FINISHED
    if state is TaskState.FAILED or (state is TaskState.REJECTED and not task.stop_cause):
        return EndCause(seen.cause) if seen is not None and seen.cause else EndCause.ERROR
    if task.stop_cause:
        return EndCause(task.stop_cause)
    return EndCause.HOST_LOST if state is TaskState.ORPHANED else None


def collect_facts(task: Task, cause: EndCause) -> EndFacts:
    seen, container = task.status.end or ObservedEnd(), task.status.container_status
    has_code = cause in (EndCause.FINISHED, EndCause.EXIT, EndCause.SIGNAL, *OF_MEMORY)
    return EndFacts(
        cause=cause,
        exit_code=container.exit_code if container is not None and has_code else None,
        detail=to_one_line(task.status.err or task.status.message, MAX_DETAIL) if cause is EndCause.ERROR else "",
        memory_limit=read_memory_limit(task.spec) if cause in OF_MEMORY or seen.lost_process else 0,
        grace=task.spec.container.stop_grace_seconds if seen.killed or seen.undrained else 0,
        killed=seen.killed,
        undrained=seen.undrained,
        lost_process=seen.lost_process,
    )
