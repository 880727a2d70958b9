"""The problem of a scheduled job: a run has failed or was missed, and none has succeeded since."""

from __future__ import annotations

from swarm_agent.manager.ends.timeline import describe_record
from swarm_agent.manager.job_runs import find_setback, judge_result
from swarm_agent.model.objects import Service
from swarm_agent.model.service.ends import RunResult
from swarm_agent.model.service.extensions import CRON
from swarm_agent.store.view import Reader
from swarm_client.rules.words import moment_text

_TEXTS = {
    RunResult.FAILED: "its last run failed",
    RunResult.MISSED: "it missed a run",
    RunResult.INTERRUPTED: "its last run was cut short",
}


def find_job_problem(view: Reader, service: Service) -> tuple[str, str] | None:
    """Return what is wrong, and why."""
    if CRON not in service.spec.labels or (record := find_setback(view, service)) is None:
        return None
    entry = describe_record(record)
    reason = "; ".join(filter(None, (f"at {moment_text(entry.time)}, {entry.text}", entry.remedy)))
    return _TEXTS[judge_result(record.facts.cause)], reason
