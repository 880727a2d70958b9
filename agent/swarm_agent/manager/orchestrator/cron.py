"""Scheduled jobs: a job service with the label `swarm.job.cron` runs on that schedule (moby #23880).

Each due time starts the job's next iteration, which then runs like any other job. Two labels decide the edge cases:

    swarm.job.missed   a time passed while there was no leader: `run` the last one late (the default), or `skip` it
    swarm.job.overlap  the previous run is still active: `skip` this time (the default), or `replace` the old run

`Service.scheduled_to` records how far the schedule was processed, so a new leader finds the missed runs. A service
update takes effect with the next run; a forced update runs at once.
"""

from __future__ import annotations

from collections.abc import Mapping

from swarm_agent.manager.predicates import has_ended, is_live
from swarm_agent.model.cron import Schedule
from swarm_agent.model.extensions import MISSED, OVERLAP, schedule
from swarm_agent.model.objects import JobStatus, Task, Version
from swarm_agent.model.times import SECOND, parse_rfc3339, rfc3339

from .service_plan import ServicePlan
from .tasks import iteration_of

ON_TIME = 60 * SECOND
"""A run that is at most this late does not count as missed. This allows for a leader change."""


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


def follow_schedule(plan: ServicePlan) -> bool:
    """Start the run that is due, if any. Returns True if tasks of the current iteration may be created, which is always
    so for a job without a schedule."""
    service = plan.service
    cron = schedule(service.spec.labels)
    if cron is None:
        return True
    present = iteration_of(service)
    busy = service.released == present and any(is_under_way(task) for task in plan.tasks.values())
    followed_to = parse_rfc3339(service.scheduled_to or service.created_at)
    due = what_is_due(cron, service.spec.labels, since=followed_to, now=plan.now, busy=busy)
    if due is not None:
        at, starts = due
        service = plan.change_service(scheduled_to=rfc3339(at))
        if starts:
            present += 1
            job = JobStatus(job_iteration=Version(index=present), last_execution=plan.now_text)
            service = plan.change_service(released=present, job_status=job)
    following = cron.next_after(plan.now)
    if following is not None:
        plan.wake_at(following)
    return service.released == present


def is_under_way(task: Task) -> bool:
    """Whether a job's task is live and has not ended."""
    return is_live(task) and not has_ended(task)
