"""Summarizes a service for the web page: how many tasks are running, and which problem it has, if any.

Summarizing a service reads only its own tasks, so the cost of a change does not grow with the cluster.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from swarm_agent.manager.ends.causes import find_cause
from swarm_agent.manager.ends.words import describe_failure, describe_task_end
from swarm_agent.manager.orchestrator.attempts import finished_slots, should_restart
from swarm_agent.manager.orchestrator.defaults import restart_policy
from swarm_agent.manager.orchestrator.tasks import (
    Cause,
    age_order,
    by_slot,
    changed_ns,
    created_ns,
    ended_by_itself,
    histories,
    is_waiting,
    iteration_of,
    predecessors,
    replicas_of,
)
from swarm_agent.manager.predicates import (
    ACTIVE,
    PAUSED_STATES,
    Mode,
    ended_with_host,
    has_ended,
    is_held,
    is_live,
    is_running,
    mode_of,
    node_is_lost,
    occupies_node,
)
from swarm_agent.manager.volumes.records import hostname
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.service.ends import OF_MEMORY
from swarm_agent.model.service.extensions import CRON
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import SECOND, parse_rfc3339
from swarm_agent.model.volume.project_folders import MAX_WRITTEN
from swarm_agent.store.view import Reader
from swarm_client.rules.folders import is_in_scratch
from swarm_client.rules.words import format_count

from .jobs import find_job_problem
from .releases import name_suspect
from .schema import Port, Problem, ServiceRow, TaskBlock, UpdateState

STABLE_PERIOD = 30 * SECOND
"""A task that replaced a failed one must run for this long before the service counts as healthy again."""

RELAPSE_PERIOD = 3600 * SECOND
"""Tasks keep failing if a slot's second failure comes within this time."""

MEMORY_PERIOD = 600 * SECOND
"""How long a kill for memory is a problem. The program cannot log it, so it must last until a notification is sent."""

DOOMED = (
    "each task has its own copy of the folder with {}. To keep such files, name the folder in the label "
    "swarm.volumes.merged and deploy. If the files are disposable, name the folder in swarm.volumes.scratch"
)

_FAILED = (TaskState.FAILED, TaskState.REJECTED)


@dataclass(frozen=True, slots=True)
class ServiceSummary:
    """What the page shows for a service. `busy`: tasks are starting or being replaced, and nothing is wrong.
    `recheck_at`: when to recompute this even without a change (nanoseconds since the epoch), or 0 for never."""

    row: ServiceRow
    tasks: dict[str, TaskBlock]
    problem: Problem | None = None
    busy: bool = False
    recheck_at: int = 0


def summarize(view: Reader, service: Service, now: int) -> ServiceSummary:
    """`now`: nanoseconds since the epoch."""
    tasks = view.find(Task, service_id=service.id)
    live = [task for task in tasks if is_live(task)]
    mode = mode_of(service.spec)
    running, wanted = _job_counts(service, live) if mode.is_job else _counts(service, mode, live)
    completed = sum(task.status.state is TaskState.COMPLETE for task in _of_run(service, live)) if mode.is_job else 0
    if mode is Mode.REPLICATED:
        completed = min(finished_slots(service, tasks), wanted)
        wanted -= completed
    failed = max((task for task in tasks if task.status.state in _FAILED), key=age_order, default=None)
    shown = {task.id: block(task) for task in tasks if is_live(task) or occupies_node(task) or task is failed}
    status = service.update_status
    row = ServiceRow(
        id=service.id,
        name=service.spec.name,
        stack=service.spec.labels.get(STACK, ""),
        image=service.spec.task_template.container.image.partition("@")[0],
        mode=mode.value,
        wanted=wanted,
        running=running,
        completed=completed,
        ports=ports_of(service),
        updated=service.updated_at,
        update=UpdateState(state=status.state, message=status.message) if status and status.state else None,
        schedule=service.spec.labels.get(CRON, ""),
    )
    restarted = _after_crashes(service, tasks) if failed is not None and not mode.is_job else []
    steady = max(map(_steady_from, restarted), default=0)
    text, reason = _problem(view, service, live, failed, wanted - running, flapping=steady > now)
    text, reason = find_job_problem(view, service, live) or (text, reason)
    if not text and failed is not None and (until := _warns_of_memory_until(service, failed)) > now:
        text, reason, steady = "a task ran out of memory", describe_failure(failed), until
    has_crashed = failed is not None and failed.spec == service.spec.task_template
    is_server = not mode.is_job and restart_policy(service.spec.task_template).condition != "none"
    if text and has_crashed and (is_server or row.schedule) and (suspect := name_suspect(view, service, now)):
        reason = "; ".join(filter(None, (reason, suspect)))
    if not text and (files := _doomed_files(service, live)):
        text, reason = "it writes files that are lost when its task is replaced", DOOMED.format(", ".join(files))
    if not text:
        active = status is not None and status.state in ACTIVE
        return ServiceSummary(row, shown, busy=active or (running < wanted and not mode.is_job))
    severity = "bad" if running == 0 and wanted and not mode.is_job else "warning"
    problem = Problem(
        kind="service", id=service.id, name=service.spec.name, text=text, reason=reason, severity=severity
    )
    return ServiceSummary(row, shown, problem, recheck_at=steady if steady > now else 0)


def _warns_of_memory_until(service: Service, failed: Task) -> int:
    """Until when this failure is a problem; 0 unless it was a kill for memory that the present spec may repeat."""
    counts = find_cause(failed) in OF_MEMORY and failed.spec == service.spec.task_template
    return changed_ns(failed) + MEMORY_PERIOD if counts and service.job_status is None else 0


def _doomed_files(service: Service, live: Sequence[Task]) -> list[str]:
    """Some files that a running task has in its copy of a project's folder. Its own labels may be older."""
    files = (path for task in live if is_running(task) for path in task.status.written)
    return sorted({path for path in files if not is_in_scratch(service.spec.labels, path)})[:MAX_WRITTEN]


def block(task: Task) -> TaskBlock:
    """The task as the page shows it."""
    return TaskBlock(
        id=task.id,
        service=task.service_id,
        node=task.node_id,
        slot=task.slot,
        state=task.status.state.value,
        desired=task.desired_state.value,
        since=task.status.timestamp,
        error=task.status.err,
        container=task.container_id[:12],
        end=describe_task_end(task),
    )


def ports_of(service: Service) -> list[Port]:
    """The ports that the service publishes, including those that the cluster assigned."""
    return [
        Port(
            published=port.published_port,
            target=port.target_port,
            protocol=port.protocol or "tcp",
            mode=port.publish_mode or "ingress",
        )
        for port in service.endpoint.ports
    ]


def _counts(service: Service, mode: Mode, live: Sequence[Task]) -> tuple[int, int]:
    """How many tasks run as desired, and how many should."""
    desired = [task for task in live if task.desired_state is TaskState.RUNNING]
    nodes = {task.node_id for task in live if task.desired_state is TaskState.RUNNING or is_waiting(task)}
    return sum(map(is_running, desired)), replicas_of(service) if mode is Mode.REPLICATED else len(nodes)


def _of_run(service: Service, live: Sequence[Task]) -> list[Task]:
    """The tasks of the job's current iteration."""
    return [task for task in live if (task.job_iteration or service.version).index == iteration_of(service)]


def _job_counts(service: Service, live: Sequence[Task]) -> tuple[int, int]:
    """How many tasks of the job's current iteration run or have completed, and how many should."""
    current = _of_run(service, live)
    running = sum(task.status.state in (TaskState.RUNNING, TaskState.COMPLETE) for task in current)
    job = service.spec.mode.replicated_job
    if job is None or not current:
        return running, len(current)  # a scheduled job may have nothing to do now
    return running, job.total_completions or job.max_concurrent or 1


def _after_crashes(service: Service, tasks: Sequence[Task]) -> list[Task]:
    """The running tasks that may fail as their predecessors did. A rejected task has never started, so a replacement
    that runs has overcome its fault. Another spec, as with a new image, begins anew."""
    restarted = [task for task in tasks if task.cause == Cause.RESTART and is_live(task) and is_running(task)]
    before = predecessors(histories(service, tasks).values()) if restarted else {}
    pairs = [(before[task.id], task) for task in restarted if task.id in before]
    return [task for old, task in pairs if _is_relapse(old) and old.spec == task.spec]


def _is_relapse(task: Task) -> bool:
    """Whether the task has failed soon after it replaced one that had ended."""
    is_early = changed_ns(task) - created_ns(task) < RELAPSE_PERIOD
    has_failed = task.status.state is TaskState.FAILED and not ended_with_host(task)
    return has_failed and task.cause == Cause.RESTART and is_early


def _steady_from(task: Task) -> int:
    try:
        return parse_rfc3339(task.status.timestamp) + STABLE_PERIOD
    except ValueError:
        return 0


def _problem(
    view: Reader, service: Service, live: Sequence[Task], failed: Task | None, missing: int, *, flapping: bool
) -> tuple[str, str]:
    """What is wrong with the service, and why; two empty strings if it is healthy."""
    status = service.update_status
    if status is not None and status.state in PAUSED_STATES:
        return "its update is paused", status.message
    error = (describe_failure(failed) or failed.status.message) if failed is not None else ""
    if flapping:
        return "its tasks keep failing", error
    if missing <= 0:
        return "", ""
    count = f"{format_count(missing, 'task does', 'tasks do')} not run"
    if held := next(filter(is_held, live), None):
        return count, held.status.err
    if mode_of(service.spec).is_job:
        return (count, error) if any(task.cause == Cause.RESTART for task in live) and error else ("", "")
    coming = [task for task in live if not is_running(task) and not has_ended(task)]
    for task in coming:
        if task.status.err:
            return count, task.status.err
    if any(task.cause == Cause.NODE_LOST for task in coming):
        return count, _lost(view, service, coming)
    if any(task.cause == Cause.RESTART for task in coming) and error:
        return count, error
    if failed is not None and _has_given_up(view, service):
        return count, f"{error}; the restart policy allows no further attempt" if error else ""
    return (count, error) if any(map(ended_by_itself, live)) else ("", "")


def _has_given_up(view: Reader, service: Service) -> bool:
    """Whether a slot's newest task has ended and may not be replaced."""
    slots = by_slot(view.find(Task, service_id=service.id), mode_of(service.spec)).values()
    return any(has_ended(tasks[-1]) and not should_restart(tasks[-1], tasks) for tasks in slots)


def _lost(view: Reader, service: Service, coming: Sequence[Task]) -> str:
    slots = {task.slot for task in coming if task.cause == Cause.NODE_LOST}
    before = [task for task in view.find(Task, service_id=service.id) if task.slot in slots and not is_live(task)]
    last = max(before, key=age_order, default=None)
    host = host_name(view, last.node_id) if last is not None else "a host"
    if last is not None and not node_is_lost(view.get(Node, last.node_id)):
        return f"{host} was temporarily marked as lost, so its tasks start again"
    return f"{host} was lost, and its tasks start on other hosts"


def host_name(view: Reader, node_id: str) -> str:
    """The node's display name: its hostname, or else its id."""
    return hostname(view, node_id) or "a host"
