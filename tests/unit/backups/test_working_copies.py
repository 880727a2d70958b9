"""A volume's copy stays for the next backup, follows each change with real rsync, and gives way on a short disk."""

import asyncio
import os
import subprocess
from types import SimpleNamespace

import pytest

from swarm_agent.backups import room, working_copies
from swarm_agent.backups.working_copies import WorkingCopies
from swarm_agent.volumes import programs, rounds
from tests.support.volume_hosts import install_rsync, inventory

TICK = 0.03  # seconds; more than the kernel's tick


@pytest.fixture
def disk(monkeypatch):
    """What `statvfs` reports: 100 GiB and 100,000 inodes, half of each free."""
    disk = SimpleNamespace(f_frsize=1 << 30, f_blocks=100, f_bavail=50, f_bfree=50, f_files=100_000, f_favail=50_000)
    monkeypatch.setattr(os, "statvfs", lambda _path: disk)
    return disk


@pytest.fixture
def source(tmp_path, monkeypatch):
    kind = subprocess.run(["stat", "-f", "--format=%T", tmp_path], capture_output=True, text=True, check=True)
    if kind.stdout.strip() not in rounds.TRACKED:
        pytest.skip("the temporary folder is not on ext4 or XFS")
    install_rsync()
    monkeypatch.setattr(rounds, "SETTLED", TICK)
    monkeypatch.setattr(programs, "sync_disk", lambda _folder: asyncio.sleep(0))  # no test writes through mmap
    for name in ("same", "changed", "deleted", "disguised", "one/file", "two/file"):
        (path := tmp_path / "source" / name).parent.mkdir(exist_ok=True)
        path.write_text(f"old {name}")
        os.utime(path, (1, 1))
    return tmp_path / "source"


@pytest.fixture
def copies(tmp_path, disk):
    copies = WorkingCopies(lambda: asyncio.sleep(0, tmp_path))
    yield copies
    copies.close()


async def back_up(copies, source, volume="data", generation=1, *, is_sound=True):
    await asyncio.sleep(2 * TICK)
    working = await copies.take(volume, generation, source, [volume])
    await working.copy.approach()
    await working.copy.finish()
    assert inventory(working.copy.target) == inventory(source)
    await copies.give_back(working, is_sound=is_sound)
    return working.copy.target


async def test_the_next_backup_copies_every_change_and_leaves_the_other_files_alone(copies, source):
    copy = await back_up(copies, source)
    untouched = (copy / "same").stat()
    (source / "changed").write_text("much longer than before")
    (source / "deleted").unlink()
    (source / "disguised").write_text("new disguised")
    os.utime(source / "disguised", (1, 1))
    for old, new in (("one", "spare"), ("two", "one"), ("spare", "two")):  # the files have one size and time
        (source / old).rename(source / new)
    assert await back_up(copies, source) == copy
    assert [(copy / name).read_text() for name in ("disguised", "one/file")] == ["new disguised", "old two/file"]
    now = (copy / "same").stat()
    assert (now.st_ino, now.st_ctime_ns) == (untouched.st_ino, untouched.st_ctime_ns)  # so restic skips it


async def test_changes_and_many_deletions_are_carried_over_before_the_pause(copies, source, monkeypatch):
    monkeypatch.setattr(rounds, "FEW_FILES", 0)
    copy = await back_up(copies, source)
    (source / "changed").write_text("new")
    (source / "deleted").unlink()
    working = await copies.take("data", 1, source, ["data"])
    await working.copy.approach()
    assert (copy / "changed").read_text() == "new" and not (copy / "deleted").exists()
    await copies.give_back(working, is_sound=True)


async def test_a_copy_is_not_used_after_a_failure_or_for_restored_data(copies, source):
    assert not (await back_up(copies, source, is_sound=False)).exists()
    first = await back_up(copies, source)
    assert await back_up(copies, source, generation=2) != first and not first.exists()


async def test_a_copy_goes_with_its_volume_with_time_and_with_its_agent(copies, source, tmp_path, monkeypatch):
    kept, gone = [await back_up(copies, source, name) for name in ("kept", "gone")]
    await copies.sweep(["kept"])
    assert kept.exists() and not gone.exists()
    monkeypatch.setattr(working_copies, "LONGEST_IDLE", 0)
    await copies.sweep(["kept"])
    assert not kept.exists()
    left = await back_up(copies, source)
    await WorkingCopies(lambda: asyncio.sleep(0, tmp_path)).sweep(["data"])
    assert not left.exists()


@pytest.mark.parametrize(("free", "needed"), [({"f_bavail": 19}, 0), ({"f_favail": 19_000}, 0), ({}, 31 << 30)])
async def test_idle_copies_give_way_below_a_fifth_of_the_disk(copies, source, disk, free, needed):
    idle, busy = await back_up(copies, source), await copies.take("busy", 1, source, ["busy"])
    await copies.make_room(30 << 30)
    assert idle.exists()
    vars(disk).update(free)
    await copies.make_room(needed)
    assert not idle.exists() and busy.folder.exists()


async def test_a_disk_without_inodes_fails_a_job_at_once_and_is_named(disk, tmp_path):
    room.require(tmp_path, 0)
    disk.f_favail = room.RESERVE_FILES - 1
    with pytest.raises(room.NoRoom, match=f"inodes free in {tmp_path}"):
        room.require(tmp_path, 0)
    with pytest.raises(room.NoRoom, match=f"{tmp_path} had less than 1000 inodes"):
        async with room.guarded(tmp_path):
            await asyncio.sleep(30)


def test_a_file_system_without_a_limit_on_inodes_has_room(disk, tmp_path):
    disk.f_files = disk.f_favail = 0
    room.require(tmp_path, 0)
