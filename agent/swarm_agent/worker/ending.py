"""Decides why a task's container has failed. Pure.

The engine's flag OOMKilled does not settle it. It is also set if the victim was a child process, however long ago. With
cgroup v1 it means a limit, but with v2 it means any kill (containerd #6323). And it can be missing, because the event
races with the exit (containerd #12714). So the kernel's counters count too (memory_kills.py).
"""

from __future__ import annotations

from swarm_agent.model.service.ends import EndCause
from swarm_agent.model.states import TaskState

from .memory_kills import KillCounts
from .observe import ENGINE_LOST, STOPPED, ContainerPhase
from .task_state import UNHEALTHY, TaskFacts

KILLED = 137  # the exit code after SIGKILL


def judge_failure(facts: TaskFacts, error: str, recent: KillCounts, *, has_limit: bool) -> EndCause:
    """Return the cause of the failure that the task is about to report with this error."""
    view = facts.container
    if view is None or view.life is not ContainerPhase.ENDED or view.error:
        return EndCause.ERROR
    if facts.unhealthy and UNHEALTHY not in error:  # its routed ports stayed closed, as the error says
        return EndCause.ERROR
    if facts.unhealthy:
        return EndCause.UNHEALTHY if facts.state is TaskState.RUNNING else EndCause.NEVER_HEALTHY
    if view.exit_cause == STOPPED:
        return EndCause.SIGNAL
    if view.exit_code == KILLED and (cause := _judge_kill(recent, is_flagged=view.oom_killed, has_limit=has_limit)):
        return cause
    return EndCause.ENGINE_LOST if view.exit_cause == ENGINE_LOST else EndCause.EXIT


def _judge_kill(recent: KillCounts, *, is_flagged: bool, has_limit: bool) -> EndCause | None:
    """Return whose memory ran out, or None if the SIGKILL had another sender."""
    if is_flagged and not has_limit:
        return EndCause.HOST_MEMORY
    if is_flagged and recent.at_limits is None:
        return EndCause.MEMORY_LIMIT
    if recent.kills <= 0:  # with the flag: the agent was not running at the time
        return EndCause.MEMORY if is_flagged else None
    if recent.at_limits is None:
        return EndCause.MEMORY
    if recent.at_limits <= 0:
        return EndCause.HOST_MEMORY
    return EndCause.MEMORY_LIMIT if has_limit else None
