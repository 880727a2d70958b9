"""No command deletes a backup sooner than the schedule alone would. The leader and the retention are the real ones."""

import asyncio
import re

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from swarm_agent.backups.retention import expired
from swarm_agent.model.backup.backups import BackupCause, BackupState, Snapshot
from swarm_agent.model.times import rfc3339
from swarm_client.api.errors import ClientError
from swarm_client.deploy.data.backup_plans import check_backup_labels
from swarm_client.rules.keep_rules import read_keep
from tests.unit.backups.bench import HOUR, MINUTE
from tests.unit.backups.played_hosts import new_cluster

DAY = 24 * HOUR
KEEPS = st.sampled_from(["1", "3", "daily=1", "daily=2", "daily=7,weekly=4", "hourly=2,monthly=2", "weekly=2"])
STEPS = st.one_of(
    st.tuples(st.just("hours"), st.sampled_from([1, 12, 24, 24 * 4, 24 * 8, 24 * 31])),
    st.tuples(st.just("manual"), st.sampled_from([1, 1, 2, 22])),
    st.tuples(st.sampled_from(["write", "automatic", "election"]), st.none()),
    st.tuples(st.just("restore"), st.integers(0, 9)),
    st.tuples(st.just("keep"), st.none() | KEEPS),
)


class Story:
    """Runs the steps, beside a model of the schedule alone. `alone` has the times of the backups that the model has."""

    def __init__(self, cluster, keep):
        self.cluster, self.keep = cluster, keep
        self.scheduled, self.alone, self.writes, self.manual = [], set(), [], []

    async def take(self, step, value):
        cluster = self.cluster
        cluster.now += MINUTE // 60
        if step == "hours":
            await self._pass_hours(value)
        elif step == "write":
            self.writes.append(rfc3339(cluster.now))
        elif step == "manual":
            self.manual += [await cluster.back_up() for _ in range(value)]
        elif step == "automatic":
            await cluster.change(BackupState, "db", retry_at=rfc3339(cluster.now))
        elif step == "election":
            cluster.new_leader()
        elif step == "keep":
            self.keep = value
            await cluster.update(keep=value)
        elif listed := cluster.snapshots["db"]:
            chosen = listed[value % len(listed)]
            await cluster.restore(Snapshot=chosen.id, ReplaceGeneration=cluster.volume().generation, AllowMix=True)
        await cluster.work()

    async def _pass_hours(self, hours):
        before = self.cluster.now
        await self.cluster.pass_time(hours * HOUR)
        if before // (12 * HOUR) != self.cluster.now // (12 * HOUR):
            now = rfc3339(self.cluster.now)
            self.scheduled.append(Snapshot(id=now, time=now))  # without causes, test_restic.py compares it with restic
            old = expired(self.scheduled, read_keep(self.keep) if self.keep else {})
            self.alone = {*self.alone, now} - {it.time for it in old}

    def check(self):
        promised = {it.time for it in self.manual[-20:] if it.time > rfc3339(self.cluster.now - 7 * DAY)}
        for place in (self.cluster.snapshots, self.cluster.far):
            times = {it.time for it in place["db"]}
            for write in self.writes:
                assert find_last_before(write, times) >= find_last_before(write, self.alone)
            assert times >= self.alone | promised
            assert times == {it.time for it in place["wal"]}


def find_last_before(write, times):
    return max((time for time in times if time < write), default="")


@settings(max_examples=60, deadline=None)
@given(KEEPS, st.lists(STEPS, min_size=8, max_size=30))
@example("daily=7,weekly=4", [("hours", 24), ("hours", 24), ("write", None), ("manual", 1)])
def test_no_command_removes_the_last_backup_before_a_write_sooner_than_the_schedule(keep, steps):
    async def run():
        story = Story(await new_cluster("db", "wal", schedule="0 0,12 * * *", keep=keep), keep)
        for step in steps:
            await story.take(*step)
            story.check()
        await story.cluster.store.close()

    asyncio.run(run())


async def test_the_command_says_how_long_its_backup_stays_and_what_has_expired():
    cluster = await new_cluster("db", keep="1")
    first = await cluster.type("backup db")
    assert "until 2030-01-08 02:00 UTC" in first and "No backup has expired" in first
    await cluster.pass_time(7 * DAY)
    assert f"Expired: backup {cluster.made[0].id[:8]} of 2030-01-01" in await cluster.type("backup db")
    listed = await cluster.type("backups db")
    assert "manual" in listed and "Retention: last=1" in listed


@pytest.mark.parametrize(
    ("keep", "hours", "count"), [("7", 24, 7), ("7", 24 * 31, 7), ("monthly=6", 24 * 8, 6), ("7", 1, 21)]
)
async def test_a_users_own_cron_job_keeps_its_history_within_bounds_across_the_upgrade(keep, hours, count):
    cluster = await new_cluster("db", keep=keep)
    for number in range(40):
        cluster.records_causes = number >= 8
        await cluster.pass_time(hours * HOUR)
        await cluster.back_up()
    assert len(cluster.snapshots["db"]) == count


@pytest.mark.parametrize("labels", [{"schedule": "@daily"}, {}])
async def test_a_manual_backup_displaces_none_of_an_earlier_release(labels):
    cluster = await new_cluster("db", keep="daily=1", **labels)
    cluster.records_causes = False
    earlier = await cluster.back_up()
    cluster.records_causes = True
    for _ in range(25):
        await cluster.back_up()
    assert not earlier.cause and earlier in cluster.snapshots["db"]


@pytest.mark.parametrize(("labels", "kept"), [({"keep": "1"}, 10), ({}, 15)])
async def test_automatic_backups_displace_no_other_and_expire_only_with_keep(labels, kept):
    cluster = await new_cluster("db", schedule="@daily", **labels)
    await cluster.pass_time(DAY)
    await cluster.back_up()
    for _ in range(15):
        await cluster.change(BackupState, "db", retry_at=rfc3339(cluster.now))
        await cluster.work()
    assert [it.cause for it in cluster.snapshots["db"]] == ["automatic"] * kept + ["manual", "scheduled"]


async def test_a_failed_scheduled_backup_is_tried_again_despite_a_manual_one():
    cluster = await new_cluster("db", schedule="@daily")
    cluster.failing = {"db"}
    await cluster.pass_time(DAY)
    cluster.failing = set()
    await cluster.back_up()
    await cluster.pass_time(5 * MINUTE)
    assert [it.cause for it in cluster.made] == [BackupCause.MANUAL, BackupCause.SCHEDULED]


@pytest.fixture
async def lowered():
    cluster = await new_cluster("db", schedule="@daily", keep="daily=30")
    for _ in range(5):
        await cluster.pass_time(DAY)
    await cluster.update(keep="daily=3")
    await cluster.update(keep="daily=2")
    return cluster


async def test_a_lower_keep_applies_after_a_week(lowered):
    await lowered.pass_time(6 * DAY)
    assert len(lowered.snapshots["db"]) == 6
    assert re.search(r"daily=30 .*daily=2\b.* 2030-01-13", await lowered.type("backups db"))
    await lowered.pass_time(DAY)
    assert len(lowered.snapshots["db"]) == len(lowered.far["db"]) == 2


async def test_a_corrected_keep_ends_the_grace_period(lowered):
    await lowered.update(keep="daily=30")
    assert lowered.state().former_keep is None


async def test_a_user_who_needs_the_room_can_end_the_grace_periods(lowered):
    await lowered.back_up()
    with pytest.raises(ClientError, match="nothing was changed"):
        await lowered.type("backup db --expire-now")
    assert (await lowered.type("backup db --expire-now --yes")).count("Expired: backup") == 4
    assert [it.cause for it in lowered.snapshots["db"]] == ["manual", "scheduled", "scheduled"]


@pytest.mark.parametrize(
    ("before", "after", "warns"),
    [
        ("daily=30", "daily=3", True),
        ("", "7", True),
        ("weekly=4", "9", True),
        ("7", "", False),
        ("7", "8", False),
        ("7", "x", False),
    ],
)
def test_the_plan_of_a_deployment_names_a_lower_keep(before, after, warns):
    def make_spec(keep):
        return {
            "Name": "db",
            "Labels": {"swarm.backup.repository": "cluster"} | ({"swarm.backup.keep": keep} if keep else {}),
        }

    warnings = [str(it) for it in check_backup_labels(make_spec(before), make_spec(after))]
    assert ["after 7 days" in text for text in warnings] == [True] * warns


async def test_incomplete_sets_displace_no_complete_one():
    cluster = await new_cluster("db", "wal", schedule="@daily", keep="1")
    for failing in ("", "wal", "db", "wal"):
        cluster.failing = {failing}
        await cluster.pass_time(DAY)
    for name in ("db", "wal"):
        assert [it.job for it in cluster.snapshots[name]][1:] == [cluster.made[0].job]


async def test_earlier_data_of_the_name_never_expires():
    cluster = await new_cluster("db", keep="1")
    cluster.snapshots["db"] = [earlier := Snapshot(id="a" * 64, time="2020-01-01T00:00:00Z", series="lost", job="a")]
    new = await cluster.back_up(ExpireNow=True)
    assert cluster.snapshots["db"] == [new, earlier]
