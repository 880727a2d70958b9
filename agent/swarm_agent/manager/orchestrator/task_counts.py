"""Counts a service's tasks, as `docker service ls` shows them. Pure."""

from __future__ import annotations

from swarm_agent.model.objects import Service, ServiceStatus, Task
from swarm_agent.model.service.extensions import DEPENDS_ON
from swarm_agent.model.states import TaskState

from .attempts import finished_slots


def count_tasks(service: Service, tasks: list[Task]) -> ServiceStatus:
    """Return the running, desired and completed tasks. For jobs, only the current iteration counts."""
    mode = service.spec.mode
    if service.job_status is not None:
        iteration = service.job_status.job_iteration.index
        tasks = [task for task in tasks if task.job_iteration is not None and task.job_iteration.index == iteration]
    states = [task.status.state for task in tasks]
    if mode.replicated is not None:
        desired = max((mode.replicated.replicas or 0) - finished_slots(service, tasks), 0)
    elif mode.replicated_job is not None:
        is_done = finished_slots(service, tasks) >= (mode.replicated_job.total_completions or 1)
        desired = 0 if is_done else mode.replicated_job.max_concurrent or 0
    else:
        desired = sum([_is_desired(task) for task in tasks])
    completed = states.count(TaskState.COMPLETE) if service.job_status is not None else 0
    running = states.count(TaskState.RUNNING)
    return ServiceStatus(running_tasks=running, desired_tasks=desired, completed_tasks=completed)


def _is_desired(task: Task) -> bool:
    """Whether a task of a global service or job should run, or still has to complete."""
    wanted = task.desired_state
    if wanted is TaskState.READY:  # it may wait for another service; 0/0 would look like success
        return DEPENDS_ON in task.service_labels
    return wanted is TaskState.RUNNING or (wanted is TaskState.COMPLETE and task.status.state is not TaskState.COMPLETE)
