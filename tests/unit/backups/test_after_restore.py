"""What follows a restore of an older backup: its undo, the default backup, and what the commands say about it."""

import asyncio

import msgspec
import pytest
from msgspec.structs import replace

from swarm_agent.backups import state_contents
from swarm_agent.manager.backups import findings, notes
from swarm_agent.model.backup.backups import STATE
from swarm_agent.model.volume.volume_messages import Found, Marker, MarkerState, SetAside, VolumeReport
from swarm_agent.model.volume.volumes import HostVolumes
from swarm_cli.cluster import backup
from swarm_client.api.errors import ClientError
from swarm_client.operations import restore_plan, volume_restore
from swarm_client.resources import backup_jobs, backup_lists
from tests.unit.backups.bench import HOUR, V1
from tests.unit.backups.played_hosts import PlayingClient, new_cluster


@pytest.fixture
async def cluster(monkeypatch):
    """`db` and `wal` have three backups, and are restored to the first."""
    monkeypatch.setattr(backup_jobs, "POLL", 0.001)
    cluster = await new_cluster("db", "wal", keep="1")
    for _ in range(3):
        cluster.now += HOUR
        await cluster.back_up()
    await cluster.type(f"restore db {cluster.made[0].id} --yes --together")
    yield cluster
    await cluster.store.close()


async def adopt_copy(cluster, name, generation=1, status=200, **request):
    """Return to the data that the volume had in this generation."""
    found = [
        Found(it, exists=True, marker=Marker(it, cluster.volume(it).generation, MarkerState.OPEN))
        for it in ("db", "wal")
    ]
    report = VolumeReport(volumes=found, set_aside=[SetAside("old", name, name, generation)])
    await cluster.store.update(lambda tx: tx.create(HostVolumes(id="host1", report=report)))
    request |= {"Node": "host1", "Copy": "old", "Force": True}
    answer = await cluster.call("POST", f"{V1}/volumes/{name}/adopt", request, status)
    await cluster.store.update(lambda tx: tx.delete(HostVolumes, "host1"))
    await cluster.work()
    return answer


async def read_backups(cluster):
    return await cluster.call("GET", f"{V1}/volumes/db/backups")


@pytest.mark.parametrize("is_saved_since", [False, True])
async def test_an_undone_restore_does_not_decide_a_recovery(cluster, is_saved_since):
    if is_saved_since:
        await cluster.back_up()
    await cluster.update(replicas=0)
    for name in ("db", "wal"):
        await adopt_copy(cluster, name)
    await cluster.power("host1", "down")
    await cluster.type("recover host1 --yes")
    assert {cluster.state(name).restored_from for name in ("db", "wal")} == {cluster.made[2].job}


async def test_the_default_follows_an_undo_and_its_undo(cluster):
    for generation, wanted in ((1, 2), (2, 0), (1, 2)):
        await adopt_copy(cluster, "db", generation, AllowMix=True)
        assert (await read_backups(cluster))["Newest"] == cluster.made[wanted].id


async def test_an_undo_of_one_volume_of_a_running_service_needs_a_choice(cluster):
    assert "--allow-mix" in await adopt_copy(cluster, "db", status=409)
    assert cluster.volume().generation == 2


@pytest.mark.parametrize("is_undo", [False, True])
async def test_a_start_on_a_mix_is_refused(cluster, is_undo):
    async def replace_data(name):
        newest = cluster.snapshots[name][0].id
        await (adopt_copy(cluster, name) if is_undo else cluster.type(f"restore {name} {newest} --yes"))
        await asyncio.to_thread(volume_restore.refuse_mix, PlayingClient(cluster), ["db", "wal"])

    await cluster.update(replicas=0)
    with pytest.raises(ClientError, match=r"wal.*--allow-mix"):
        await replace_data("db")
    await replace_data("wal")


async def test_each_default_names_the_newer_backup_that_it_skips(cluster, monkeypatch):
    async def list_snapshots(view, state, name, place, keys):
        return cluster.snapshots[name]

    told = []
    (await asyncio.to_thread(backup_lists.read_list, PlayingClient(cluster), "db")).choose_backup("latest", told.append)
    monkeypatch.setattr(state_contents, "_snapshots", list_snapshots)
    contents = state_contents.SavedContents(volumes=await state_contents._volumes(cluster.store.view(), "/far", b""))
    saved = msgspec.to_builtins({"Snapshot": cluster.made[0], "Newest": cluster.made[0], "Contents": contents})
    told.append(str(restore_plan.make_plan(saved, [], 0, abandon=False, trial=False, signs=[])["lines"]))
    told.append(await cluster.type("restore db --yes --together"))
    await cluster.power("host1", "down")
    told.append(await cluster.type("recover host1 --yes"))
    assert [f"newer backup {cluster.made[2].id[:8]}" in text for text in told] == [True] * 4


async def test_the_time_of_the_last_backup_does_not_go_back(cluster):
    assert (await cluster.call("GET", f"{V1}/volumes/db"))["LastBackup"] == cluster.made[2].time


async def test_an_expiry_names_its_backups_before_it_asks(cluster):
    plan, _, result = (await cluster.type("backup db --expire-now --yes")).partition("db: saved")
    for text in (plan, result):
        assert [it.id[:8] in text for it in cluster.made[:3]] == [False, True, True]
    assert "last restored" in (await read_backups(cluster))["Notes"][cluster.made[0].id]


async def test_off_site_backups_are_listed_in_order_once_and_with_notes(cluster, monkeypatch):
    far = [replace(it, id=str(it.number) * 64, offsite=True) for it in cluster.made]
    monkeypatch.setattr(findings.offsite, "list_snapshots", lambda view, state: far)
    view, state = cluster.store.view(), replace(cluster.state(), snapshots=cluster.made[2:])
    assert "the default for a restore" in notes.collect_notes(view, state, cluster.volume())[far[0].id]
    found = msgspec.to_builtins({"Snapshots": cluster.made[::-2], "Elsewhere": far[1:2]})
    assert [it["Number"] for it in backup.sort_backups(found)] == [3, 2, 1]
    monkeypatch.setattr(findings.records, "data_is_lost", lambda view, volume: True)  # no host has a volume `_state`
    assert far[2] not in findings.list_outside_backups(view, replace(state, id=STATE), cluster.volume())


async def test_a_replacing_fetch_neither_takes_nor_advises_the_safety_backup_of_a_partner(cluster):
    await cluster.back_up(Hold=cluster.made[0].job)
    with pytest.raises(ClientError, match="--backup") as refusal:
        await cluster.type("fetch wal file --in-place --replace --yes")
    assert cluster.snapshots["wal"][0].id[:8] not in refusal.value.text
