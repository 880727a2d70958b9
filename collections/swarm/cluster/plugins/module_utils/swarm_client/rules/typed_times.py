"""Reads each time that a user types, in any verb or module. It accepts each time that they print. Pure."""

from __future__ import annotations

import re
from datetime import UTC, date, datetime, time, timedelta, tzinfo
from typing import NamedTuple

from .values import SECOND, UNITS

EXAMPLES = '10m, yesterday, 06:55 or "2026-01-31 14:00"'
CLOCK_SKEW = 60  # seconds by which the clocks of a laptop and a host may differ

_UNITS: dict[str, int] = {
    **UNITS,
    **dict.fromkeys(("sec", "secs", "second", "seconds"), SECOND),
    **dict.fromkeys(("min", "mins", "minute", "minutes"), UNITS["m"]),
    **dict.fromkeys(("hour", "hours"), UNITS["h"]),
    **dict.fromkeys(("day", "days"), UNITS["d"]),
    **dict.fromkeys(("w", "week", "weeks"), 7 * UNITS["d"]),
}
_DAYS = {"yesterday": -1, "today": 0, "tomorrow": 1}
_AMOUNT = re.compile(rf"([0-9]+(?:\.[0-9]+)?|an?) ?({'|'.join(_UNITS)})(?![a-z]) ?")
_DURATION = re.compile(rf"(?:{_AMOUNT.pattern})+(?P<ago>ago)?")
_TIMESTAMP = re.compile(r"@?(?P<whole>[0-9]{9,11})(\.(?P<fraction>[0-9]*))?")  # a shorter one would be before 1973
_MOMENT = re.compile(
    rf"(?P<day>{'|'.join(_DAYS)}|[0-9]{{4}}-[0-9]{{2}}-[0-9]{{2}}|(19|2[0-9])[0-9]{{6}})?"
    r"((^|[ t])(?P<hour>[0-9]{1,2}):(?P<minute>[0-9]{2})(:(?P<second>[0-9]{2})([.,](?P<fraction>[0-9]+))?)?)?"
    r" ?((utc|gmt)?(?P<offset>[+-][0-9]{2}(:?[0-9]{2})?)( [a-z]{3,5})?|(?P<zone>z|[a-z]{3,5}))?"
)


class UnknownTime(ValueError):
    """A text has the form of no time."""


class TypedTime(NamedTuple):
    """A time with the precision in which it was typed: "yesterday" is a whole day, and "06:55" a whole minute."""

    start: int  # nanoseconds since 1970
    last_second: int  # since 1970
    zone: tzinfo | None = None  # None: that of this machine


def parse_time(typed: str, now: float, *, looks_ahead: bool = False) -> TypedTime:
    """Parse a time. A plain duration is an age, unless the caller `looks_ahead`. Raises ValueError."""
    try:
        found = _parse_any_form(" ".join(typed.lower().split()), now, looks_ahead)
    except (ValueError, OverflowError, OSError) as error:
        raise ValueError(f"{typed[:80]!r} is not a valid date or time: {error}") from None
    if found is None:
        raise UnknownTime(f"{typed[:80]!r} is not a time; write {EXAMPLES}")
    return found


def parse_expiry(typed: str, now: float) -> str:
    """Return when a key or a token ends, as RFC 3339; "" for never. A plain date is in UTC. Raises ValueError."""
    text = typed.strip()
    if text.lower() in ("never", "off"):
        return ""
    is_date = re.fullmatch(r"[0-9]{4}-?[0-9]{2}-?[0-9]{2}", text)
    try:
        end = parse_time(f"{text} UTC" if is_date else text, now, looks_ahead=True)
    except UnknownTime:
        raise ValueError(f"{typed[:80]!r} is not a time; write 90d, a date such as 2030-01-31, or never") from None
    return f"{datetime.fromtimestamp(end.start // SECOND, UTC):%Y-%m-%dT%H:%M:%S}.{end.start % SECOND:09}Z"


def format_zoned_time(moment: datetime) -> str:
    """Format a time with its offset, so that it means the same on each machine."""
    return f"{moment:%Y-%m-%d %H:%M:%S} {moment.isoformat(timespec='seconds')[19:] if moment.utcoffset() else 'UTC'}"


def format_timestamp(nanoseconds: int) -> str:
    """Format a time as the API's parameters have it: in seconds since 1970."""
    return f"{nanoseconds // SECOND}.{nanoseconds % SECOND:09}"


def _parse_any_form(text: str, now: float, looks_ahead: bool) -> TypedTime | None:
    if text in ("now", "just now"):
        return _make_instant(_to_nanoseconds(now))
    if found := _DURATION.fullmatch(text):
        length = sum(round((1 if it[0] == "a" else float(it)) * _UNITS[unit]) for it, unit in _AMOUNT.findall(text))
        return _make_instant(_to_nanoseconds(now) + (length if looks_ahead and not found["ago"] else -length))
    if found := _TIMESTAMP.fullmatch(text):
        return _make_instant(int(found["whole"]) * SECOND + _read_fraction(found))
    if (found := _MOMENT.fullmatch(text)) and (found["day"] or found["hour"]):
        return _read_moment(found, now)
    if re.fullmatch(r"[0-9.]+", text):
        return None
    try:  # the rarer forms of ISO 8601, such as 20260131T140000Z
        return _make_instant(_to_nanoseconds(datetime.fromisoformat(text.upper()).timestamp()))
    except ValueError:
        return None


def _make_instant(nanoseconds: int) -> TypedTime:
    datetime.fromtimestamp(nanoseconds // SECOND, UTC)  # raises for a time that no calendar has
    return TypedTime(nanoseconds, nanoseconds // SECOND)


def _to_nanoseconds(seconds: float) -> int:
    return round(seconds * 10**6) * 1000


def _read_fraction(found: re.Match[str]) -> int:
    return int((found["fraction"] or "")[:9].ljust(9, "0"))


def _read_moment(found: re.Match[str], now: float) -> TypedTime:
    zone: tzinfo | None = UTC if found["zone"] in ("z", "utc", "gmt") else None
    if found["offset"]:
        zone = time.fromisoformat(f"00:00{found['offset']}").tzinfo
    today, word = datetime.fromtimestamp(now, zone).date(), found["day"] or "today"
    day = today + timedelta(days=_DAYS[word]) if word in _DAYS else date.fromisoformat(word)
    hour, minute, second = (int(found[name] or 0) for name in ("hour", "minute", "second"))
    start = datetime.combine(day, time(hour, minute, second), zone)
    if found["zone"] and zone is None:
        start = _apply_local_zone(start, found["zone"].upper())
    length = 1 if found["second"] else 60 if found["hour"] else 86400
    last = start + timedelta(seconds=length - 1)
    return TypedTime(int(start.timestamp()) * SECOND + _read_fraction(found), int(last.timestamp()), zone)


def _apply_local_zone(on_clock: datetime, name: str) -> datetime:
    """Return the time in this machine's zone. Other abbreviations are ambiguous: CST is in America and in China."""
    for fold in (0, 1):  # the end of summer time repeats an hour
        moment = on_clock.replace(fold=fold).astimezone()
        if (moment.tzname() or "").upper() == name:
            return moment
    raise ValueError(f"this machine's time zone is {moment.tzname()} then, not {name}; write an offset such as +01:00")
