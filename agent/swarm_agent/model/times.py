"""Times and durations as the Engine API writes them."""

from __future__ import annotations

import datetime
import functools
import time

SECOND = 1_000_000_000


def rfc3339(ns: int) -> str:
    """Nanoseconds since the epoch as RFC 3339 in UTC with nine decimals, as Go prints them (trailing zeros kept)."""
    seconds, rest = divmod(ns, SECOND)
    return f"{_to_seconds(seconds)}.{rest:09d}Z"


@functools.lru_cache(maxsize=16)  # a manager formats thousands of timestamps per second
def _to_seconds(seconds: int) -> str:
    return f"{datetime.datetime.fromtimestamp(seconds, datetime.UTC):%Y-%m-%dT%H:%M:%S}"


def parse_rfc3339(text: str) -> int:
    """Nanoseconds since the epoch. Raises ValueError on anything that is not RFC 3339."""
    head, _, tail = text.partition(".")  # datetime would drop the nanoseconds
    if not tail:
        return int(datetime.datetime.fromisoformat(text).timestamp()) * SECOND
    zone = tail.lstrip("0123456789")
    digits = tail.removesuffix(zone)
    whole = int(datetime.datetime.fromisoformat(head + (zone or "Z")).timestamp())
    return whole * SECOND + int(digits[:9].ljust(9, "0"))


def seconds_between(start: str, end: str) -> float:
    """Seconds from `start` to `end` (RFC 3339, UTC), with microsecond precision; 0 if `end` is earlier."""
    between = datetime.datetime.fromisoformat(end) - datetime.datetime.fromisoformat(start)
    return max(0.0, between.total_seconds())


def now() -> str:
    """The current wall-clock time as RFC 3339. For drivers only; pure code takes the time as an argument."""
    return rfc3339(time.time_ns())
