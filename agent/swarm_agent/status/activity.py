"""What a service does now, in a word. web/src/model.ts has the same rule."""

from __future__ import annotations

import enum
from collections import Counter
from collections.abc import Iterable

from swarm_client.rules.words import format_count


class Activity(enum.StrEnum):
    """Each value completes "the service is"."""

    RUNNING = "running"
    NOT_RUNNING = "not running"
    UNFINISHED = "unfinished"  # a job whose tasks wait, or have failed
    STOPPED = "stopped"
    SCHEDULED = "scheduled"
    DONE = "done"
    IDLE = "idle"  # a job without a schedule and without tasks
    NO_HOST = "on no host"  # a global service that no host suits


def judge_activity(mode: str, wanted: int, running: int, completed: int, schedule: str) -> Activity:
    """The arguments are fields of a `ServiceRow`."""
    if mode.endswith("job"):
        if running > completed:
            return Activity.RUNNING
        if wanted > completed:
            return Activity.UNFINISHED
        return Activity.SCHEDULED if schedule else Activity.DONE if completed else Activity.IDLE
    if wanted:
        return Activity.RUNNING if running else Activity.NOT_RUNNING
    return Activity.DONE if completed else Activity.NO_HOST if mode == "global" else Activity.STOPPED


def describe_activities(activities: Iterable[Activity]) -> str:
    """Return a sentence such as "4 services are running and 1 is stopped"."""
    counts = Counter(activities)
    if not counts:
        return "The cluster is ready, and no services are declared"
    first, *others = (it for it in Activity if counts[it])
    if not others:
        return f"The service is {first}" if counts[first] == 1 else f"All {counts[first]} services are {first}"
    parts = [format_count(counts[first], f"service is {first}", f"services are {first}")]
    parts += (format_count(counts[it], f"is {it}", f"are {it}") for it in others)
    return f"{', '.join(parts[:-1])} and {parts[-1]}"
