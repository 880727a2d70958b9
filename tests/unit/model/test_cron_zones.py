"""Schedules with a time zone."""

import datetime
import itertools
import zoneinfo

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarm_agent.model.service.cron import Schedule
from swarm_agent.model.times import SECOND, parse_rfc3339, rfc3339

# They change by an hour, by half an hour, by two hours, at midnight, before it, backwards, and never.
ZONES = st.sampled_from([
    "Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "Antarctica/Troll", "America/Santiago",
    "America/Havana", "America/Nuuk", "Europe/Dublin", "Pacific/Chatham", "Asia/Kathmandu",
])  # fmt: skip
DAY = 86400 * SECOND


def find_new_year(zone, year):
    return int(datetime.datetime(year, 1, 1, tzinfo=zoneinfo.ZoneInfo(zone)).timestamp()) * SECOND - 1


def find_changes(zone, year):
    """Return the start of each span of 24 hours in which the clocks change."""
    days = range(find_new_year(zone, year), find_new_year(zone, year + 1), DAY)
    offsets = [datetime.datetime.fromtimestamp(it // SECOND, zoneinfo.ZoneInfo(zone)).utcoffset() for it in days]
    return [day for day, (old, new) in zip(days, itertools.pairwise(offsets), strict=False) if old != new]


@given(ZONES, st.sampled_from([2025, 2027, 2041]), st.sampled_from([23, 0, 1, 2, 3, 12]), st.integers(0, 59))
def test_a_daily_job_runs_once_for_each_day_of_the_year(zone, year, hour, minute):
    cron = Schedule.parse(f"CRON_TZ={zone} {minute} {hour} * * *")
    runs = list(cron.iterate_between(find_new_year(zone, year), find_new_year(zone, year + 1)))
    local = [datetime.datetime.fromtimestamp(it // SECOND, zoneinfo.ZoneInfo(zone)) for it in runs]
    assert len(runs) == 365 and sum((it.hour, it.minute) != (hour, minute) for it in local) <= 1
    for earlier, later in itertools.pairwise(runs):
        if later - earlier != DAY:
            assert abs(later - earlier - DAY) <= DAY // 12
            assert cron.next_after(earlier) == later and cron.last_before(0, later - 1) == earlier


@given(ZONES, st.sampled_from([2025, 2027]), st.sampled_from([5, 15, 30]))
def test_an_interval_keeps_its_length_through_a_change(zone, year, minutes):
    cron = Schedule.parse(f"TZ={zone} */{minutes} * * * *")
    for day in find_changes(zone, year):
        runs = cron.iterate_between(day - DAY, day + 2 * DAY)
        assert {later - earlier for earlier, later in itertools.pairwise(runs)} == {minutes * 60 * SECOND}


@pytest.mark.parametrize(
    ("text", "after", "due"),
    [
        ("CRON_TZ=Europe/Berlin 30 2 * * *", "2026-03-29T00:00", "2026-03-29T01:30"),
        ("CRON_TZ=Europe/Berlin 30 2 * * *", "2026-10-25T00:00", "2026-10-25T00:30"),
        ("CRON_TZ=Europe/Berlin 30 2 * * *", "2026-10-25T00:30", "2026-10-26T01:30"),
        ("TZ=asia/tokyo @weekly", "2026-01-01T00:00", "2026-01-03T15:00"),
    ],
)
def test_the_next_time(text, after, due):
    assert rfc3339(Schedule.parse(text).next_after(parse_rfc3339(f"{after}:00Z")))[:16] == due


@pytest.mark.parametrize(
    ("zone", "advice"),
    [("Europe/Berln", r"Europe/Berlin\?"), ("Tokyo", r"Asia/Tokyo\?"), ("", "such as"), ("localtime", "such as")],
)
def test_a_wrong_zone_is_refused_with_advice(zone, advice):
    with pytest.raises(ValueError, match=rf"'{zone}'.* time zone.*{advice}"):
        Schedule.parse(f"CRON_TZ={zone} @daily")


def test_a_host_needs_no_zones_of_its_own():
    zoneinfo.reset_tzpath([])
    try:
        assert str(Schedule.parse("CRON_TZ=Africa/Lome @daily").zone) == "Africa/Lome"
    finally:
        zoneinfo.reset_tzpath()
