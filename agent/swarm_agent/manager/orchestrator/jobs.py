"""Jobs: services whose tasks run to completion.

Each update of a job starts its next *iteration* (`JobStatus.job_iteration`, raised by the API); tasks of earlier ones
are removed. A failed task is replaced under the restart policy.

replicated-job: each of the slots 0..total-1 must complete once. At most `max_concurrent` are unfinished at a time.
global-job: runs once on each node that is up, active and meets the constraints, including nodes that join later.

A job with the label `swarm.job.cron` runs on that schedule (moby #23880). Each due time starts the job's next
iteration. Two labels decide the edge cases:

    swarm.job.missed   a time passed while there was no leader: `run` the last one late (the default), or `skip` it
    swarm.job.overlap  the previous run is still active: `skip` this time (the default), `replace` the old run, or
                       `queue` one run until the old one has ended

`Service.scheduled_to` records how far the schedule was processed, so a new leader finds the missed runs. A service
update takes effect with the next run; a forced update runs at once. Each run's result is recorded, and so is each due
time that starts none (recording.py).
"""

from __future__ import annotations

import itertools
from collections.abc import Mapping, Sequence

from swarm_agent.manager.predicates import evicts_tasks, has_ended, is_live
from swarm_agent.model.objects import JobStatus, Task, Version
from swarm_agent.model.service.cron import Schedule
from swarm_agent.model.service.ends import EndCause
from swarm_agent.model.service.extensions import MISSED, OVERLAP, schedule
from swarm_agent.model.service.runs import is_run
from swarm_agent.model.specs import ReplicatedJob
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import SECOND, parse_rfc3339, rfc3339

from .attempts import should_restart
from .reaper import reap_history
from .recording import record_misses, record_run
from .restart import heal
from .runs import plan_run
from .service_plan import ServicePlan
from .tasks import Cause, iteration_of

ON_TIME = 60 * SECOND
"""A run that is at most this late does not count as missed. This allows for a leader change."""

MAX_MISSES = 10_000
"""Missed times that one plan counts. A clock that jumps by years must not hold up the leader."""


def plan_job(plan: ServicePlan) -> None:
    """Plan one reconciliation step for a job of either mode."""
    if is_run(plan.service):
        plan_run(plan)
        return
    before = iteration_of(plan.service)
    released = _follow_schedule(plan)
    present = iteration_of(plan.service)
    _end_earlier_runs(plan, EndCause.RERUN if present == before else EndCause.NEXT_RUN)
    (_plan_global if plan.mode.is_per_node else _plan_replicated)(plan, released)
    if released and not plan.more and not any(map(_may_go_on, plan.tasks.values())):
        record_run(plan, present, EndCause.NO_HOST)
    reap_history(plan)


def _end_earlier_runs(plan: ServicePlan, cause: EndCause) -> None:
    runs: dict[int, list[Task]] = {}
    for task in plan.tasks.values():
        if task.job_iteration is not None and task.job_iteration.index != iteration_of(plan.service):
            runs.setdefault(task.job_iteration.index, []).append(task)
    for number, tasks in sorted(runs.items()):
        record_run(plan, number, cause)
        plan.remove(tasks, cause)


def _may_go_on(task: Task) -> bool:
    """Whether a task keeps its run open. One that has failed stays live until its restart is decided."""
    return is_live(task) and task.status.state is not TaskState.COMPLETE


def _plan_replicated(plan: ServicePlan, released: bool) -> None:
    mode = plan.service.spec.mode.replicated_job or ReplicatedJob()
    concurrent = 1 if mode.max_concurrent is None else mode.max_concurrent
    total = concurrent if mode.total_completions is None else mode.total_completions
    for key, tasks in plan.while_room(plan.slots().items()):
        if isinstance(key, int) and key >= total:
            plan.remove(tasks, EndCause.SCALE)
        else:
            heal(plan, tasks)
    slots = plan.slots()
    unfinished = sum(any(_is_under_way(task) for task in tasks) for tasks in slots.values())
    open_slots = (slot for slot in range(total) if _is_open(slots.get(slot, [])))
    for slot in plan.while_room(itertools.islice(open_slots, max(0, concurrent - unfinished) if released else 0)):
        plan.create(Cause.JOB, slot=slot)


def _plan_global(plan: ServicePlan, released: bool) -> None:
    for tasks in plan.while_room(plan.slots().values()):
        node = plan.node_of(tasks[0])
        if node is None:
            plan.remove(tasks)
        elif evicts_tasks(node):
            for task in filter(_is_under_way, tasks):
                plan.desire(task, TaskState.SHUTDOWN)
        else:
            heal(plan, tasks)
    if not released:
        return
    slots = plan.slots()
    for node_id in plan.while_room(node_id for node_id in plan.eligible_nodes() if _is_open(slots.get(node_id, []))):
        plan.create(Cause.JOB, node_id=node_id)


def _is_open(tasks: Sequence[Task]) -> bool:
    """Whether a slot needs a run: it has not completed, nothing is under way, and its policy allows another attempt."""
    if any(_is_under_way(task) or task.status.state is TaskState.COMPLETE for task in tasks):
        return False
    return not tasks or should_restart(tasks[-1], tasks)


def _is_under_way(task: Task) -> bool:
    """Whether a job's task is live and has not ended."""
    return is_live(task) and not has_ended(task)


def what_is_due(
    cron: Schedule, labels: Mapping[str, str], *, since: int, now: int, busy: bool
) -> tuple[int, bool] | None:
    """The last due time, and whether it starts a run; None when nothing was due after `since`. All times are in ns.
    `busy`: a run is under way."""
    at = cron.last_before(since, now)
    if at is None:
        return None
    is_missed = now - at > ON_TIME and labels.get(MISSED) == "skip"
    overlaps = busy and labels.get(OVERLAP) != "replace"
    return at, not is_missed and not overlaps


def _list_queued(plan: ServicePlan, cron: Schedule, since: int, busy: bool) -> list[int]:
    """Return the due times that came during the last run, if the job has a queue."""
    if plan.service.spec.labels.get(OVERLAP) != "queue":
        return []
    ends = [parse_rfc3339(it.status.timestamp or it.updated_at) for it in plan.tasks.values()]
    busy_until = plan.now if busy else min(max(ends, default=0), plan.now)
    return list(itertools.islice(cron.iterate_between(since, busy_until), MAX_MISSES))


def _follow_schedule(plan: ServicePlan) -> bool:
    """Start the run that is due, if any. Returns True if tasks of the current iteration may be created. That is always
    True for a job without a schedule."""
    service = plan.service
    cron = schedule(service.spec.labels)
    if cron is None:
        return True
    present = iteration_of(service)
    busy = service.released == present and any(_is_under_way(task) for task in plan.tasks.values())
    followed_to = parse_rfc3339(service.scheduled_to or service.created_at)
    due = what_is_due(cron, service.spec.labels, since=followed_to, now=plan.now, busy=busy)
    queued = _list_queued(plan, cron, followed_to, busy) if due is not None else []
    if len(queued) > 1:  # only the last one waits
        record_misses(plan, queued[:-1], EndCause.OVERLAP)
        plan.change_service(scheduled_to=rfc3339(followed_to := queued[-2]))
    if due is not None and not (queued and busy):
        at, starts = due[0], due[1] or bool(queued)
        plan.change_service(scheduled_to=rfc3339(at))
        is_overlap = busy and not starts and plan.now - at <= ON_TIME
        unseen = cron.iterate_between(followed_to, at - 1 if starts or is_overlap else at)
        record_misses(plan, list(itertools.islice(unseen, MAX_MISSES)), EndCause.NO_LEADER)
        record_misses(plan, [at] if is_overlap else [], EndCause.OVERLAP)
        if starts and plan.mode.is_per_node and not plan.eligible_nodes():
            record_misses(plan, [at], EndCause.NO_HOST)
        if starts:
            present += 1
            job = JobStatus(job_iteration=Version(index=present), last_execution=plan.now_text)
            plan.change_service(released=present, job_status=job)
    following = cron.next_after(plan.now)
    if following is not None:
        plan.wake_at(following)
    return plan.service.released == present
