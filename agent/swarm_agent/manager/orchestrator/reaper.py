"""The task reaper: deletes tasks that are no longer needed from the store.

* Tasks with desired state REMOVE (scaled down, service removed, old job runs) are deleted as soon as no node can still
  be running them.
* Each slot keeps a limited number of tasks (5 by default), including the live one. Beyond that, the oldest ended tasks
  are deleted. These are kept: the newest task of a slot without a live task (it shows that the slot must
  stay empty), the tasks of an update in progress, attempts that no task has counted yet (attempts.py), a task
  whose anonymous volume its successor has yet to take over, and the last one that has done its work (way_back.py).
* A task stays in both cases while a later task will start its container again (kept_containers.py).
"""

from __future__ import annotations

from swarm_agent.manager.predicates import has_ended, is_live, was_assigned
from swarm_agent.model.objects import Task
from swarm_agent.model.states import TaskState
from swarm_agent.model.volume.kept_folders import covers, kept_mounts

from .attempts import needs_history, stays_complete
from .defaults import history_limit
from .service_plan import ServicePlan


def reap_removed(plan: ServicePlan) -> None:
    """Delete tasks that have desired state REMOVE and have stopped."""
    removed = [task for task in plan.tasks.values() if task.desired_state is TaskState.REMOVE]
    # A node that left the cluster will never report on its tasks.
    gone = [task for task in removed if has_ended(task) or not was_assigned(task) or plan.node_of(task) is None]
    plan.delete([task for task in gone if not plan.has_awaited_container(task)])


def reap_history(plan: ServicePlan) -> None:
    """Delete the oldest ended tasks of each slot that exceeds its history limit."""
    service = plan.service
    limit = history_limit(plan.cluster, service.spec.task_template)
    if limit < 0:
        return
    status = service.update_status
    updating = status.started_at if status is not None and status.completed_at is None else None
    for tasks in plan.slots().values():
        if len(tasks) <= limit or needs_history(tasks[-1]):
            continue
        others = tasks if any(is_live(task) for task in tasks) else tasks[:-1]
        old = [task for task in others if _may_go(task) and not (updating and task.update == updating)]
        last_done = next((task for task in reversed(tasks) if stays_complete(service.spec, task)), None)
        old = [task for task in old if task is not last_done and not _has_awaited_data(task, tasks)]
        plan.delete([task for task in old if not plan.has_awaited_container(task)][: len(tasks) - limit])
        if plan.more:
            return


def _has_awaited_data(task: Task, slot: list[Task]) -> bool:
    """A task's anonymous volumes are deleted with it. Its successor is assigned only after the takeover."""
    waiting = (it for it in slot if is_live(it) and not was_assigned(it))
    folders = [mount.target for it in waiting for mount in kept_mounts(it.spec)] if task.container_id else []
    return any(not covers(task.spec, folder) for folder in folders)


def _may_go(task: Task) -> bool:
    if task.status.state is TaskState.COMPLETE and is_live(task):
        return False  # a job's finished run
    # A task that was stopped before its assignment will never get a status report.
    return has_ended(task) or not (is_live(task) or was_assigned(task))
