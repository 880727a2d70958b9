"""Reads and compares the retention rules of the label swarm.backup.keep. Empty rules keep all backups."""

from __future__ import annotations

import re
from collections.abc import Mapping

PERIODS = ("last", "hourly", "daily", "weekly", "monthly", "yearly")

GRACE_DAYS = 7
"""How long an unscheduled backup stays, and how long the former rules still apply after they were lowered."""

MAX_MANUAL, MAX_AUTOMATIC = 20, 10
"""How many unscheduled backups stay for that time. A script that makes one each minute must not fill the disk."""


def read_keep(text: str) -> dict[str, int]:
    """Return the count of each period. Raises ValueError."""
    found: dict[str, int] = {}
    for part in text.split(","):
        rule = re.fullmatch(rf"(?:({'|'.join(PERIODS)})=)?([1-9][0-9]{{0,5}})", part.strip())
        if rule is None or (rule[1] or "last") in found:
            raise ValueError(
                f"{text!r} does not say how many backups to keep; write a number above 0, or e.g. daily=7,weekly=4 "
                f"with each of {', '.join(PERIODS)} at most once"
            )
        found[rule[1] or "last"] = int(rule[2])
    return found


def describe_keep(keep: Mapping[str, int]) -> str:
    """Return the rules as the label spells them."""
    return ",".join(f"{period}={count}" for period, count in keep.items()) or "all"


def merge_keep(one: Mapping[str, int], other: Mapping[str, int]) -> dict[str, int]:
    """Return the rules that keep each backup that either of these keeps."""
    if not one or not other:
        return {}
    return {period: max(one.get(period, 0), other.get(period, 0)) for period in (*one, *other)}


def is_lowered(before: Mapping[str, int], after: Mapping[str, int]) -> bool:
    """Return whether the new rules may delete a backup that the old ones keep."""
    return merge_keep(before, after) != after
