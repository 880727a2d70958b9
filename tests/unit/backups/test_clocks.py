"""Schedules, restores and retention after a clock was wrong for one backup."""

import pytest
from msgspec.structs import replace

from swarm_agent.backups.retention import expired
from swarm_agent.manager.backups import jobs
from swarm_agent.manager.clock_repair import ClockRepair
from swarm_agent.model.backup.backups import BackupState, Snapshot
from tests.unit.backups.bench import HOUR, MINUTE


async def set_clock(bench, change):
    repair = ClockRepair(bench.store, clock=lambda: bench.now, restart=bench.new_leader)
    await repair.start()
    await repair.stop()
    bench.now += change
    await repair.reconcile()
    await bench.wait(0)


@pytest.mark.parametrize("error", [48 * HOUR, -48 * HOUR], ids=["ahead", "behind"])
async def test_the_schedule_resumes_and_a_restore_takes_the_last_backup(bench, error):
    await bench.backed_up("db", schedule="@hourly")
    [first] = bench.snapshots["db"] = [replace(it, number=0) for it in bench.snapshots["db"]]  # as before release 0.7
    await bench.change(BackupState, "db", snapshots=[first], last=first)
    for change in (error, -error):
        await set_clock(bench, change)
        if not bench.orders():  # a clock that jumps ahead has missed a time
            await bench.wait(HOUR)
        await bench.finish()
        assert [it.id for it in bench.state().snapshots] == [it.id for it in bench.snapshots["db"]]
        assert jobs.find_newest_backup(bench.state()).id == bench.snapshots["db"][0].id
    assert [it.number for it in bench.state().snapshots] == [2, 1, 0]
    bench.now += 3 * HOUR
    assert bench.health().state == "overdue"


async def test_a_backup_that_failed_under_the_wrong_clock_is_tried_again(bench):
    await bench.service("db", schedule="@daily")
    await set_clock(bench, 48 * HOUR)
    await bench.finish(error="the request's time is too skewed")
    await set_clock(bench, -48 * HOUR)
    assert bench.orders() == []
    await bench.wait(5 * MINUTE)
    assert len(bench.orders()) == 1


@pytest.mark.parametrize(
    ("days", "keep", "gone"),
    [
        ([10, 12, 10], {"last": 1}, [2, 1]),
        ([7, 8, 9, 10, 12, 10], {"daily": 4}, [4, 1]),
        ([7, 8, 9, 10, 2], {"daily": 4}, [1]),
        ([20, 8, 9, 10], {"daily": 3}, [1]),
        ([1, 1, 2], {}, []),
    ],
    ids=["the newest stays", "ahead costs one day", "behind costs one day", "a wrong one expires", "no rule"],
)
def test_retention_follows_the_numbers(days, keep, gone):
    times = (f"2030-01-{day:02}T03:00:00.000000000Z" for day in days)
    series = [Snapshot(id=str(number), number=number, time=time) for number, time in enumerate(times, 1)]
    assert [it.number for it in expired(series, keep)] == gone
