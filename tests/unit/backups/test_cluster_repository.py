"""The repository `cluster`, with the oldest restic: the loss of any one host leaves the data or its backups."""

import asyncio
import base64
import os
import re
import shutil
import subprocess

import pytest
from msgspec.structs import replace

from swarm_agent.backups import host_repositories, room, state_files
from swarm_agent.backups.errors import BackupError
from swarm_agent.backups.mirror import Mirror
from swarm_agent.backups.sync_protocol import SyncOpen
from swarm_agent.manager.backups import survivors
from swarm_agent.model.backup.backup_messages import RepositoryGrant
from swarm_agent.model.backup.backups import STATE, BackupState
from swarm_agent.model.backup.default_backups import GENERATED_STATE_SECRET
from swarm_agent.model.objects import ManagerStatus, Node
from swarm_agent.model.specs import NodeSpec
from swarm_agent.model.transfers import Source
from swarm_agent.model.volume.volume_messages import DataOrigin
from swarm_agent.model.volume.volumes import Volume, VolumeState
from swarm_agent.system.reserve import RESERVE
from swarm_agent.volumes.programs import started, succeed
from tests.support import quick_restic
from tests.support.backup_hosts import BackupCluster
from tests.support.volume_hosts import path_with_oldest_rsync
from tests.unit.backups.bench import V1

pytestmark = [pytest.mark.skipif(os.geteuid() != 0, reason="needs root"), pytest.mark.timeout(600)]


@pytest.fixture
async def cluster(bench, engine, tmp_path, monkeypatch, request):
    restic = quick_restic.of_debian(getattr(request, "param", "bookworm"))
    (tmp_path / "restic").write_text(f'#!/bin/sh\nexec {restic} "$@"\n')
    (tmp_path / "restic").chmod(0o755)
    monkeypatch.setenv("PATH", path_with_oldest_rsync(tmp_path))
    await bench.service("db", repository="cluster", keep="2")
    cluster = BackupCluster(bench, engine.client, tmp_path)
    for name in ("host1", "host2", "host3"):
        await cluster.add(name)
    yield cluster
    for host in cluster.hosts.values():
        await host.stop()


def plain_restic(host, *arguments):
    command, env = ["restic", "--no-cache", "-r", host.repository, *arguments], {"RESTIC_PASSWORD": "hunter2"}
    return subprocess.run(command, env=os.environ | env, check=True, stdout=subprocess.PIPE, text=True).stdout


def files(host):
    return {it.relative_to(host.repository): it.read_bytes() for it in host.repository.rglob("*") if it.is_file()}


def assert_safe(cluster, snapshot):
    one, other = cluster.holders()
    assert files(one) == files(other)
    assert (one.repository / "snapshots" / snapshot.id).exists()
    assert {cluster.survivor(host).id for host in cluster.hosts.values()} == {snapshot.id}
    assert (cluster.bench.health().problem, cluster.bench.health().warning) == ("", "")


@pytest.mark.parametrize("cluster", ["bookworm", "trixie"], indirect=True)
@pytest.mark.usefixtures("no_grace")
async def test_backups_follow_moves_and_expire_on_both_hosts(cluster):
    assert_safe(cluster, await cluster.back_up("one"))
    _, peer, third = cluster.roles()
    await cluster.move(peer)
    assert_safe(cluster, second := await cluster.back_up("two"))
    await cluster.move(third)
    assert_safe(cluster, second)
    assert_safe(cluster, last := await cluster.back_up("three"))
    _, peer, former = cluster.roles()
    assert not former.repository.exists()
    assert {it.name for it in (peer.repository / "snapshots").iterdir()} == {second.id, last.id}
    assert plain_restic(peer, "dump", "latest", "/data/file") == "three"
    plain_restic(peer, "check", "--read-data")


@pytest.mark.parametrize("onto", [1, 2], ids=["the peer", "the third host"])
async def test_a_recovery_leaves_two_copies(cluster, bench, onto):
    snapshot = await cluster.back_up()
    owner, target = cluster.roles()[0], cluster.roles()[onto]
    await owner.lose()
    job = (await bench.restore(Node=target.name, ReplaceGeneration=1))["Job"]
    await cluster.until(lambda: bench.volume().node_id == target.name)
    assert (target.home / "backups" / job / "data/file").read_text() == "rows"
    await bench.change(Volume, "db", state=VolumeState.READY, origin=DataOrigin.NONE)
    await cluster.settle()
    assert_safe(cluster, snapshot)


@pytest.mark.parametrize("cluster", ["bookworm", "trixie"], indirect=True)
@pytest.mark.usefixtures("no_grace")
async def test_a_peer_may_reboot_and_is_replaced_if_it_stays_away(cluster, bench):
    first = await cluster.back_up("one")
    owner, peer, third = cluster.roles()
    await peer.lose()
    await cluster.settle()
    assert (cluster.holders(), cluster.survivor(owner)) == ({owner}, None)
    assert "besides host1" in bench.health().warning
    await cluster.settle(300)
    assert_safe(cluster, first)

    await cluster.back_up("two")
    last = await cluster.back_up("three")
    await peer.start()  # with a backup that has expired since
    await cluster.settle()
    assert cluster.holders() == {owner, third}
    assert_safe(cluster, last)
    assert_safe(cluster, await cluster.back_up("one"))
    assert len(bench.state().snapshots) == 2
    plain_restic(third, "check", "--read-data")


async def test_a_backup_goes_past_a_silent_peer_and_fails_without_any(cluster, bench):
    await cluster.back_up()
    owner, peer, third = cluster.roles()
    await peer.stop()
    second = await cluster.back_up()
    assert files(third) == files(owner)
    await third.stop()
    outcome = await cluster.job("backups")
    assert "only on host1" in outcome.error
    assert bench.health().failed and cluster.survivor(owner) == second
    await peer.start()
    await third.start()
    await cluster.settle(130)
    await cluster.settle(130)
    assert_safe(cluster, outcome.snapshot)


async def test_a_full_host_takes_no_copy(cluster, bench):
    await cluster.remove("host3")
    full = cluster.hosts["host2"].home
    await succeed("mount", "-t", "tmpfs", "-o", "size=1m", "full", full)
    try:
        outcome = await cluster.job("backups")
        assert re.search(r"only on host1: host2: .* free", outcome.error)
        assert re.search(r"host2: .* free", bench.health().problem)
        await cluster.settle()
        await cluster.add("host4")
        await cluster.settle(130)
        assert_safe(cluster, outcome.snapshot)
    finally:
        await succeed("umount", "--lazy", full)


@pytest.mark.parametrize(("cluster", "fits"), [("bookworm", False), ("trixie", True)], indirect=["cluster"])
async def test_expire_now_frees_a_full_disk_whether_or_not_the_new_backup_fits(cluster, bench, monkeypatch, fits):
    monkeypatch.setattr(room, "RESERVE", 2 << 20)
    disk = cluster.hosts["host1"].home
    await succeed("mount", "-t", "tmpfs", "-o", "size=50m", "small", disk)
    try:
        RESERVE.configure(disk, 4 << 20)
        RESERVE.keep([])
        large, second, third = [await cluster.back_up(text) for text in (os.urandom(5 << 20).hex(), "two", "three")]
        (cluster.data / "file").write_text("four" if fits else "x" * (20 << 20))
        (disk / "ballast").write_bytes(bytes(shutil.disk_usage(disk).free))
        outcome = await cluster.job("backups", ExpireNow=True)
        assert outcome.expired == ([second, large] if fits else [large]), outcome.error
        assert not outcome.error if fits else "on host1: " in outcome.error
        await cluster.settle()
        assert bench.state().snapshots == ([outcome.snapshot, third] if fits else [third, second])
        owner, peer, _ = cluster.roles()
        assert shutil.disk_usage(disk).free > 5 << 20 and files(owner) == files(peer)
        plain_restic(peer, "check", "--read-data")
    finally:
        RESERVE.configure(None, 0)
        await succeed("umount", "--lazy", disk)


async def test_a_loss_in_one_copy_is_mended_even_after_service_and_password_are_gone(cluster, bench):
    snapshot = await cluster.back_up()
    whole = files(cluster.roles()[0])
    await bench.call("DELETE", "/services/app")
    await bench.call("DELETE", "/secrets/password")
    for role in (0, 1):
        for part in ("", "data", "snapshots", "keys"):
            await cluster.roles()[role].wipe(part)
            await cluster.settle()
            assert [files(host) for host in cluster.holders()] == [whole, whole]
        for pattern in ("data/*/*", "config"):
            host = cluster.roles()[role]
            os.truncate(next(host.repository.glob(pattern)), 10)
            await host.backups.repositories.look()
            await cluster.settle()
            assert [files(host) for host in cluster.holders()] == [whole, whole]
    assert_safe(cluster, snapshot)


async def test_a_damaged_file_is_not_taken_for_a_copy(cluster, bench):
    await cluster.back_up()
    owner, peer, _ = cluster.roles()
    pack = next(owner.repository.glob("data/*/*"))
    pack.write_bytes(bytes(pack.stat().st_size))
    await peer.wipe()
    await cluster.settle()
    assert re.search(rf"{pack.name} .*damaged", bench.health().problem)
    assert cluster.survivor(owner) is None


@pytest.mark.parametrize("cluster", ["bookworm", "trixie"], indirect=True)
async def test_the_leftovers_of_an_interrupted_backup_do_no_harm(cluster):
    await cluster.back_up()
    for host in cluster.holders():
        for path in (*host.repository.glob("index/*"), *host.repository.glob("snapshots/*")):
            path.unlink()
        pack = next(host.repository.glob("data/*/*"))
        pack.with_name(f"{pack.name}-tmp-1").write_text("half")
    await cluster.back_up("again")
    assert plain_restic(cluster.roles()[1], "dump", "latest", "/data/file") == "again"


async def test_a_backup_that_rests_on_a_lost_file_fails(cluster):
    await cluster.back_up()
    owner, peer, _ = cluster.roles()
    await peer.lose()
    min(owner.repository.glob("data/*/*"), key=lambda it: it.stat().st_size).unlink()  # restic would not store it again
    assert "restic check failed" in (await cluster.job("backups")).error
    await peer.start()
    await cluster.settle()
    assert_safe(cluster, await cluster.back_up())


async def test_a_repository_is_only_begun_again_on_request_and_the_old_one_stays(cluster, bench):
    first = await cluster.back_up()
    owner, peer, third = cluster.roles()
    await peer.stop()
    await owner.wipe()
    assert re.search(rf"fetch .* db from {peer.name}", (await cluster.job("backups", Init=True)).error)
    await peer.lose()
    assert "swarm volume backup db --init" in (await cluster.job("backups")).error
    outcome = await cluster.job("backups", Init=True)
    await cluster.remove(third.name)
    await peer.start()
    await cluster.settle()
    assert_safe(cluster, outcome.snapshot)
    assert list(peer.home.glob(f"repositories/db@*/snapshots/{first.id}"))


async def test_one_host_warns_and_the_copy_goes_to_hosts_that_come_and_leaves_those_that_go(cluster, bench):
    await cluster.remove("host2")
    await cluster.remove("host3")
    snapshot = await cluster.back_up()
    assert "add a host" in bench.health().warning and not bench.health().failed
    await cluster.add("host4")
    await cluster.settle()
    await bench.change(Node, "host4", spec=NodeSpec(availability="drain"))
    await cluster.settle()
    assert_safe(cluster, snapshot)  # a drained host is better than none
    assert await bench.call("GET", f"{V1}/handover/host4") == []
    last = await cluster.add("host5")
    assert await bench.call("GET", f"{V1}/handover/host4") == ["the backups of db"]
    await cluster.settle()
    assert await bench.call("GET", f"{V1}/handover/host4") == []
    assert cluster.holders() == {cluster.hosts["host1"], last}
    for host in cluster.holders():
        await host.wipe()
    await cluster.settle()
    assert re.search(r"no host .*last backup", bench.health().problem)


async def test_a_new_volume_of_the_same_name_finds_the_backups_and_keeps_them(cluster, bench):
    earlier = await cluster.back_up()
    third, volume = cluster.roles()[2], bench.volume()
    await bench.store.update(lambda tx: tx.delete(Volume, "db"))
    await cluster.until(lambda: bench.state() is None)
    await bench.store.update(lambda tx: tx.create(replace(volume, node_id=third.name, hostname=third.name, emptied=1)))
    bench.new_leader()  # it has no reports
    await bench.wait(0)
    last = await cluster.back_up()
    assert bench.state().snapshots == [last, earlier]
    assert_safe(cluster, last)


async def test_a_recovery_names_the_silent_host_that_may_have_the_only_backup(cluster, bench):
    snapshot = await cluster.back_up()
    owner, peer, third = cluster.roles()
    await owner.lose()
    await peer.stop()
    await bench.change(BackupState, "db", last=None, identity="", copies=[], snapshots=[])  # an older state is restored

    async def planned():
        return (await bench.call("GET", f"{V1}/recovery/host1?node={third.name}"))[0]

    assert f"from {peer.name}" in (await cluster.job("backups/refresh", Node=third.name)).error
    await peer.lose()
    assert not (await cluster.job("backups/refresh", Node=third.name)).error
    assert f"{peer.name} is down and may have backups of this volume" in (await planned())["Warnings"]
    await peer.start()
    assert not (await cluster.job("backups/refresh", Node=third.name)).error
    assert (await planned())["Snapshot"]["ID"] == snapshot.id


async def test_the_lock_of_a_dead_owner_holds_up_nobody(cluster):
    await cluster.back_up()
    owner, peer, _ = cluster.roles()
    command = ["restic", "--no-cache", "-r", owner.repository, "backup", "--stdin"]
    async with started(*command, stdin=subprocess.PIPE, env={"RESTIC_PASSWORD": "hunter2"}):  # killed afterwards
        await cluster.until(lambda: list(owner.repository.glob("locks/" + "?" * 64)))
    await peer.wipe()
    await cluster.settle()
    assert not list(peer.repository.glob("locks/*"))
    assert_safe(cluster, await cluster.back_up())


async def test_a_node_gets_only_the_repository_of_its_running_job(cluster, monkeypatch):
    monkeypatch.setattr(host_repositories, "GRANT_LAG", 0.1)
    one, peer, other = cluster.hosts.values()
    there = Source(peer.name, peer.name, peer.address)
    peer.backups.repositories.admit([RepositoryGrant("db", "job", one.name)])
    for host, name, job in ((other, "db", "job"), (one, "wal", "job"), (one, "db", "earlier"), (one, "..", "job")):
        with pytest.raises(BackupError, match="not granted"):
            async with host.backups.repositories.visit(there, SyncOpen(name, job)):
                pass
    with pytest.raises(BackupError, match="another node"):
        async with one.backups.repositories.visit(replace(there, node_id="host3"), SyncOpen("db", "job")):
            pass
    with pytest.raises(BackupError, match="malformed"):
        async with one.backups.repositories.visit(there, SyncOpen("db", "job")) as remote:
            await remote.delete(["keys/../../wal/config"])
    with pytest.raises((BackupError, OSError)):
        async with one.backups.repositories.visit(there, SyncOpen("db", "job")):
            peer.backups.repositories.admit([])


async def test_the_state_is_saved_on_schedule_and_read_from_a_worker(cluster, bench, tmp_path):
    await bench.change(Node, "host2", manager_status=ManagerStatus())
    await bench.call("POST", "/secrets/create", {"Name": "key", "Data": base64.b64encode(b"long enough\n").decode()})
    await bench.plan_state(schedule="@hourly")
    await cluster.settle(3600, STATE)
    first = survivors.find_volume_backup(bench.store.view(), STATE, "host2")
    packs = [tmp_path / "old.zip", tmp_path / "new.zip"]
    (worker,) = {it.node_id for it in bench.state(STATE).copies} - {"host2"}
    assert state_files.pack(tmp_path / worker, packs[0])
    await cluster.settle(3600, STATE)
    assert state_files.pack(tmp_path / worker, packs[1])

    def fetch(wanted="", password=b"long enough"):
        return asyncio.to_thread(state_files.fetch, list(map(str, packs)), password, b"", wanted, tmp_path / "state")

    assert await fetch() == (bench.state(STATE).last, bench.state(STATE).last, [])
    assert (tmp_path / "state").read_bytes().startswith(b"the state at")
    with pytest.raises(BackupError, match="wrong password"):
        await fetch(password=b"another one")
    folder = [str(cluster.hosts[worker].repository.parent)]
    assert await asyncio.to_thread(state_files.fetch, folder, b"long enough", b"", "", tmp_path / "x") == await fetch()
    await bench.change(BackupState, STATE, series="another")
    await cluster.settle(3600, STATE)
    assert state_files.pack(tmp_path / worker, packs[1])
    packs[0].write_text("cut short")
    with pytest.raises(BackupError, match=r"clusters.*--backup"):
        await fetch()
    chosen, newest, errors = await fetch(first.id[:8])
    assert (chosen, errors) == (first, [f"{packs[0]}: File is not a zip file"])
    assert newest.series == first.series and newest.order > first.order


@pytest.mark.usefixtures("no_grace")
@pytest.mark.parametrize("cluster", ["bookworm", "trixie"], indirect=True)
async def test_an_own_password_begins_the_state_backups_anew_and_the_former_ones_stay(cluster, bench, tmp_path):
    await bench.change(Node, "host2", manager_status=ManagerStatus())
    for name, password in ((GENERATED_STATE_SECRET, b"generated password"), ("key", b"my own password")):
        await bench.call("POST", "/secrets/create", {"Name": name, "Data": base64.b64encode(password).decode()})
        await bench.plan_state(schedule="@hourly", password=name)
        await cluster.settle(3600, STATE)
    state = bench.state(STATE)
    assert (state.failure, state.copy_error, len(state.copies)) == (None, "", 2)
    for copy in state.copies:
        folder = cluster.hosts[copy.node_id].repository.parent
        found = await asyncio.to_thread(state_files.fetch, [str(folder)], b"my own password", b"", "", tmp_path / "x")
        assert found.snapshot == state.last and len(list(folder.glob(f"{STATE}@*/snapshots/*"))) == 1


async def test_a_backup_of_a_host_whose_clock_was_ahead_displaces_no_later_one(cluster, bench, monkeypatch):
    with monkeypatch.context() as wrong:
        wrong.setattr("swarm_agent.model.times.now", lambda: "2099-01-01T00:00:00.000000000Z")
        ahead = await cluster.back_up("ahead")
    second = await cluster.back_up("two")
    assert ahead.time > second.time
    assert_safe(cluster, second)
    third = await cluster.back_up("three")
    assert [it.id for it in bench.state().snapshots] == [third.id, second.id]


@pytest.mark.usefixtures("no_grace")
async def test_the_other_hosts_keep_a_complete_set_although_one_volume_is_not_copied(cluster, bench, monkeypatch):
    await bench.call("DELETE", "/services/app")
    await bench.service("db", "wal", repository="cluster", keep="1", schedule="@daily")
    await cluster.settle(86400)
    complete, spread = bench.state().last, Mirror.spread

    async def spread_only_db(mirror, *, pruned):
        return await spread(mirror, pruned=pruned) if mirror.repo.path.name == "db" else ""

    monkeypatch.setattr(Mirror, "spread", spread_only_db)
    await cluster.settle(86400)
    await cluster.settle(86400)
    assert [(it.number, it.cause) for it in bench.state().snapshots] == [(3, "scheduled"), (1, "scheduled")]
    _, peer, _ = cluster.roles()
    assert {it.name for it in (peer.repository / "snapshots").iterdir()} == {complete.id, bench.state().last.id}
