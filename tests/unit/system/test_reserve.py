"""The disk reserve, on real small file systems."""

import contextlib
import errno
import itertools
import os
import shutil
import subprocess

import pytest
from ansible_collections.swarm.cluster.plugins.modules.swarm_agent import find_reserves

from swarm_agent.identity import settings
from swarm_agent.pki.files import write_private, write_vital
from swarm_agent.raft.errors import DiskFailed
from swarm_agent.raft.files import OsFiles
from swarm_agent.raft.messages import EntryKind, LogEntry
from swarm_agent.raft.storage import Storage
from swarm_agent.raft.wal import WriteBatch
from swarm_agent.system.reserve import NAME, PIECE, RESERVE

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root to mount a file system")


@pytest.fixture
def disk(tmp_path):
    """A disk beside that of the state folder. Each has a reserve of 16 files."""
    (folder := tmp_path / "disk").mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=50m,nr_inodes=300", "small", folder], check=True)
    try:
        RESERVE.configure(tmp_path, 16 * PIECE)
        RESERVE.keep([folder])
        yield folder
    finally:
        RESERVE.configure(None, 0)
        subprocess.run(["umount", "--lazy", folder], check=True)


def fill(disk):
    with (disk / "ballast").open("ab") as file:
        file.write(bytes(shutil.disk_usage(disk).free))


def count(folder):
    return len(os.listdir(folder / NAME))


def test_a_writer_that_takes_each_portion_never_gets_the_last_quarter(disk):
    assert not RESERVE.free_portion() and not RESERVE.release()
    left = []
    for _ in range(8):
        fill(disk)
        RESERVE.keep([disk])
        left.append(count(disk))
        RESERVE.free_portion()
    assert left == [16, 14, 12, 10, 8, 6, 4, 4] and count(disk.parent) == 16


def test_a_disk_without_a_reserve_lacks_none(disk):
    assert RESERVE.measure(disk) == (16 * PIECE, 16 * PIECE)
    RESERVE.remove()
    RESERVE.keep([])
    assert RESERVE.measure(disk) == (0, 0)


def test_a_released_reserve_comes_back_only_when_the_disk_has_room(disk):
    fill(disk)
    assert RESERVE.release(dry_run=True) == RESERVE.release() == 12 * PIECE
    RESERVE.keep([disk])
    assert count(disk) == 4
    (disk / "ballast").unlink()
    RESERVE.keep([disk])
    assert count(disk) == 16


@pytest.mark.parametrize(("is_repaired", "left"), [(False, 16), (True, 12)])
def test_borrowed_space_is_taken_back_unless_a_repair_has_begun(disk, is_repaired, left):
    fill(disk)
    [(folder, size)] = RESERVE.borrow_portion().items()
    if is_repaired:
        RESERVE.free_portion()
    RESERVE.take_back(folder, size)
    assert count(disk) == left


def test_only_a_vital_file_gets_an_inode_of_the_reserve(disk):
    with contextlib.suppress(OSError):
        for number in itertools.count():
            (disk / str(number)).touch()
    with pytest.raises(OSError, match=os.strerror(errno.ENOSPC)):
        write_private(disk / "stamp", b"x")
    write_vital(disk / "new/marker", b"x")
    assert (disk / "new/marker").read_bytes() == b"x" and RESERVE.free_portion()


def test_the_raft_log_reuses_its_space_beside_a_writer_and_fails_without_a_reserve(disk):
    def open_log():
        return contextlib.closing(Storage(OsFiles(disk / "raft"), [bytes(32)], 1, 3 * PIECE))

    def write(storage, index):
        fill(disk)
        storage.write([WriteBatch(entries=[LogEntry(index, 1, next(iter(EntryKind)), bytes([index]) * 2 * PIECE)])])

    with open_log() as storage:
        storage.load()
        for index in range(1, 21):
            write(storage, index)
            storage.wal.release(index - 1)
        RESERVE.remove()
        with pytest.raises(DiskFailed, match=os.strerror(errno.ENOSPC)):
            write(storage, 21)
    with open_log() as storage:
        assert [entry.data for entry in storage.wal.load().entries] == [bytes([20]) * 2 * PIECE]


@pytest.mark.parametrize(("pieces", "expected"), [(0, 0), (8, 8), (40, 20)])
def test_a_reserve_follows_the_setting_up_to_a_tenth_of_the_disk(disk, pieces, expected):
    RESERVE.configure(disk.parent, pieces * PIECE)
    RESERVE.keep([disk, disk / "absent"])
    assert count(disk) == expected


def test_a_later_agent_removes_the_reserves_of_all_disks(disk):
    assert find_reserves(str(disk.parent)) == [str(disk / NAME)]  # as an uninstallation finds them
    RESERVE.configure(disk.parent, 0)
    RESERVE.remove()
    assert list(disk.parent.rglob("*")) == [disk]


@pytest.mark.parametrize(
    ("kind", "text", "expected"), [("lxc", "", 500), ("docker", "", 16), ("docker", "reserve_megabytes = 99", 99)]
)
def test_a_host_in_a_docker_container_has_a_small_default(tmp_path, monkeypatch, kind, text, expected):
    monkeypatch.setattr(settings, "CONTAINER_KIND", tmp_path / "kind")
    (tmp_path / "kind").write_text(f"{kind}\n")
    (tmp_path / "agent.toml").write_text(text)
    assert settings.load(tmp_path / "agent.toml").reserve_megabytes == expected
