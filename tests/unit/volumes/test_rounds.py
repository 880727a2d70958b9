"""Copies of a folder that changes between and during the runs of rsync, with the oldest rsync that hosts may have."""

import asyncio
import contextlib
import mmap
import os
import random
import subprocess
import threading
import time

import pytest

from swarm_agent.backups.copies import FolderCopy
from swarm_agent.volumes import programs, rounds, rsync, scan
from swarm_agent.volumes.rounds import Rounds
from tests.support.volume_hosts import inventory, path_with_oldest_rsync

SEEDS = int(os.environ.get("SEEDS", "12"))
PAGE = 4096
TICK = 0.03  # seconds; more than the kernel's tick


@pytest.fixture
def folders(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", path_with_oldest_rsync(tmp_path))
    assert "3.2.7" in subprocess.run(["rsync", "--version"], capture_output=True, text=True, check=True).stdout
    monkeypatch.setattr(rounds, "SETTLED", TICK)
    monkeypatch.setattr(rounds, "FEW_BYTES", 1)
    for name in ("source", "copy"):
        (tmp_path / name).mkdir()
    return tmp_path / "source", tmp_path / "copy"


@pytest.fixture
def tracked(folders):
    kind = subprocess.run(["stat", "-f", "--format=%T", folders[0]], capture_output=True, text=True, check=True)
    if kind.stdout.strip() not in rounds.TRACKED:
        pytest.skip("the temporary folder is not on ext4 or XFS")


class Writer:
    """Changes a folder in ways that hide from rsync: files share names, sizes and one modification time."""

    def __init__(self, top, seed):
        self.top, self.rng, self.maps = top, random.Random(seed), []
        for folder in ("a", "b", "a/deep", "b/deep"):
            (top / folder).mkdir()
            for name in ("x", "#y", "z \n"):
                self.create(top / folder / name)
        for _ in range(3):
            self.map(self.file())

    def file(self):
        return self.rng.choice(sorted(path for path in self.top.rglob("*") if path.is_file() and not path.is_symlink()))

    def place(self):
        return self.top / self.rng.choice(("a", "b", "a/deep", "b/deep", ".")) / self.rng.choice(("x", "#y", "w"))

    def create(self, path):
        path.unlink(missing_ok=True)
        path.write_bytes(self.rng.randbytes(4 * PAGE))
        os.utime(path, (1, 1))

    def map(self, path):
        with path.open("r+b") as file:
            self.maps.append(mmap.mmap(file.fileno(), PAGE))
        self.poke()

    def poke(self):
        for mapped in self.maps:
            mapped[:8] = self.rng.randbytes(8)

    def overwrite(self, data):
        path = self.file()
        with path.open("r+b") as file:
            file.seek(self.rng.choice((0, 2)) * PAGE)
            file.write(data)
        os.utime(path, (1, 1))

    def truncate(self):
        path = self.file()
        os.truncate(path, PAGE)
        os.truncate(path, self.rng.choice((4, 4, 300)) * PAGE)
        os.utime(path, (1, 1))

    def swap_folders(self):
        for old, new in (("a", "t"), ("b", "a"), ("t", "b")):
            (self.top / old).rename(self.top / new)

    def link(self):
        file, place = self.file(), self.place()
        if file != place:
            place.unlink(missing_ok=True)
            place.hardlink_to(file)

    def change_kind(self):
        path = self.top / "kind"
        was_folder = path.is_dir() and not path.is_symlink()
        subprocess.run(["rm", "-rf", path], check=True)
        if was_folder:
            self.create(path) if self.rng.random() < 0.5 else path.symlink_to("a")
        else:
            path.mkdir()
            self.create(path / "x")

    def change(self):
        self.rng.choice((
            self.poke, self.poke, self.truncate, self.swap_folders, self.link, self.change_kind,
            lambda: self.overwrite(self.rng.randbytes(PAGE)), lambda: self.overwrite(bytes(2 * PAGE)),
            lambda: self.create(self.place()), lambda: self.file().rename(self.place()),
            lambda: self.file().chmod(self.rng.choice((0o600, 0o644))), lambda: self.map(self.file()),
        ))()  # fmt: skip

    @contextlib.contextmanager
    def running(self):
        stop = threading.Event()
        pause = self.rng.choice((0.005, 0.03, 0.1))

        def run():
            while not stop.wait(pause):
                self.change()

        thread = threading.Thread(target=run)
        thread.start()
        try:
            yield
        finally:
            stop.set()
            thread.join()


async def copied(source, copy, *, around=contextlib.nullcontext, before_stop=lambda: None):
    """Make the copy, and return the runs of the stop with the names that they were given."""
    last, carry = [], FolderCopy(source, copy, [])._carry

    async def live(run):
        with around():
            return await carry(run)

    async def stopped(run):
        last.append((run, os.pread(run.names.fileno(), 10**6, 0).split(b"\0")[:-1] if run.names else None))
        return await carry(run)

    await asyncio.sleep(2 * TICK)
    with contextlib.closing(Rounds(source)) as mirror:
        await mirror.approach(live, is_empty=True)
        before_stop()
        await mirror.finish(stopped)
    return last


@pytest.mark.parametrize("seed", range(SEEDS))
async def test_the_copy_is_exact_whatever_changes_between_and_during_the_runs(folders, seed):
    source, copy = folders
    writer = Writer(source, seed)
    await copied(source, copy, around=writer.running, before_stop=lambda: [writer.change() for _ in range(seed % 6)])
    assert inventory(copy) == inventory(source)


@pytest.mark.parametrize("seed", range(SEEDS // 3))
async def test_a_kept_copy_is_exact_again_after_each_catching_up(folders, seed):
    source, target = folders
    writer = Writer(source, seed)
    with contextlib.closing(FolderCopy(source, target, [])) as copy:
        for _backup in range(3):
            await asyncio.sleep(2 * TICK)
            with writer.running():
                await copy.approach()
            await copy.finish()
            assert inventory(target) == inventory(source)
            for _ in range(6):
                writer.change()


async def test_the_stop_reads_only_the_files_that_changed(folders, tracked):
    source, copy = folders
    Writer(source, 0)
    last = await copied(source, copy, before_stop=lambda: (source / "a/new").write_text("new"))
    assert [names for _, names in last] == [[b"./a/new"], None]
    assert last[-1][0] == rsync.TREE


@pytest.mark.parametrize("synced", [True, False])
async def test_a_write_to_a_dirty_mapped_page_is_seen_only_thanks_to_the_sync(folders, tracked, monkeypatch, synced):
    source, copy = folders
    if not synced:
        monkeypatch.setattr(programs, "sync_disk", lambda _: asyncio.sleep(0))
    writer = Writer(source, 0)
    last = await copied(source, copy, before_stop=writer.poke)
    if not synced and len(last) > 1:
        pytest.skip("another process has synced the disk")
    assert (inventory(copy) == inventory(source)) == synced


async def test_folders_that_change_places_only_while_rsync_runs(folders):
    source, copy = folders
    writer = Writer(source, 0)
    swaps = [writer.swap_folders]

    @contextlib.contextmanager
    def swapped():
        swap = swaps.pop() if swaps else lambda: None
        swap()
        yield
        swap()
        time.sleep(2 * TICK)

    await copied(source, copy, around=swapped)
    assert inventory(copy) == inventory(source)


@pytest.mark.parametrize("kinds", [rounds.TRACKED, ()], ids=["tracked", "full pass"])
@pytest.mark.parametrize("size", [4 * PAGE, scan.LARGE])
async def test_an_end_that_became_zeros_and_a_link_that_was_split(folders, monkeypatch, kinds, size):
    source, copy = folders
    monkeypatch.setattr(rounds, "TRACKED", kinds)
    (source / "one").write_bytes(os.urandom(size))
    (source / "two").hardlink_to(source / "one")

    def change():
        (source / "two").unlink()
        (source / "two").write_bytes(os.urandom(size))
        with (source / "one").open("r+b") as file:
            file.seek(size // 2)
            file.write(bytes(size // 2))

    last = await copied(source, copy, before_stop=change)
    assert inventory(copy) == inventory(source)
    assert kinds or [run for run, _ in last] == [rsync.EVERYTHING]
