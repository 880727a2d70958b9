"""One parser reads each time that a user types, and accepts each time that we print."""

import argparse
import re
import time
from datetime import UTC, datetime
from pathlib import Path

import pytest

from swarm_agent.model.times import SECOND, parse_rfc3339, rfc3339
from swarm_cli.cluster import screen
from swarm_cli.project import logs
from swarm_cli.project.stack import age, format_local_time
from swarm_client.rules import backup_choice
from swarm_client.rules.typed_times import format_zoned_time, parse_expiry, parse_time
from swarm_client.rules.words import format_age, format_stamp, parse_stamp

ROOT = Path(__file__).parents[3]
BERLIN = "CET-1CEST,M3.5.0,M10.5.0/3"
NOW = parse_stamp("2027-01-03T12:00:00Z")


@pytest.fixture(autouse=True)
def zone(request):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", getattr(request, "param", BERLIN))
        time.tzset()
        yield
    time.tzset()


@pytest.mark.parametrize("zone", [BERLIN, "UTC0", "<-03>3", "<+0545>-5:45", "CST-8", "ChST-10"], indirect=True)
@pytest.mark.parametrize("stamp", ["2026-10-25T00:30:00Z", "2026-10-25T01:30:00Z"])  # both are 02:30 in Berlin
def test_each_printed_time_means_the_same_in_each_option(zone, stamp):
    at, local = parse_rfc3339(stamp), datetime.fromisoformat(stamp).astimezone()
    of_page = f"{local:%Y-%m-%d %H:%M:%S} UTC{local.isoformat()[19:]}"
    of_docker = f"{local:%Y-%m-%d %H:%M:%S.%f} {local:%z} UTC"
    cut = stamp, f"{stamp[:16]}Z", f"{stamp[:16].replace('T', ' ')} UTC"
    formatted = rfc3339(at), format_stamp(stamp), format_local_time(stamp), format_zoned_time(local), local.isoformat()
    for text in (*formatted, *cut, of_page, of_docker):
        assert logs._time(text) == parse_rfc3339(parse_expiry(text, NOW)) == at, text
        assert 0 <= backup_choice.read_time(text, NOW).timestamp() - at / SECOND < 60, text


@pytest.mark.parametrize("zone", ["UTC0"], indirect=True)
def test_each_format_of_a_date_in_the_sources_is_accepted(zone):
    patterns = "agent/swarm_agent/**/*.py", "client/swarm_cli/**/*.py", "collections/swarm/**/*.py", "playbooks/*.yml"
    sources = "".join(file.read_text() for pattern in patterns for file in ROOT.glob(pattern))
    formats = set(re.findall(r"(?:%[mdbB][-/. ]+)*%Y(?:[-/:. T]?%[a-zA-Z])*(?:Z| UTC)?", sources))
    days, midnight = [it for it in formats if "%d" in it], datetime(2026, 3, 2, tzinfo=UTC)
    assert len(days) > 5
    for form in days:
        assert parse_time(format(midnight, form), NOW).start == midnight.timestamp() * SECOND, form


@pytest.mark.parametrize("seconds", [0, 300, 7200, 3 * 86400])
def test_each_printed_age_is_accepted(seconds, monkeypatch):
    monkeypatch.setattr(time, "time", lambda: NOW)
    at = int(NOW - seconds) * SECOND
    ages = format_age(seconds), age(rfc3339(at))
    for text in (*ages, *(f"{it} ago" for it in ages), screen.age(rfc3339(at), int(NOW) * SECOND)):
        assert logs._time(text) == at, text


@pytest.mark.parametrize(
    ("typed", "stamp"),
    [
        ("yesterday", "2027-01-01T23:00:00Z"),
        ("06:55", "2027-01-03T05:55:00Z"),
        ("20270103", "2027-01-02T23:00:00Z"),
        ("2027-01-03T06", "2027-01-03T05:00:00Z"),
        ("2026-W53-7", "2027-01-02T23:00:00Z"),
        ("2027-01-03T06:55:01.123456789Z", "2027-01-03T06:55:01.123456789Z"),
        ("1767225600", "2026-01-01T00:00:00Z"),
        ("1767225600.5", "2026-01-01T00:00:00.5Z"),
        ("1h 30m", "2027-01-03T10:30:00Z"),
        ("1.5d500ms", "2027-01-01T23:59:59.5Z"),
    ],
)
def test_a_time_begins_at(typed, stamp):
    assert parse_time(typed, NOW).start == parse_rfc3339(stamp)


@pytest.mark.parametrize(
    "typed",
    ["30", "2027", "0655", "1.5", "20271340", "1767225600000", "", "25:00", "3/1/2027", "06:55 EST", "6:55 pm", "3mo"],
)
def test_an_unclear_time_is_refused(typed):
    with pytest.raises(argparse.ArgumentTypeError):
        logs._time(typed)


def test_an_expiry_looks_ahead_and_its_date_is_in_utc():
    ends = [parse_expiry(typed, NOW)[:16] for typed in ("2d", "2030-01-31", "tomorrow 9:00", "never")]
    assert ends == ["2027-01-05T12:00", "2030-01-31T00:00", "2027-01-04T08:00", ""]
