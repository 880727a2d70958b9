"""The restart policy: whether a task may be replaced, and how the attempts of a slot are counted.

Each task of a service with `MaxAttempts` carries the count of its slot (`Task.attempts`), so the history and its
containers can be deleted. The count is a short list of (time, number), because a window needs the times. Tasks of
older agents carry no count; their attempts are read from the history.
"""

from __future__ import annotations

import itertools
from collections.abc import Sequence

from swarm_agent.manager.predicates import mode_of
from swarm_agent.model.objects import Service, Task
from swarm_agent.model.routing.routes import HOST
from swarm_agent.model.service.extensions import follows_compose
from swarm_agent.model.specs import RestartPolicy, ServiceSpec
from swarm_agent.model.states import TaskState
from swarm_client.rules.restart_labels import UNTIL_SUCCESS

from .defaults import restart_policy
from .tasks import by_slot, changed_ns, created_ns

GROUPS = 100
"""Up to this many attempts keep their exact times. More are grouped by hundredths of the window."""

Attempts = list[tuple[int, int]]


def should_restart(task: Task, history: Sequence[Task]) -> bool:
    """Whether the restart policy allows a replacement. `history`: all known tasks of the slot, oldest first. Only
    restarts with this spec version count as attempts; with a window, only those within it before the task ended. For
    jobs, *any* means *on-failure*."""
    policy = restart_policy(task.spec)
    if policy.condition == "none":
        return False
    if task.status.state is TaskState.COMPLETE and (policy.condition == "on-failure" or task.job_iteration is not None):
        return False
    if not policy.max_attempts:
        return True
    until_now = [other for other in history if other.created_at <= task.created_at]
    attempts = _within(policy, _attempts(task, until_now), changed_ns(task))
    return sum(number for _, number in attempts) < policy.max_attempts


def stays_complete(spec: ServiceSpec, task: Task) -> bool:
    """Whether the task of a service without `restart` has exited with code 0. As in Compose, it stays stopped.

    A task that obeys the stop signal of its host or its engine is reported as failed, so it does come back."""
    return task.status.state is TaskState.COMPLETE and _runs_until_success(spec)


def _runs_until_success(spec: ServiceSpec) -> bool:
    return UNTIL_SUCCESS in spec.labels and spec.task_template.restart_policy is None and follows_compose(spec.labels)


def is_replaceable(service: Service, task: Task, history: Sequence[Task]) -> bool:
    """Whether a task that has ended gets a successor. `history` is as for `should_restart`."""
    return not stays_complete(service.spec, task) and should_restart(task, history)


def has_done_its_work(service: Service, task: Task) -> bool:
    """Whether this is a task of a Compose project that ran once and succeeded. A server that exits has not."""
    spec = service.spec
    serves = HOST in spec.labels or (spec.endpoint_spec is not None and bool(spec.endpoint_spec.ports))
    is_final = task.status.state is TaskState.COMPLETE and not is_replaceable(service, task, ())
    return is_final and follows_compose(spec.labels) and (task.job_iteration is not None or not serves)


def finished_slots(service: Service, tasks: Sequence[Task]) -> int:
    """How many slots of a Compose project's service want no task, because they have done their work."""
    if not follows_compose(service.spec.labels) or not _runs_once(service):
        return 0
    if not any(task.status.state is TaskState.COMPLETE for task in tasks):  # the common case
        return 0
    return sum(has_done_its_work(service, history[-1]) for history in by_slot(tasks, mode_of(service.spec)).values())


def _runs_once(service: Service) -> bool:
    """Restarts or a health check are signs of a server, whose missing task must show."""
    spec = service.spec.task_template
    may_end = _runs_until_success(service.spec) or restart_policy(spec).condition == "none"
    return service.job_status is not None or (may_end and not spec.container.has_healthcheck)


def count_attempts(new: Task, history: Sequence[Task]) -> Attempts | None:
    """The count that a new task carries; None if its policy needs none. `history`: the slot's earlier tasks."""
    policy = restart_policy(new.spec)
    if not policy.max_attempts:
        return None
    attempts = _within(policy, _attempts(new, [*history, new]), created_ns(new))
    if policy.window and policy.max_attempts <= GROUPS:
        return attempts[-policy.max_attempts :]
    grain = max(1, policy.window // GROUPS) if policy.window else 0
    groups = (list(group) for _, group in itertools.groupby(attempts, lambda item: grain and item[0] // grain))
    return [(group[-1][0], sum(number for _, number in group)) for group in groups]


def needs_history(newest: Task) -> bool:
    """Whether the slot's attempts can only be read from its history."""
    return newest.attempts is None and bool(restart_policy(newest.spec).max_attempts)


def _attempts(task: Task, history: Sequence[Task]) -> Attempts:
    """The attempts with the task's spec version at the end of this history, oldest first."""
    uncounted: Attempts = []
    for other in reversed(history):
        if (other.spec_version, other.job_iteration) != (task.spec_version, task.job_iteration):
            break
        if other.attempts is not None:
            return other.attempts + uncounted[::-1]
        if other.restart_after:
            uncounted.append((created_ns(other), 1))
    return uncounted[::-1]


def _within(policy: RestartPolicy, attempts: Attempts, now: int) -> Attempts:
    return [item for item in attempts if not policy.window or item[0] > now - policy.window]
