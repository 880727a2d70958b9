"""Volumes that were saved together come back together. The commands and the leader are real; the hosts are played."""

import asyncio
import re
from unittest.mock import Mock

import msgspec
import pytest

from swarm_agent.backups import state_contents
from swarm_agent.manager.backups import spared
from swarm_agent.model.backup.backups import BackupState, Job, JobAction, OffsiteCopy
from swarm_agent.model.volume.volume_messages import Found, Marker, MarkerState, VolumeReport
from swarm_agent.model.volume.volumes import HostVolumes, Volume
from swarm_agent.node import quorum
from swarm_client.api.errors import ClientError
from swarm_client.operations import backup_reads, recovery, restore_plan
from swarm_client.operations.recovery import Recovery
from swarm_client.resources import backup_jobs
from tests.unit.backups.bench import HOUR, V1
from tests.unit.backups.played_hosts import PlayingClient, new_cluster

TOGETHER = {"Together": True, "ReplaceGeneration": 1, "PartnerGenerations": {"wal": 1}}


@pytest.fixture
async def cluster(monkeypatch):
    """`db` has the backups 1 to 3, and `wal` lacks the last one."""
    monkeypatch.setattr(backup_jobs, "POLL", 0.001)
    cluster = await new_cluster("db", "wal")
    for failing in ("", "", "wal"):
        cluster.failing, cluster.now = {failing}, cluster.now + HOUR
        await cluster.back_up()
    cluster.failing = set()
    yield cluster
    await cluster.store.close()


def list_restored(cluster):
    """Return the number of the backup that each volume has got."""
    numbers = {it.job: it.number for it in cluster.made}
    return [numbers.get(cluster.state(name).restored_from) for name in ("db", "wal")]


async def test_a_restore_of_one_volume_of_a_running_service_needs_a_choice(cluster):
    with pytest.raises(ClientError, match=r"Service app .*--together.*--allow-mix"):
        await cluster.type("restore db --yes")
    assert "stop the service" in await cluster.restore(ReplaceGeneration=1, status=409)
    assert list_restored(cluster) == [None, None]
    await cluster.type("restore db --yes --allow-mix")
    assert list_restored(cluster) == [3, None]


async def test_together_restores_the_newest_complete_set_or_the_named_one(cluster):
    output = await cluster.type("restore db --yes --together")
    assert re.search(r"Volume wal .*back", output) and "is skipped: wal" in output
    assert list_restored(cluster) == [2, 2]
    with pytest.raises(ClientError, match=r"wal .*no backup .*2030-01-01T05"):
        await cluster.type(f"restore db {cluster.made[2].id} --yes --together")
    await cluster.type(f"restore db {cluster.made[0].id} --yes --together")
    assert list_restored(cluster) == [1, 1]


@pytest.mark.parametrize("order", [("db", "wal"), ("wal", "db")])
async def test_the_volumes_of_a_stopped_service_are_restored_one_by_one_to_the_same_set(cluster, order):
    await cluster.update(replicas=0)
    assert f"swarm volume restore {order[1]}" in await cluster.type(f"restore {order[0]} --yes")
    assert "swarm volume restore" not in await cluster.type(f"restore {order[1]} --yes")
    assert list_restored(cluster) == [2, 2]


async def test_a_time_means_the_last_complete_set(cluster, monkeypatch):
    monkeypatch.setattr("time.time", lambda: (cluster.now + 72 * HOUR) / 1e9)
    assert "is skipped" in await cluster.type("restore db yesterday --yes --together")
    assert list_restored(cluster) == [2, 2]


async def test_no_default_contradicts_the_backup_that_a_partner_has_got(cluster):
    await cluster.update(replicas=0)
    await cluster.type(f"restore db {cluster.made[0].id} --yes")
    with pytest.raises(ClientError, match=r"Name .*--allow-mix"):
        await cluster.type("restore wal --yes")


@pytest.mark.parametrize("slow", ["db", "wal"])
@pytest.mark.parametrize("end", ["success", "failure", "cancel"])
async def test_no_volume_changes_before_all_are_downloaded(cluster, slow, end):
    cluster.slow = {slow}
    await cluster.restore(**TOGETHER)
    await cluster.work()
    index = cluster.store.view().index
    await cluster.work()
    assert list_restored(cluster) == [None, None] and cluster.store.view().index == index
    cluster.new_leader()
    cluster.slow, cluster.failing = set(), {slow} if end == "failure" else set()
    if end == "cancel":
        await cluster.call("DELETE", f"{V1}/volumes/{slow}/backups")
    await cluster.work()
    await cluster.work()
    assert list_restored(cluster) == ([2, 2] if end == "success" else [None, None])
    assert all(bool(cluster.state(name).outcomes[0].error) == (end != "success") for name in ("db", "wal"))


async def test_copies_of_partners_come_from_one_set_unless_a_backup_is_named(cluster, monkeypatch):
    def choose_number(source, term):
        return backup_reads.plan_copy(jobs, source, "wal", term).backup.number

    monkeypatch.setattr(backup_reads, "_start_reading", Mock())  # the bench has no streams
    jobs = backup_jobs.Jobs(PlayingClient(cluster))
    choices = (("db", ""), ("wal", ""), ("db", cluster.made[2].id[:8]))
    assert [await asyncio.to_thread(choose_number, *it) for it in choices] == [2, 2, 3]


@pytest.mark.parametrize("term", ["", "latest"])
async def test_the_newest_backup_is_not_chosen_from_an_outdated_list(cluster, term):
    cluster.failing = {"db"}
    with pytest.raises(ClientError, match=r"list .* db .*host1: the disk is full"):
        await cluster.type(f"restore db {term} --yes --allow-mix")


async def test_each_volume_needs_its_own_consent(cluster):
    assert "volume wal" in await cluster.restore(**TOGETHER | {"PartnerGenerations": {}}, status=409)
    assert re.search(
        r"--to\b.*--together.*--allow-mix.* exclude", await cluster.restore(**TOGETHER, To="copy", status=400)
    )
    assert cluster.state().job is None


@pytest.mark.parametrize("cluster", [5, 6], indirect=True)
@pytest.mark.parametrize(("flag", "numbers"), [("", [2, 2]), ("--allow-mix", [3, 2])])
async def test_a_recovery_takes_the_newest_complete_set(cluster, flag, numbers):
    await cluster.power("host1", "down")
    output = await cluster.type(f"recover host1 --yes {flag}")
    assert ("not backed up" if flag else "--allow-mix") in output
    assert list_restored(cluster) == numbers


async def test_the_sets_of_a_removed_service_still_count(cluster):
    await cluster.call("DELETE", "/services/app")
    await cluster.power("host1", "down")
    await cluster.type("recover host1 --yes")
    assert list_restored(cluster) == [2, 2]


async def test_together_also_restores_lost_volumes(cluster):
    await cluster.power("host1", "down")
    await cluster.type(f"restore db {cluster.made[0].id} --yes --together")
    assert list_restored(cluster) == [1, 1] and cluster.volume().node_id == cluster.volume("wal").node_id != "host1"


async def test_a_recovery_goes_on_with_the_set_that_a_partner_has_got(cluster):
    await cluster.power("host1", "down")
    await cluster.type(f"restore db {cluster.made[0].id} --yes")
    await cluster.type("recover host1 --yes")
    assert list_restored(cluster) == [1, 1]


async def test_a_volume_that_vanished_alone_is_not_mixed_with_live_data(cluster):
    report = VolumeReport(volumes=[Found("wal", marker=Marker("wal", 1, MarkerState.OPEN))])
    await cluster.store.update(lambda tx: tx.create(HostVolumes(id="host1", report=report)))
    with pytest.raises(ClientError, match="not recovered: db"):
        await cluster.type("recover host1 --yes")
    await cluster.type("restore db --yes --together")
    assert list_restored(cluster) == [2, 2]
    assert cluster.volume("wal").fallback is None  # it must not return to its former data alone


async def test_the_replacement_of_a_host_needs_consent_without_a_complete_set(cluster, monkeypatch):
    def replace_host(client, **options):
        return Recovery(client, ["lost"], timeout=3, **options).run()

    monkeypatch.setattr(recovery, "PATIENCE", 0.01)
    del cluster.snapshots["db"][1:]
    await cluster.power("host1", "down")
    for name in ("db", "wal"):
        await cluster.change(Volume, name, node_id="lost")
    with pytest.raises(ClientError, match=r"another time.*allow.mix"):
        await asyncio.to_thread(replace_host, PlayingClient(cluster))
    assert list_restored(cluster) == [None, None]
    await asyncio.to_thread(replace_host, PlayingClient(cluster), allow_mix=True)
    assert list_restored(cluster) == [3, 2]


async def test_the_plan_after_a_lost_quorum_promises_the_complete_set(cluster):
    told = quorum.at_risk(cluster.store.view(), cluster.volume(), {"host1"})
    assert told.number == 2 and "is skipped" in told.note and not told.last_time


@pytest.mark.parametrize(
    ("kept", "allow_mix", "number", "refuses"),
    [(3, False, 2, False), (3, True, 3, False), (1, False, 3, True), (1, True, 3, False)],
)
async def test_the_plan_for_a_lost_cluster_names_the_same_choice(
    cluster, monkeypatch, kept, allow_mix, number, refuses
):
    async def list_snapshots(view, state, name, place, keys):
        return cluster.snapshots[name][:kept]

    monkeypatch.setattr(state_contents, "_snapshots", list_snapshots)
    contents = state_contents.SavedContents(volumes=await state_contents._volumes(cluster.store.view(), "/far", b""))
    saved = msgspec.to_builtins({"Snapshot": cluster.made[0], "Newest": cluster.made[0], "Contents": contents})
    plan = restore_plan.make_plan(saved, [], 0, abandon=False, trial=False, signs=[], allow_mix=allow_mix)
    assert (plan["volumes"][0]["backup"], bool(plan["refusals"])) == (cluster.made[number - 1].id, refuses)
    assert refuses or any(line.startswith("Warning: volume db") for line in plan["lines"])


async def test_the_off_site_copy_holds_its_last_complete_set(cluster):
    await cluster.change(BackupState, "db", offsite=OffsiteCopy(snapshots=cluster.snapshots["db"]))
    await cluster.change(BackupState, "wal", offsite=OffsiteCopy(snapshots=cluster.snapshots["wal"][1:]))
    held = spared.list_held_sets(cluster.store.view(), cluster.state(), Job(action=JobAction.OFFSITE))
    assert held == [cluster.made[0].job]
