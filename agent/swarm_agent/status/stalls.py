"""The problem of a service whose task waits for the managers, or for its host to accept it, without an end.

The hosts watch the tasks that they work on (node/checks/progress.py).
"""

from __future__ import annotations

from dataclasses import replace

from swarm_agent.manager.orchestrator.tasks import changed_ns, is_waiting, restart_ns
from swarm_agent.manager.predicates import is_held, is_live, still_stops
from swarm_agent.manager.scheduler.pins import StoreLedger, rival_of
from swarm_agent.model.host.checks import STALLED_AFTER, engine_is_silent
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import SECOND
from swarm_agent.store.view import Reader

from .schema import Problem
from .services import ServiceSummary, host_name

_BEFORE_HOST = (TaskState.NEW, TaskState.PENDING, TaskState.ASSIGNED)


def with_stall(view: Reader, service: Service, summary: ServiceSummary, now: int) -> ServiceSummary:
    """The summary with this problem, unless it has another."""
    if summary.problem is not None or all(block.state == TaskState.RUNNING for block in summary.tasks.values()):
        return summary
    limits = [(limit, task) for task in view.find(Task, service_id=service.id) if (limit := stalls_at(task))]
    if not limits:
        return summary
    limit, task = min(limits, key=lambda pair: pair[0])
    if limit > now:
        return replace(summary, recheck_at=min(limit, summary.recheck_at or limit))
    problem = Problem(
        kind="service",
        id=service.id,
        name=service.spec.name,
        text=f"task {task.name} makes no progress",
        reason=_reason(view, task),
        severity="warning" if summary.row.running else "bad",
    )
    return replace(summary, problem=problem, busy=False)


def stalls_at(task: Task) -> int:
    """From when the task's present wait is too long; 0 if it does not wait, or waits for a dependency. A restart delay
    and the predecessor's time to stop do not count."""
    awaits_start = task.status.state is TaskState.READY and is_waiting(task) and not is_held(task)
    if not (awaits_start or task.status.state in _BEFORE_HOST) or not is_live(task):
        return 0
    container = task.spec.container
    stop_seconds = container.longest_stop_seconds if container.stop_grace_period else 0
    return max(changed_ns(task), restart_ns(task)) + (stop_seconds + STALLED_AFTER) * SECOND


def _reason(view: Reader, task: Task) -> str:
    if task.status.err:
        return task.status.err
    if task.status.state is TaskState.ASSIGNED:
        return f"{host_name(view, task.node_id)} has not accepted it"
    if task.status.state is TaskState.READY:
        return rival_of(StoreLedger(view), task) or f"the previous task of its slot has not stopped{_where(view, task)}"
    return f"it stays in the state {task.status.state}; see: swarm explain {task.name}"


def _where(view: Reader, task: Task) -> str:
    """The host of the task's predecessor, as the end of a sentence."""
    for other in view.find(Task, service_id=task.service_id):
        node = view.get(Node, other.node_id)
        is_of_slot = other.slot == task.slot if task.slot else other.node_id == task.node_id
        if is_of_slot and still_stops(other, node):
            cause = ", whose engine does not answer" if engine_is_silent(node) else ""
            return f" on {host_name(view, other.node_id)}{cause}"
    return ""
