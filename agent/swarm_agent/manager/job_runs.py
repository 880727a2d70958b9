"""Lists the runs of a job, starts one on demand, and says whether a scheduled job is failing."""

from __future__ import annotations

from msgspec.structs import replace

from swarm_agent.model.errors import BadRequest, Conflict
from swarm_agent.model.objects import JobStatus, Service, Task, Version
from swarm_agent.model.service.ends import (
    CRASHES,
    MISSES,
    EndCause,
    EndRecord,
    EndSubject,
    JobRuns,
    ListedRun,
    RunResult,
)
from swarm_agent.model.service.extensions import CRON, schedule
from swarm_agent.model.service.runs import is_run, stack_in
from swarm_agent.model.times import rfc3339, seconds_between
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader

from .control.lookup import find
from .control.services import require_manual_runs
from .ends.records import find_open_run, name_host, read_own_records, read_records
from .ends.words import advise, describe_end
from .orchestrator.defaults import restart_policy
from .orchestrator.tasks import age_order, iteration_of


def find_job(view: Reader, term: str) -> Service:
    """Raises NotFound, BadRequest."""
    service = find(view, Service, term)
    if service.job_status is None or is_run(service):
        raise BadRequest(f"service {service.spec.name} is not a job; a job has the mode replicated-job or global-job")
    return service


def start_run(tx: Tx, term: str, *, replaces: bool) -> int:
    """Start the next run and return its number. Spec and schedule stay. Raises Conflict, and as `find_job` does."""
    job = find_job(tx, term)
    require_manual_runs(job.spec)
    if not replaces and (active := find_open_run(tx, job)) is not None:
        raise Conflict(f"run {active} of {job.spec.name} has not ended")
    number = iteration_of(job) + 1
    status = JobStatus(job_iteration=Version(index=number), last_execution=tx.now)
    tx.update(replace(job, job_status=status, released=number if CRON in job.spec.labels else -1))
    return number


def list_runs(view: Reader, job: Service, now: int) -> JobRuns:
    records = read_own_records(view, job)
    runs = [_describe_run(it) for it in records if it.subject is EndSubject.RUN]
    if (number := find_open_run(view, job)) is not None:
        crashes = [it for it in records if it.run == number and it.facts.cause in CRASHES]
        runs.append(_describe_open_run(view, job, crashes, now))
    namesakes = read_records(view, job.spec.name, stack_in(job.spec.labels))
    former = [_describe_run(it) for it in namesakes if it.subject is EndSubject.RUN and it.service_id != job.id]
    cron, policy = schedule(job.spec.labels), restart_policy(job.spec.task_template)
    following = cron.next_after(now) if cron is not None else None
    return JobRuns(
        name=job.spec.name,
        schedule=job.spec.labels.get(CRON, ""),
        next_at=rfc3339(following) if following is not None else "",
        retries_forever=policy.condition != "none" and not policy.max_attempts,
        runs=sorted(runs, key=lambda it: it.started_at),
        former_runs=former,
    )


def judge_result(cause: EndCause) -> RunResult:
    if cause is EndCause.FINISHED:
        return RunResult.SUCCEEDED
    if cause in MISSES:
        return RunResult.MISSED
    return RunResult.FAILED if cause in CRASHES else RunResult.INTERRUPTED


def find_setback(view: Reader, job: Service) -> EndRecord | None:
    """Return the newest failed attempt, or run without success, since the job's last successful run. A run that a user
    has started again is no setback."""
    for record in reversed(read_own_records(view, job)):
        cause = record.facts.cause
        if record.subject is EndSubject.RUN and cause is not EndCause.RERUN:
            return None if cause is EndCause.FINISHED else record
        if cause in CRASHES:
            return record
    return None


def _describe_run(record: EndRecord) -> ListedRun:
    return ListedRun(
        number=record.run,
        result=judge_result(record.facts.cause),
        started_at=record.started_at,
        seconds=seconds_between(record.started_at, record.ended_at),
        exit_code=record.facts.exit_code,
        cause=record.facts.cause.value,
        text=describe_end(record.facts),
        remedy=advise(record.facts, is_job=True),
        task_id=record.task_id,
        host=record.host,
        count=record.count,
        first_time=record.first_at,
    )


def _describe_open_run(view: Reader, job: Service, crashes: list[EndRecord], now: int) -> ListedRun:
    """Describe its last failed attempt, or else its newest task."""
    status = job.job_status or JobStatus()
    tasks = [it for it in view.find(Task, service_id=job.id) if it.job_iteration == status.job_iteration]
    if crashes and restart_policy(job.spec.task_template).condition != "none":
        run = replace(_describe_run(crashes[-1]), result=RunResult.RETRYING, count=1)
    elif tasks:
        newest = max(tasks, key=age_order)
        run = ListedRun(task_id=newest.id, host=name_host(view, newest.node_id), text=newest.status.err)
    else:
        run = ListedRun()
    began = status.last_execution or job.created_at
    return replace(run, number=iteration_of(job), started_at=began, seconds=seconds_between(began, rfc3339(now)))
