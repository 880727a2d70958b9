"""Jobs: services whose tasks run to completion.

Each update of a job starts its next *iteration* (`JobStatus.job_iteration`, raised by the API); tasks of earlier ones
are removed. A failed task is replaced under the restart policy.

replicated-job: slots 0..total-1, each to complete once, at most `max_concurrent` unfinished at a time.
global-job: once on each node that is up, active and meets the constraints, also on those that join later.
"""

from __future__ import annotations

import itertools
from collections.abc import Sequence

from swarm_agent.manager.predicates import accepts_tasks, evicts_tasks
from swarm_agent.model.objects import Node, Task
from swarm_agent.model.specs import ReplicatedJob
from swarm_agent.model.states import TaskState

from .cron import follow_schedule, is_under_way
from .reaper import reap_history
from .restart import heal, should_restart
from .service_plan import ServicePlan
from .tasks import Cause, iteration_of, may_run_on


def plan_replicated_job(plan: ServicePlan) -> None:
    """Plan one reconciliation step for a replicated job."""
    mode = plan.service.spec.mode.replicated_job or ReplicatedJob()
    concurrent = 1 if mode.max_concurrent is None else mode.max_concurrent
    total = concurrent if mode.total_completions is None else mode.total_completions
    released = follow_schedule(plan)
    _drop_old(plan)
    for key, tasks in plan.slots().items():
        if plan.full:
            return
        if isinstance(key, int) and key >= total:
            for task in tasks:
                plan.desire(task, TaskState.REMOVE)
        else:
            heal(plan, tasks)
    slots = plan.slots()
    unfinished = sum(any(is_under_way(task) for task in tasks) for tasks in slots.values())
    open_slots = (slot for slot in range(total) if _is_open(slots.get(slot, [])))
    for slot in itertools.islice(open_slots, max(0, concurrent - unfinished) if released else 0):
        if plan.full:
            return
        plan.create(Cause.JOB, slot=slot)
    reap_history(plan)


def plan_global_job(plan: ServicePlan) -> None:
    """Plan one reconciliation step for a global job."""
    released = follow_schedule(plan)
    _drop_old(plan)
    nodes: dict[str, Node] = {node.id: node for node in plan.reader.all(Node)}
    for node_id, tasks in plan.slots().items():
        if plan.full:
            return
        node = nodes.get(str(node_id))
        if node is None:
            for task in tasks:
                plan.desire(task, TaskState.REMOVE)
        elif evicts_tasks(node):
            for task in tasks:
                if is_under_way(task):
                    plan.desire(task, TaskState.SHUTDOWN)
        else:
            heal(plan, tasks)
    slots = plan.slots()
    for node in nodes.values():
        if released and accepts_tasks(node) and may_run_on(plan.service, node) and _is_open(slots.get(node.id, [])):
            if plan.full:
                return
            plan.create(Cause.JOB, node_id=node.id)
    reap_history(plan)


def _drop_old(plan: ServicePlan) -> None:
    """Mark the tasks of earlier iterations for removal."""
    present = iteration_of(plan.service)
    for task in list(plan.tasks.values()):
        if task.job_iteration is not None and task.job_iteration.index != present:
            if plan.full:
                return
            plan.desire(task, TaskState.REMOVE)


def _is_open(tasks: Sequence[Task]) -> bool:
    """Whether a slot needs a run: it has not completed, nothing is under way, and its policy allows another attempt."""
    if any(is_under_way(task) or task.status.state is TaskState.COMPLETE for task in tasks):
        return False
    return not tasks or should_restart(tasks[-1], tasks)
