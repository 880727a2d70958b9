"""The problem of a scheduled job: a run finds no host, or has failed or was missed and none has succeeded since."""

from __future__ import annotations

from collections.abc import Sequence

from swarm_agent.manager.ends.timeline import describe_record
from swarm_agent.manager.job_runs import find_setback, judge_result
from swarm_agent.model.objects import Service, Task
from swarm_agent.model.service.ends import RunResult
from swarm_agent.model.service.extensions import CRON
from swarm_agent.model.states import TaskState
from swarm_agent.store.view import Reader
from swarm_client.rules.words import format_stamp

_TEXTS = {
    RunResult.FAILED: "its last run failed",
    RunResult.MISSED: "it missed a run",
    RunResult.INTERRUPTED: "its last run was cut short",
}


def find_job_problem(view: Reader, service: Service, live: Sequence[Task]) -> tuple[str, str] | None:
    """Return what is wrong, and why."""
    if CRON not in service.spec.labels:
        return None
    for task in live:
        if task.status.state is TaskState.PENDING and task.status.err:
            return "its run cannot start", task.status.err
    if (record := find_setback(view, service)) is None:
        return None
    entry = describe_record(record)
    reason = "; ".join(filter(None, (f"at {format_stamp(entry.time)}, {entry.text}", entry.remedy)))
    return _TEXTS[judge_result(record.facts.cause)], reason
