"""Records the ends of a service's tasks and runs (manager/ends/).

A record is written in the transaction that marks or deletes its task. So each end counts once, under any leader.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from swarm_agent.manager.ends.causes import find_cause
from swarm_agent.manager.ends.records import build_record, find_last_run, store_records
from swarm_agent.manager.predicates import has_ended
from swarm_agent.model.objects import JobStatus, Task
from swarm_agent.model.service.ends import CRASHES, EndCause, EndFacts, EndRecord, EndSubject
from swarm_agent.model.service.runs import DETACHED, RUN_OF, stack_in
from swarm_agent.model.stack.logs import LogPurge
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import rfc3339

from .attempts import should_restart
from .service_plan import ServicePlan
from .tasks import age_order, by_slot


def record_ends(plan: ServicePlan) -> None:
    """Record the tasks that have ended. This step comes first: if it fills the plan, no other deletes a task."""
    due = []
    for task in plan.tasks.values():
        is_new = not task.is_recorded and (task.stop_cause or has_ended(task))
        if is_new and (cause := find_cause(task)) is not None and _deserves_record(plan, task, cause):
            due.append((task, cause))
    records = []
    for task, cause in plan.while_room(due):
        records.append(build_record(plan.tx, task, cause))
        if task.desired_state is TaskState.REMOVE and has_ended(task) and not plan.has_awaited_container(task):
            plan.delete([task])
        else:
            plan.mark_recorded(task)
    store_records(plan.tx, records)


def _deserves_record(plan: ServicePlan, task: Task, cause: EndCause) -> bool:
    if not plan.service.spec.name and _is_forgotten(plan, task):
        return False
    if RUN_OF in task.service_labels:  # a user who is attached sees the exit
        return DETACHED in task.service_labels or cause not in (EndCause.FINISHED, EndCause.EXIT, EndCause.REMOVAL)
    if task.job_iteration is None:
        return True
    return cause is not EndCause.FINISHED and not (cause in CRASHES and _decides_run(plan, task))


def _is_forgotten(plan: ServicePlan, task: Task) -> bool:
    """Whether the task has outlived `swarm down --forget`."""
    purge = plan.tx.get(LogPurge, stack_in(task.service_labels))
    return purge is not None and purge.forgotten and task.created_at <= purge.updated_at


def _decides_run(plan: ServicePlan, task: Task) -> bool:
    """Whether the record of the run says all about this task's failure."""
    job = plan.service.spec.mode.replicated_job
    is_single = job is not None and (job.total_completions or job.max_concurrent or 1) == 1
    return (is_single or not plan.service.spec.name) and not should_restart(task, [task])


def record_run(plan: ServicePlan, number: int, unfinished: EndCause) -> None:
    """Record a run that is over, unless it has a record. `unfinished`: the cause for a task that has none yet."""
    if number <= find_last_run(plan.tx, plan.service):
        return
    tasks = [it for it in plan.tasks.values() if it.job_iteration is not None and it.job_iteration.index == number]
    last_attempts = [history[-1] for history in by_slot(tasks, plan.mode).values()]
    if not last_attempts:
        return
    deciding = max(last_attempts, key=lambda it: (it.status.state is not TaskState.COMPLETE, age_order(it)))
    cause = find_cause(deciding) or EndCause(deciding.stop_cause or unfinished)
    ended_at = max((has_ended(it) and it.status.timestamp) or plan.now_text for it in last_attempts)
    status = plan.service.job_status or JobStatus()
    started_at = status.last_execution if status.job_iteration.index == number else ""
    record = replace(
        build_record(plan.tx, deciding, cause),
        id=f"{plan.service.id}.{number}",
        subject=EndSubject.RUN,
        started_at=started_at or min(it.created_at for it in tasks),
        ended_at=ended_at,
        first_at=ended_at,
    )
    store_records(plan.tx, [record])


def record_misses(plan: ServicePlan, times: Sequence[int], cause: EndCause) -> None:
    """Record the scheduled times at which no run has started."""
    if not times:
        return
    record = EndRecord(
        id=f"{plan.service.id}.missed.{times[0]}",
        service=plan.service.spec.name,
        service_id=plan.service.id,
        stack=stack_in(plan.service.spec.labels),
        subject=EndSubject.RUN,
        facts=EndFacts(cause=cause),
        started_at=rfc3339(times[-1]),
        ended_at=rfc3339(times[-1]),
        first_at=rfc3339(times[0]),
        count=len(times),
    )
    store_records(plan.tx, [record])
