"""Chooses a backup by its id or by a time. Every verb and module that takes a backup uses this. Pure.

A time means the newest backup up to its end: "2026-03-02" includes that whole day, and "03:00" that whole minute.
Nightly backups are made after midnight, so "yesterday" includes the night after it, once that is over.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Protocol, TypeVar

from .typed_times import CLOCK_SKEW, UnknownTime, format_zoned_time, parse_time
from .values import SECOND
from .words import format_stamp, parse_stamp

HELP = (
    'its id, or a time such as yesterday, "2 hours ago" or "2026-03-02 14:00" (default: the last one made or restored)'
)
NEWEST = ("", "latest", "newest")
OTHER_IDS = "; a backup has a different id in the off-site copy, so select the backup by its time"
SHORTEST_ID = 4  # characters
LAST_NIGHT = ("yesterday", "last night")
NIGHT_ENDS, MORNING = 5, 7  # hours; a cluster's night may be that of a time zone a little further west


class Listed(Protocol):
    """A backup, as the agent or the client has it."""

    @property
    def id(self) -> str:
        """Return restic's id."""

    @property
    def time(self) -> str:
        """Return the time of the data, in UTC."""


B = TypeVar("B", bound=Listed)


def read_id(term: str) -> str:
    """Return the beginning of an id for a term that is no time; "" means the newest backup."""
    return "" if term in NEWEST else term


def read_time(term: str, now: float) -> datetime | None:
    """Return the last second that a term includes, or None for an id or the newest. Raises ValueError.

    A time without a zone is in this machine's time zone."""
    if term in NEWEST or re.fullmatch(r"[0-9a-f]+", term):
        return None
    if " ".join(term.lower().split()) in LAST_NIGHT:
        morning = datetime.fromtimestamp(now).replace(hour=MORNING, minute=0, second=0, microsecond=0)
        if morning.replace(hour=NIGHT_ENDS).timestamp() <= now:
            return datetime.fromtimestamp(min(morning.timestamp() - 1, int(now))).astimezone()
        term = "yesterday"
    try:
        typed = parse_time(term, now)
    except UnknownTime:
        raise ValueError(f"{term[:80]!r} does not identify a backup; give {HELP.partition(' (')[0]}") from None
    start = typed.start // SECOND
    until = datetime.fromtimestamp(min(typed.last_second, max(int(now), start)), UTC).astimezone(typed.zone)
    if start > now + CLOCK_SKEW:
        raise ValueError(f"{term[:80]!r} cannot be the time of a backup: {format_zoned_time(until)} is in the future")
    return until


def includes_present(term: str, now: float) -> bool:
    """Return whether the term would choose a backup that is made now. Raises ValueError."""
    until = read_time(term, now)
    return term in NEWEST if until is None else until.timestamp() >= int(now)


def select_backups_until(backups: Sequence[B], until: datetime) -> list[B]:
    """Return the backups up to a time, in their order. Raises ValueError if there is none."""
    selected = [backup for backup in backups if parse_stamp(backup.time) <= until.timestamp()]
    if not selected:
        oldest = f"; the oldest listed backup is from {format_stamp(min(it.time for it in backups))}" if backups else ""
        raise ValueError(f"there is no backup up to {format_zoned_time(until)}{oldest}")
    return selected


def select_backup_by_id(backups: Sequence[B], prefix: str) -> B:
    """Return the one backup whose id begins with `prefix`. Raises ValueError."""
    selected = [backup for backup in backups if backup.id.startswith(prefix)]
    if len(prefix) < SHORTEST_ID or len({backup.id for backup in selected}) > 1:
        raise ValueError(
            f'{prefix} is too short for the id of a backup; give more characters, or a time such as "2 hours ago"'
        )
    if not selected:
        raise ValueError(f"there is no backup {prefix[:80]}")
    return selected[0]


def describe_choice(backup: Listed, until: datetime) -> str:
    """Say which backup a time has chosen, in that time's zone."""
    made = datetime.fromtimestamp(parse_stamp(backup.time), until.tzinfo)
    return f"The newest backup up to {format_zoned_time(until)} is {backup.id[:8]} of {format_zoned_time(made)}."
