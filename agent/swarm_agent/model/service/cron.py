"""Cron expressions: when a scheduled job runs next. Pure; times are nanoseconds since the epoch.

The five fields of crontab(5), or @hourly, @daily, @weekly, @monthly, @yearly. When both day fields are restricted (they
do not begin with `*`), a day that satisfies either of them counts.

The zone is UTC, unless the expression begins with one: `CRON_TZ=Europe/Berlin 30 2 * * *`. A time that daylight saving
skips is due as if the clocks had not changed yet, and a time that it repeats is due the first time. A schedule for all
24 hours means an interval, so it also runs through the repeated hour.

Compose's jobs follow Vixie cron there, as in Docker Engine (moby's daemon/internal/jobs/cron.go). A minute or an hour
that begins with `*` just follows the clock. Any other schedule makes up for a skipped time right after the change.

cronsim reads the fields. Its iterator is not used, because it has only Vixie's rule for daylight saving.
"""

from __future__ import annotations

import datetime
import functools
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from cronsim import CronSim, CronSimError

from swarm_agent.model.times import SECOND

_ZONE = re.compile(r"\s*(?:CRON_)?TZ=(\S*)")
_EPOCH = datetime.datetime(1970, 1, 1)
_MACROS = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
}
_FIELDS = "minute 0-59, hour 0-23, day of month 1-31, month 1-12, day of week 0-7"
_MINUTE, _HOUR, _DAY = 60 * SECOND, 3600 * SECOND, 86400 * SECOND
_SEARCH = 9 * 366 * _DAY  # two 29 Februaries are at most eight years apart (2096, 2104)


def _load_zone(name: str) -> datetime.tzinfo:
    from .zones import find_zone  # a worker does not need zoneinfo in its memory

    return find_zone(name)


@dataclass(frozen=True, slots=True)
class Schedule:
    """A parsed cron expression: the minutes at which a job is due."""

    minutes: frozenset[int]
    hours: frozenset[int]
    months: frozenset[int]
    matches_day: Callable[[datetime.date], bool]
    zone: datetime.tzinfo = datetime.UTC
    has_wildcard: bool = False
    follows_vixie: bool = False

    @classmethod
    @functools.lru_cache(maxsize=256)
    def parse(cls, text: str) -> Schedule:
        """Parse an expression. Raises ValueError for an invalid field or zone, or a date that never occurs."""
        prefix = _ZONE.match(text)
        zone, fields = (_load_zone(prefix[1]), text[prefix.end() :]) if prefix else (datetime.UTC, text)
        words = _MACROS.get(fields.strip().lower(), fields).split()
        if len(words) != 5:
            raise ValueError(
                f"{text!r} is not a schedule: {len(words)} fields instead of five ({_FIELDS}); "
                "a time zone comes first, as CRON_TZ=Europe/Berlin"
            )
        if re.search("[Ll#]", words[2] + words[4]):  # cronsim's additions to crontab(5), which Docker lacks
            raise ValueError(f"{text!r} is not a schedule: the days cannot have L or #")
        try:
            read = CronSim(" ".join(words), _EPOCH)
        except CronSimError as error:
            rules = f"the fields are {_FIELDS}; a range must ascend, and a day must exist in one of the months"
            raise ValueError(f"{text!r} is not a schedule: {str(error).lower()} ({rules})") from None
        wildcard = words[0].startswith("*") or words[1].startswith("*")
        minutes, hours, months = map(frozenset, (read.minutes, read.hours, read.months))
        found = cls(minutes, hours, months, read.match_day, zone, wildcard)
        # A search of nine years from 1970 covers every day of the year and every weekday.
        if found.next_after(0) is None:
            raise ValueError(f"{text!r} never matches: no such day in any of these months")
        return found

    def next_after(self, now: int) -> int | None:
        """The first due minute strictly after `now`, or None if there is none."""
        return next(self._due(now, now + _SEARCH, backward=False), None)

    def last_before(self, start: int, now: int) -> int | None:
        """The last minute that is due after `start` and not after `now`; None when there is none."""
        return next(self._due(start, now, backward=True), None)

    def iterate_between(self, start: int, end: int) -> Iterator[int]:
        """Yield the minutes that are due after `start` and not after `end`, in order."""
        return self._due(start, end, backward=False)

    def _due(self, start: int, end: int, *, backward: bool) -> Iterator[int]:
        days = range(start - start % _DAY, end + 1, _DAY) if self.minutes else range(0)
        for day in reversed(days) if backward else days:
            local_days = (day,) if self.zone is datetime.UTC else (day - _DAY, day, day + _DAY)
            first, last = max(day, start + 1), min(day + _DAY - 1, end)
            found: set[int] = set()
            for local_day in filter(self._is_due_on, local_days):
                found.update(at for at in self._list_times(local_day) if first <= at <= last)
            yield from sorted(found, reverse=backward)

    def _list_times(self, local_day: int) -> list[int]:
        """Return the due times of a day of the zone's calendar."""
        on_clock = [local_day + hour * _HOUR + minute * _MINUTE for hour in self.hours for minute in self.minutes]
        offset = self._read_offset(local_day)
        if offset == self._read_offset(local_day + _DAY, fold=1):  # the clocks do not change
            return [at - offset for at in on_clock]
        if self.follows_vixie:
            return [due for at in on_clock for due in self._resolve_as_vixie(at)]
        times = [at - self._read_offset(at) for at in on_clock]
        if len(self.hours) == 24:
            times += [at - min(self._read_offset(at), self._read_offset(at, fold=1)) for at in on_clock]
        return times

    def _resolve_as_vixie(self, on_clock: int) -> list[int]:
        while self._read_offset(on_clock) < self._read_offset(on_clock, fold=1):  # the clocks skip this minute
            if self.has_wildcard:
                return []
            on_clock += _MINUTE
        return [on_clock - self._read_offset(on_clock, fold) for fold in ((0, 1) if self.has_wildcard else (0,))]

    def _read_offset(self, on_clock: int, fold: int = 0) -> int:
        """Return how far the zone is ahead of UTC. Within a change, `fold` 0 gives the old offset and 1 the new one."""
        moment = _EPOCH + datetime.timedelta(seconds=on_clock // SECOND)
        offset = self.zone.utcoffset(moment.replace(fold=fold)) or datetime.timedelta()
        return int(offset.total_seconds()) * SECOND

    def _is_due_on(self, day: int) -> bool:
        date = datetime.datetime.fromtimestamp(day // SECOND, datetime.UTC)
        return date.month in self.months and self.matches_day(date)


NEVER = Schedule(frozenset(), frozenset(), frozenset(), lambda date: False)
