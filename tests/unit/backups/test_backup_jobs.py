"""The leader's side of backups: the real API, store and loop. The tests move the clock and play the hosts."""

import random
import re

import pytest
from msgspec.structs import replace

from swarm_agent.manager.volumes import records
from swarm_agent.model.backup.backups import BackupState, Snapshot
from swarm_agent.model.objects import Node
from swarm_agent.model.times import SECOND
from swarm_agent.model.volume.volume_messages import DataOrigin, Found, Marker, MarkerState, SetAside, VolumeReport
from swarm_agent.model.volume.volumes import FailedArrival, HostVolumes, Volume, VolumeState
from tests.unit.backups.bench import HOUR, MINUTE, V1

# --- declarations ----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("names", "backup", "error"),
    [
        (["db"], {"password": "other"}, r"swarm\.backup\.password .*not exist"),
        (
            ["db"],
            {"repository": "s3:https://s3.example.com/b", "keys": "password"},
            r"secret password .*AWS_ACCESS_KEY_ID",
        ),
        (["db"], {"volumes": "/other"}, r"swarm\.backup\.volumes.* /other"),
        (["db", "wal"], {"command": "dump"}, "2 volumes"),
    ],
)
async def test_labels_that_cannot_work_are_refused_at_once(bench, names, backup, error):
    assert re.search(error, await bench.service(*names, status=400, **backup))


async def test_two_services_cannot_back_up_one_volume(bench):
    await bench.service("db")
    assert re.search(
        r"service app .*volume db.*swarm\.backup\.volumes", await bench.service("db", name="other", status=400)
    )


async def test_the_password_cannot_be_removed_while_a_service_needs_it(bench):
    await bench.service("db")
    assert re.search(r"'password'.* backups .*app", await bench.call("DELETE", "/secrets/password", status=400))


async def test_a_removed_service_leaves_its_backups_without_a_schedule(bench):
    await bench.backed_up("db", schedule="@hourly")
    await bench.call("DELETE", "/services/app")
    await bench.wait(48 * HOUR)
    assert (bench.orders(), bench.health().state) == ([], "ok")
    assert (await bench.restore(To="copy"))["Job"]


# --- the schedule ----------------------------------------------------------------------------------------------------


async def test_only_the_owner_gets_the_secrets_and_only_during_a_job(bench):
    await bench.service("db", schedule="0 3 * * *")
    await bench.wait(HOUR - 1)
    assert (bench.orders(), bench.health().state) == ([], "waiting")
    await bench.wait(1)
    ((part,),) = [order.parts for order in bench.orders()]
    assert (part.access.repository, part.access.password) == ("/mnt/backups/db", b"hunter2")
    assert bench.orders("host2") == []
    await bench.finish()
    assert (bench.orders(), bench.health().state) == ([], "ok")


async def test_missed_times_give_one_backup(bench):
    await bench.service("db", schedule="@hourly")
    bench.now += 5 * HOUR
    assert bench.health().state == "overdue"
    await bench.wait(0)
    await bench.finish()
    await bench.wait(MINUTE)
    assert (bench.orders(), bench.health().state) == ([], "ok")


async def test_a_failed_backup_is_tried_three_times_and_then_overdue(bench):
    await bench.service("db", schedule="0 3 * * *")
    await bench.wait(HOUR)
    for _ in range(3):
        await bench.finish(error="no\x1b[2Jroom")
        assert bench.orders() == []
        await bench.wait(5 * MINUTE)
    assert (bench.orders(), bench.health().problem) == ([], "the last backup failed: no [2Jroom")
    await bench.wait(HOUR)
    assert (bench.health().overdue, bench.health().last) == (True, None)
    await bench.wait(23 * HOUR)
    await bench.finish()
    assert (bench.health().state, bench.health().overdue) == ("ok", False)


async def test_a_backup_fails_while_the_owner_is_down(bench):
    await bench.service("db", schedule="@hourly")
    await bench.power("host1", "down")
    await bench.wait(HOUR)
    assert re.search(r"host1.* down", bench.health().problem)


async def test_a_job_survives_a_new_leader_and_a_short_fault_but_not_a_long_one(bench):
    await bench.service("db")
    await bench.call("POST", f"{V1}/volumes/db/backups")
    orders = bench.orders()
    bench.new_leader()
    await bench.power("host1", "down")
    await bench.wait(10 * SECOND)
    assert bench.orders() == orders
    await bench.wait(MINUTE)
    assert (bench.orders(), bench.health().state) == ([], "failed")


async def test_the_volumes_of_a_task_share_one_job(bench):
    await bench.service("db", "wal", schedule="@hourly")
    await bench.wait(HOUR)
    assert [[part.name for part in order.parts] for order in bench.orders()] == [["db", "wal"]]
    await bench.call("DELETE", f"{V1}/volumes/wal/backups")
    await bench.wait(10 * MINUTE)
    assert bench.orders() == []


async def test_another_host_cannot_report_a_backup(bench):
    await bench.service("db")
    await bench.call("POST", f"{V1}/volumes/db/backups")
    await bench.finish(sender="host2")
    assert (bench.health().running, bench.health().last) == (True, None)


async def test_only_the_first_backup_may_create_the_repository(bench):
    await bench.service("db")
    for request, allowed in (({}, True), ({}, False), ({"Init": True}, True)):
        await bench.call("POST", f"{V1}/volumes/db/backups", request)
        assert bench.state().job.may_create is allowed
        await bench.finish()


async def test_a_volume_that_starts_empty_begins_a_new_series(bench):
    await bench.backed_up("db")
    await bench.store.update(lambda tx: records.replace_data(tx, "db", "host1", DataOrigin.EMPTY, rng=random.Random()))
    await bench.change(Volume, "db", state=VolumeState.READY, origin=DataOrigin.NONE)  # before the loop looks
    assert bench.state().series != bench.snapshots["db"][0].series
    assert "earlier data" in await bench.restore(To="copy", status=404)


# --- restores --------------------------------------------------------------------------------------------------------


async def test_a_restore_needs_consent_for_the_present_generation(bench):
    await bench.backed_up("db")
    assert "ReplaceGeneration" in await bench.restore(status=409)
    assert re.search(r"volume db .*changed", await bench.restore(ReplaceGeneration=0, status=409))
    assert not (await bench.restore(DryRun=True))["Job"]
    assert bench.orders() == []


async def test_a_restore_commits_after_the_download_and_ends_after_the_installation(bench):
    await bench.backed_up("db")
    job = (await bench.restore(ReplaceGeneration=1))["Job"]
    assert bench.volume().generation == 1
    await bench.finish()
    assert (bench.volume().generation, bench.volume().copy_id, bench.state().job.id) == (2, job, job)
    assert [(order.id, order.parts) for order in bench.orders()] == [(job, [])]
    await bench.change(Volume, "db", state=VolumeState.READY, origin=DataOrigin.NONE, copy_id="")
    assert (bench.orders(), bench.state().outcomes[0].job, bench.state().outcomes[0].error) == ([], job, "")


async def test_a_failed_restore_changes_nothing(bench):
    await bench.backed_up("db")
    before = bench.volume()
    await bench.restore(ReplaceGeneration=1)
    await bench.finish(error="no room")
    assert (bench.volume(), bench.state().outcomes[0].error, bench.health().state) == (before, "no room", "ok")


async def test_a_restore_does_not_replace_data_that_moved_meanwhile(bench):
    await bench.backed_up("db")
    await bench.restore(ReplaceGeneration=1)
    await bench.change(Volume, "db", generation=2, node_id="host2")
    assert (bench.orders(), bench.volume().node_id) == ([], "host2")
    assert "moved or replaced" in bench.state().outcomes[0].error


async def test_a_restore_from_an_outdated_store_does_not_replace_newer_data(bench):
    await bench.backed_up("db")
    await bench.restore(ReplaceGeneration=1)
    newer = Found(name="db", marker=Marker(id="db", generation=2, state=MarkerState.OPEN))
    await bench.store.update(lambda tx: tx.create(HostVolumes(id="host1", report=VolumeReport(volumes=[newer]))))
    await bench.finish()
    assert bench.volume().generation == 1
    assert "newer data" in bench.state().outcomes[0].error


async def test_a_restore_to_a_new_volume_never_takes_an_existing_name(bench):
    await bench.backed_up("db")
    assert "volume wal exists" in await bench.restore(To="wal", status=409)
    await bench.restore(To="copy", Node="host2")
    await bench.store.update(lambda tx: tx.create(Volume(id="copy", name="copy")))
    await bench.finish("host2")
    assert (bench.volume("copy").node_id, bench.volume().generation) == ("", 1)
    assert "volume copy exists" in bench.state().outcomes[0].error


async def test_a_recovery_keeps_the_volumes_of_a_task_together(bench):
    await bench.backed_up("db", "wal")
    assert re.search(r"host1 .*swarm volume move", await bench.call("GET", f"{V1}/recovery/host1", status=409))
    await bench.power("host1", "down")
    plan = await bench.call("GET", f"{V1}/recovery/host1")
    assert [it["Volume"] for it in plan] == ["db", "wal"]
    assert plan[0]["Hostname"] == plan[1]["Hostname"] != "host1"
    await bench.restore(Node="host3", ReplaceGeneration=1)
    assert "on host3" in await bench.restore("wal", Node="host2", ReplaceGeneration=1, status=409)
    await bench.finish("host3")
    assert (bench.volume().node_id, bench.volume().generation) == ("host3", 2)


async def test_a_recovery_finds_the_volumes_of_a_removed_node(bench):
    await bench.backed_up("db")
    await bench.store.update(lambda tx: tx.delete(Node, "host1"))
    db, wal = await bench.call("GET", f"{V1}/recovery/host1")
    assert (db["Snapshot"]["ID"], wal["Configured"]) == (bench.snapshots["db"][0].id, False)


async def test_a_recovery_names_a_copy_on_another_host(bench):
    await bench.backed_up("db")
    report = VolumeReport(set_aside=[SetAside(id="old", name="db", volume_id="db")])
    await bench.store.update(lambda tx: tx.create(HostVolumes(id="host2", report=report)))
    await bench.power("host1", "down")
    assert re.search(
        r"host2 .*newer.*swarm volume inspect db", (await bench.call("GET", f"{V1}/recovery/host1"))[0]["Warnings"][0]
    )


@pytest.mark.parametrize(("generation", "year", "is_named"), [(1, "2001", False), (2, "2001", True), (1, "2201", True)])
async def test_a_recovery_names_no_copy_that_the_backup_has_overtaken(bench, generation, year, is_named):
    await bench.backed_up("db")
    state = bench.state("db")
    backup = replace(state.last, generation=2)
    await bench.change(BackupState, state.id, last=backup, snapshots=[backup])
    copy = SetAside(id="old", name="db", volume_id="db", generation=generation, changed_at=f"{year}-01-01T00:00:00Z")
    await bench.store.update(lambda tx: tx.create(HostVolumes(id="host2", report=VolumeReport(set_aside=[copy]))))
    await bench.power("host1", "down")
    assert bool((await bench.call("GET", f"{V1}/recovery/host1"))[0].get("Warnings")) == is_named


async def test_a_recovery_gives_way_to_a_host_that_returns_in_time(bench):
    await bench.backed_up("db")
    await bench.power("host1", "down")
    await bench.restore(Node="host2", ReplaceGeneration=1)
    await bench.power("host1", "ready")
    await bench.finish("host2")
    assert (bench.volume().node_id, bench.volume().generation) == ("host1", 1)
    assert re.search(r"host1 .*newer", bench.state().outcomes[0].error)


async def test_a_recovery_warns_if_the_repository_lacks_the_last_backup(bench):
    await bench.backed_up("db")
    await bench.call("POST", f"{V1}/volumes/db/backups")
    await bench.finish()
    await bench.power("host1", "down")
    del bench.snapshots["db"][0]
    await bench.call("POST", f"{V1}/volumes/db/backups/refresh", {"Node": "host2"})
    await bench.finish("host2")
    assert re.search(r"lacks .*last backup", (await bench.call("GET", f"{V1}/recovery/host1"))[0]["Warnings"][0])


async def test_a_restore_that_fell_back_has_failed(bench):
    await bench.backed_up("db")
    await bench.restore(ReplaceGeneration=1)
    await bench.finish()
    failure = FailedArrival(2, "a container uses it")
    await bench.change(Volume, "db", generation=3, state=VolumeState.READY, failed_arrival=failure)
    assert bench.state().outcomes[0].error == "a container uses it; volume db goes back to its former data"


async def test_a_restored_backup_of_another_cluster_is_the_default_until_the_next_one(bench):
    old = Snapshot(id="a" * 64, time="2029-01-01T00:00:00Z", series="former", generation=7, job="old")
    bench.snapshots["db"].append(old)
    await bench.backed_up("db")
    await bench.restore(Snapshot=old.id, ReplaceGeneration=1)
    await bench.finish()
    await bench.change(Volume, "db", state=VolumeState.READY, origin=DataOrigin.NONE, copy_id="")
    assert (await bench.restore(DryRun=True))["Snapshot"]["ID"] == old.id
    await bench.call("POST", f"{V1}/volumes/db/backups")
    await bench.finish()
    assert (await bench.restore(DryRun=True))["Snapshot"]["ID"] == bench.snapshots["db"][0].id


# --- folders on a host's own disk ------------------------------------------------------------------------------------


@pytest.fixture
async def on_disk(bench):
    """`db` has a backup on the disk of host1. Other hosts find none."""
    await bench.service("db")
    await bench.call("POST", f"{V1}/volumes/db/backups")
    await bench.finish(on_host=True)
    bench.snapshots["db"].clear()
    return bench


async def test_a_backup_that_stayed_behind_is_listed_with_its_host(on_disk):
    assert re.search(r"host1.* lost", (await on_disk.call("GET", f"{V1}/volumes/db"))["BackupWarning"])
    await on_disk.change(Volume, "db", node_id="host2", hostname="host2", generation=2)
    assert "--to NEW_VOLUME --node host1" in await on_disk.restore(ReplaceGeneration=2, status=409)
    assert (await on_disk.restore(To="copy", Node="host1", DryRun=True))["Hostname"] == "host1"
    await on_disk.call("POST", f"{V1}/volumes/db/backups")
    assert on_disk.state().job.may_create
    await on_disk.finish("host2", on_host=True)
    assert [it.hostname for it in on_disk.state().snapshots] in (["host1", "host2"], ["host2", "host1"])
    await on_disk.call("POST", f"{V1}/volumes/db/backups")
    assert not on_disk.state().job.may_create


async def test_a_recovery_does_not_count_on_a_backup_on_the_lost_host(on_disk):
    await on_disk.power("host1", "down")
    await on_disk.call("POST", f"{V1}/volumes/db/backups/refresh", {"Node": "host2"})
    assert on_disk.state().job.may_create
    await on_disk.finish("host2")
    entry = (await on_disk.call("GET", f"{V1}/recovery/host1"))[0]
    assert ("Snapshot" in entry, "Problem" in entry) == (False, False)
    assert re.search(r"only .*disk .*host1", entry["Warnings"][0])
