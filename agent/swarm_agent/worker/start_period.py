"""Gives a starting task more time to become healthy, and has the engine probe it often until then.

Both are settings of the container, not of the task, so no task restarts for them. Within a start period, the engine
counts no failure before the first success.

A first start on empty data is probed no earlier than under Compose. An early probe can meet a temporary server, or
create a file as root before the program does. And like Compose, the cluster never stops it for being slow.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from swarm_agent.model.objects import Task
from swarm_agent.model.service.extensions import START_WITHIN, start_within
from swarm_agent.model.times import SECOND

START_INTERVAL = SECOND
UPDATE_INTERVAL = SECOND // 4
"""For an update's task, whose wait is repeated in each slot."""
USUAL_INTERVAL, USUAL_START_INTERVAL = 30 * SECOND, 5 * SECOND  # the engine's defaults
FIRST_START_WITHIN = 365 * 86400 * SECOND
START_INTERVAL_API = (1, 44)  # engine 25; older ones probe at the usual interval


def _merge(given: Mapping[str, Any], inherited: Mapping[str, Any]) -> dict[str, Any]:
    """`inherited` is the image's check, from which the engine takes each empty field."""
    return {key: value for check in (inherited, given) for key, value in check.items() if value}


def extended(given: Mapping[str, Any], inherited: Mapping[str, Any], extra: int, interval: int) -> dict[str, Any]:
    """The container's health check with `extra` nanoseconds of start period. `interval` is for the probes of that
    period; 0 sets none."""
    effective = _merge(given, inherited)
    if effective.get("Test", ["NONE"])[0] == "NONE":
        return dict(given)
    check = {**given, "StartPeriod": effective.get("StartPeriod", 0) + extra}
    if interval and "StartInterval" not in effective:
        check["StartInterval"] = min(interval, effective.get("Interval", interval))
    return check


def find_first_probe(given: Mapping[str, Any], inherited: Mapping[str, Any]) -> int:
    """Return the nanoseconds until a plain container's first probe, but no more than the usual interval."""
    check = _merge(given, inherited)
    if check.get("StartPeriod"):
        return int(min(check.get("StartInterval", USUAL_START_INTERVAL), USUAL_INTERVAL))
    return int(min(check.get("Interval", USUAL_INTERVAL), USUAL_INTERVAL))


def extend(
    task: Task, body: dict[str, Any], image: Mapping[str, Any], api_version: tuple[int, int], *, is_first: bool
) -> None:
    """Change the body that creates a container. `image` is the image's `Config`."""
    given, inherited = body.get("Healthcheck", {}), image.get("Healthcheck") or {}
    extra, interval = start_within(task.service_labels), UPDATE_INTERVAL if task.update else START_INTERVAL
    if is_first:
        extra = extra if START_WITHIN in task.service_labels else FIRST_START_WITHIN
        interval = find_first_probe(given, inherited)
    if extra and (check := extended(given, inherited, extra, interval if api_version >= START_INTERVAL_API else 0)):
        body["Healthcheck"] = check
