"""The labels of jobs that no update starts. The agent and its clients share them. Pure."""

from __future__ import annotations

from collections.abc import Mapping

CRON, MISSED, OVERLAP = "swarm.job.cron", "swarm.job.missed", "swarm.job.overlap"
MANUAL, COMPOSE_JOB = "swarm.job.manual", "swarm.job.compose"
ON_DEMAND = "@manual"  # the schedule that is never due


def keep_waiting(present: Mapping[str, str], wanted: Mapping[str, str]) -> dict[str, str]:
    """Return a job's new labels. One that loses its schedule gets ON_DEMAND, or else each update would run it."""
    return {CRON: ON_DEMAND, **wanted} if CRON in present else dict(wanted)


def describe_left_job(command: str) -> str:
    """Explain what to do about a job that has outlived its deployment. `command` ends it."""
    return (
        f"a migration may hold locks, and is never stopped unasked. Wait for it, or end it with {command}. "
        "Its last query may keep running; if the locks stay, restart the database"
    )
