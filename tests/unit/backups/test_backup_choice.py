"""Which backup an id or a time means."""

import time

import pytest

from swarm_client.api.errors import ClientError
from swarm_client.api.polling import ignore
from swarm_client.resources.backup_jobs import Backup
from swarm_client.resources.backup_lists import BackupList, choose_together
from swarm_client.rules.backup_choice import read_time
from swarm_client.rules.typed_times import format_zoned_time
from swarm_client.rules.words import parse_stamp

NOW = parse_stamp("2026-03-29T22:30:00Z")  # in Berlin, just after the day on which summer time began


@pytest.fixture(autouse=True)
def in_berlin():
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        time.tzset()
        yield
    time.tzset()


def make_list(volume, *days, series="own", jobs="job"):
    """Return a list with a backup on each of these days of January 2020, the newest first."""
    backups = [
        Backup(f"{volume}{day:02}", f"2020-01-{day:02}T03:00:04Z", json={"Series": series, "Job": f"{jobs}{day}"})
        for day in days
    ]
    return BackupList(volume, "own", backups[0].id if series == "own" else "", tuple(backups))


@pytest.mark.parametrize(
    ("term", "until"),
    [
        ("Yesterday", "2026-03-29 23:59:59 +02:00"),
        ("yesterday UTC", "2026-03-28 23:59:59 UTC"),
        ("yesterday 1:30", "2026-03-29 01:30:59 +01:00"),
        ("today", "2026-03-30 00:30:00 +02:00"),
        ("00:10", "2026-03-30 00:10:59 +02:00"),
        ("2 hours ago", "2026-03-29 22:30:00 +02:00"),
        ("a day ago", "2026-03-28 23:30:00 +01:00"),
        ("2026-03-02", "2026-03-02 23:59:59 +01:00"),
        ("2026-03-02T03:00:04.123456789Z", "2026-03-02 03:00:04 UTC"),
        ("2026-03-02 14:00 -0530", "2026-03-02 14:00:59 -05:30"),
    ],
)
def test_a_time_includes_its_last_second_and_its_text_means_the_same(term, until):
    assert format_zoned_time(read_time(term, NOW)) == until == format_zoned_time(read_time(until, NOW))


@pytest.mark.parametrize("term", ["yesterday", "Last  night"])
@pytest.mark.parametrize(
    ("now", "until"),
    [
        ("2026-03-29T02:59:00Z", "2026-03-28 23:59:59 +01:00"),
        ("2026-03-29T03:00:00Z", "2026-03-29 05:00:00 +02:00"),
        ("2026-03-29T21:59:00Z", "2026-03-29 06:59:59 +02:00"),
    ],
)
def test_yesterday_includes_last_night_once_that_is_over(term, now, until):
    assert format_zoned_time(read_time(term, parse_stamp(now))) == until


@pytest.mark.parametrize("term", ["yesterdy", " ", "utc", "2 hors", "14:00", "2026-02-30", "9" * 30 + " days ago"])
def test_a_typo_or_the_future_chooses_nothing(term):
    with pytest.raises(ValueError, match=r"does not identify a backup|cannot be the time|not a valid date"):
        read_time(term, NOW)


def test_a_time_takes_the_newest_backup_up_to_it_and_never_a_later_one():
    backups, told = make_list("db", 9, 5, 3), []
    assert [backups.choose_backup(it, told.append).id for it in ("2020-01-08", "latest", "db03")] == [
        "db05",
        "db09",
        "db03",
    ]
    assert told == ["The newest backup up to 2020-01-08 23:59:59 +01:00 is db05 of 2020-01-05 04:00:04 +01:00."]
    with pytest.raises(ClientError, match=r"oldest.*2020-01-03"):
        backups.choose_backup("2020-01-02", ignore)
    with pytest.raises(ClientError, match="2 hours ago"):
        backups.choose_backup("2d", ignore)


@pytest.mark.parametrize("term", ["", "yesterday"])
def test_earlier_data_of_the_name_needs_its_id(term):
    with pytest.raises(ClientError, match="no backup"):
        make_list("db", 3, series="other").choose_backup(term, ignore)


def test_volumes_that_are_saved_together_come_from_one_instant():
    lists = [make_list("db", 9, 5, 3), make_list("ee", 9, 3), make_list("ff", 4, 2, jobs="other")]
    assert {it.id for it in choose_together(lists, "ee03", ignore).values()} == {"db03", "ee03", "ff02"}
    with pytest.raises(ClientError, match=r"volume ee .*instant .*db05"):
        choose_together(lists, "db05", ignore)


def test_a_volume_whose_backups_began_later_or_have_ended_is_left_out():
    lists = [make_list("aa", 5), make_list("db", 9, 5, 3)]
    for term, expected in (("latest", "db09"), ("2020-01-04", "db03")):
        assert [it.id for it in choose_together(lists, term, ignore).values()] == [expected]
    lists[0].health["Failed"] = True
    with pytest.raises(ClientError, match=r"volume aa .*instant"):
        choose_together(lists, "latest", ignore)
