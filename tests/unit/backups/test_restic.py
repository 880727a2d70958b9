"""The calls of restic, with the versions of Debian 12 and 13, on a folder and on S3."""

import asyncio
import contextlib
import json
import os
import signal
import subprocess
from pathlib import Path

import pytest
from msgspec.structs import replace

from swarm_agent.backups import offsite, repository, repository_names, room, state_files
from swarm_agent.backups import restic as restic_module
from swarm_agent.backups.download import download
from swarm_agent.backups.errors import BackupError
from swarm_agent.backups.restic import NoRepository, Restic
from swarm_agent.backups.retention import expired
from swarm_agent.model.backup.backup_messages import Access
from swarm_agent.model.backup.backups import Snapshot
from swarm_agent.node import state_backup
from swarm_agent.volumes.programs import measure, succeed
from tests.support import programs, s3, sftp
from tests.support.volume_hosts import fill, inventory
from tests.support.waiting import eventually, until
from tests.unit.node.test_released_data import LEVELS, Release

as_root = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")


@pytest.fixture(params=["bookworm", "trixie"], autouse=True)
def version(request, tmp_path, monkeypatch):
    program = programs.from_debian("restic", "usr/bin/restic", request.param)
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/restic").write_text(f'#!/bin/sh\necho "$@" >> {tmp_path}/calls\nexec {program} "$@"\n')
    (tmp_path / "bin/restic").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}/bin:{os.environ['PATH']}")
    return request.param


def opened(folder, password=b"hunter2\n"):
    return repository.opened(Access(f"{folder}/repository", password), folder)


def snapshot(day, series="ours"):
    time = f"2030-01-{day:02}T03:00:00.000000000Z"
    return Snapshot(time=time, size=5, series=series, generation=2, job=f"job{day}")


def files_with(folder: Path, text):
    return [path for path in folder.rglob("*") if path.is_file() and text in path.read_bytes()]


async def test_a_folder_whose_creation_was_interrupted_is_created_again(tmp_path):
    with opened(tmp_path) as place:
        restic, folder = Restic(place), tmp_path / "repository"
        await restic.init()
        (folder / "config").unlink()
        await restic.init()
        [key] = (folder / "keys").iterdir()
        assert await restic.snapshots() == []
        (folder / "config").unlink()
        (folder / "index" / ("0" * 64)).write_text("it has held a backup, which only that key can open")
        with contextlib.suppress(BackupError):
            await restic.init()
        assert key.exists()


async def test_the_test_of_a_slow_repository_does_not_interrupt_its_creation(tmp_path, monkeypatch):
    began, go_on, init = asyncio.Event(), asyncio.Event(), Restic.init

    async def slowly(restic, **options):
        began.set()
        await go_on.wait()
        await init(restic, **options)

    monkeypatch.setattr(Restic, "init", slowly)
    monkeypatch.setattr(offsite, "PROBE_SECONDS", 120.0)
    access = Access(f"{tmp_path}/repository", b"hunter2")
    first = asyncio.create_task(offsite.probe(access, write=True))
    await began.wait()
    first.cancel()  # as its timeout does
    second = asyncio.create_task(offsite.probe(access, write=True))
    go_on.set()
    assert await second == []
    assert len(list((tmp_path / "repository/keys").iterdir())) == 1


async def test_backups_are_stored_listed_expired_and_restored(tmp_path):
    with opened(tmp_path) as place:
        restic = Restic(place)
        with pytest.raises(NoRepository):
            await restic.snapshots()
        await restic.init()
        for one in (snapshot(1, series="earlier"), snapshot(2), snapshot(3)):
            (tmp_path / one.job / "data").mkdir(parents=True)
            (tmp_path / one.job / "data/file").write_text(one.job)
            await restic.backup(tmp_path / one.job, "-volume", one)
        await restic.forget([it.id for it in await restic.snapshots() if it.job == "job2"])
        newest, earlier = await restic.snapshots()
        await restic.restore(newest.id, tmp_path / "restored")

    assert (newest.job, newest.time, newest.size, newest.generation) == ("job3", snapshot(3).time, 5, 2)
    assert earlier.series == "earlier"
    assert (tmp_path / "restored/data/file").read_text() == "job3"
    assert not files_with(tmp_path, b"hunter2"), "the password is on the disk or in a command line"
    with (
        opened(tmp_path, b"other") as place,
        pytest.raises(BackupError, match=r"wrong password.*swarm\.backup\.password") as error,
    ):
        await Restic(place).snapshots()
    assert not isinstance(error.value, NoRepository)


@pytest.fixture
async def restic(tmp_path):
    """A new repository. The folder `data` is what it backs up."""
    (tmp_path / "data").mkdir()
    with opened(tmp_path) as place:
        await Restic(place).init()
        yield Restic(place)


@as_root
async def test_a_restore_is_exact_and_keeps_holes(restic, version, tmp_path):
    data = tmp_path / "data"
    fill(data)
    (data / "empty").touch()
    (data / "also empty").hardlink_to(data / "empty")
    (data / os.fsdecode(b"latin-\xe9")).write_text("x")
    with (data / "ends in a hole").open("wb") as file:
        file.write(b"beginning")
        file.truncate(30_000_000)
    size = (await measure(data)).size
    await restic.backup(tmp_path, "volume", replace(snapshot(1), size=size))
    (saved,) = await restic.snapshots()
    (tmp_path / "restored").mkdir()
    await download(restic, saved, tmp_path / "restored")
    assert inventory(tmp_path / "restored/data") == inventory(data)
    assert (await measure(tmp_path / "restored")).size < size + 3_000_000

    if version == "bookworm":
        await succeed("mount", "-t", "tmpfs", "-o", f"size={room.RESERVE + 2 * size}", "small", data)
        try:
            with pytest.raises(room.NoRoom, match=r"sparse .*0\.15"):
                await download(restic, saved, data)
        finally:
            await succeed("umount", data)


def locking(tmp_path, *before):
    """A restic that holds a lock until its input ends."""
    command = [*before, "restic", "--no-cache", "-r", tmp_path / "repository", "backup", "--quiet", "--stdin"]
    return subprocess.Popen(command, stdin=subprocess.PIPE, env={**os.environ, "RESTIC_PASSWORD": "hunter2"})


def locks(tmp_path):
    return [it for it in (tmp_path / "repository/locks").iterdir() if len(it.name) == 64]


@pytest.fixture
def bystander():
    with subprocess.Popen(["sleep", "1000"]) as process:
        yield process
        process.kill()


@as_root
async def test_a_stale_lock_goes_without_a_signal_to_the_process_that_has_its_pid_now(restic, bystander, tmp_path):
    # In a namespace of its own, restic gets the bystander's pid, as it might have had before a reboot.
    script = f'echo {bystander.pid - 1} > /proc/sys/kernel/ns_last_pid; "$@"; :'
    with locking(tmp_path, "unshare", "--pid", "--fork", "--kill-child", "sh", "-c", script, "sh") as crashed:
        eventually(lambda: locks(tmp_path))
        crashed.kill()
        crashed.wait()
    await restic.backup(tmp_path, "volume", snapshot(1))
    assert (bystander.poll(), locks(tmp_path)) == (None, [])


async def test_the_lock_of_a_running_restic_stays(restic, tmp_path):
    with locking(tmp_path) as other:
        held = eventually(lambda: locks(tmp_path))
        await restic.backup(tmp_path, "volume", snapshot(1))
        assert locks(tmp_path) == held
        other.send_signal(signal.SIGINT)


async def test_a_repository_that_stops_answering_ends_the_job(restic, tmp_path, monkeypatch):
    monkeypatch.setattr(restic_module, "STALL_SECONDS", 1.0)
    monkeypatch.setattr(restic_module, "STOP_SECONDS", 0.1)
    (key,) = (tmp_path / "repository/keys").iterdir()
    key.unlink()
    os.mkfifo(key)  # opening it blocks, like a file on a dead mount
    with pytest.raises(BackupError, match="no answer within"):
        await restic.snapshots()


@pytest.fixture
def mute(tmp_path):
    with contextlib.closing(sftp.MuteServer(tmp_path)) as server:
        yield server


def restics(tmp_path):
    pids = []
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # it has ended
            if f"{tmp_path}/cache".encode() in (process / "cmdline").read_bytes():
                pids.append(int(process.name))
    return pids


@pytest.mark.parametrize("moment", ["while it starts", "while it runs", "again while it stops"])
async def test_no_ssh_outlives_a_cancelled_restic(mute, moment, tmp_path):
    """It would open /proc/PID/fd/N when that is another file or pipe of the agent."""
    with repository.opened(Access(mute.address, b"hunter2", mute.keys), tmp_path) as place:
        listing = asyncio.create_task(Restic(place).snapshots())
        if moment == "while it starts":
            await until(lambda: restics(tmp_path), every=0)
            mute.accept()  # blocks the loop, so asyncio has not handed over the process yet
        else:
            await asyncio.to_thread(mute.accept)
        if moment == "again while it stops":
            os.kill(*restics(tmp_path), signal.SIGSTOP)
            listing.cancel()
            await asyncio.wait([listing], timeout=0.2)
        listing.cancel()
        await asyncio.wait([listing])
    assert listing.cancelled() and mute.client_has_gone()
    await until(lambda: not restics(tmp_path), timeout=10)


async def test_no_ssh_outlives_a_restic_that_got_no_answer(mute, tmp_path):
    with repository.opened(Access(mute.address, b"hunter2", mute.keys), tmp_path) as place:
        listing = asyncio.create_task(Restic(place).tagged(seconds=2))
        await until(lambda: restics(tmp_path), every=0)
        mute.accept()
        with pytest.raises(BackupError, match=r"no answer .* 2 s"):
            await listing
    assert mute.client_has_gone()


def test_no_ssh_outlives_a_search_for_repositories_that_got_no_answer(mute, monkeypatch):
    monkeypatch.setattr(repository_names, "TIMEOUT", 1.0)
    with pytest.raises(BackupError, match="has not answered"):
        repository_names.unknown(mute.address, mute.keys, set())
    mute.accept()
    assert mute.client_has_gone()


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with s3.on_loopback(tmp_path_factory.mktemp("s3")) as url:
        yield url


def in_bucket(server, path, keys, folder):
    return repository.opened(Access(f"s3:{server}/{path}", b"hunter2", keys.encode()), folder)


@pytest.mark.parametrize("wrong", [s3.ACCESS_KEY, s3.SECRET_KEY], ids=["id", "secret"])
async def test_a_wrong_key_is_named_at_once(server, wrong, tmp_path):
    with in_bucket(server, "backups/db", s3.KEYS.replace(wrong, "mistyped"), tmp_path) as place:
        async with asyncio.timeout(restic_module.OPEN_SECONDS / 2):
            with pytest.raises(BackupError, match=r"accept.*swarm\.backup\.keys") as error:
                await Restic(place).snapshots()
    assert not isinstance(error.value, NoRepository)


async def test_keys_for_a_prefix_create_a_repository_or_name_the_way_to_one(server, version, tmp_path):
    with in_bucket(server, f"{version}/db", s3.KEYS, tmp_path) as place, pytest.raises(NoRepository):
        async with asyncio.timeout(restic_module.OPEN_SECONDS / 2):
            await Restic(place).snapshots()  # the bucket is missing too
    path = f"backups/app/{version}"
    with in_bucket(server, path, s3.KEYS, tmp_path) as whole, in_bucket(server, path, s3.PREFIX_KEYS, tmp_path) as part:
        if version == "bookworm":
            with pytest.raises(BackupError, match=r"prefix.*restic init"):
                await Restic(part).init()
            await Restic(whole).init()
        else:
            with in_bucket(server, "backups/other", s3.KEYS, tmp_path) as other:
                await Restic(other).init()  # creates the bucket
            await Restic(part).init()
        (tmp_path / "data").mkdir()
        await Restic(part).backup(tmp_path, "volume", snapshot(1))
        assert len(await Restic(part).snapshots()) == 1


@pytest.mark.parametrize("name", [name for name, level in LEVELS.items() if level > 3])
def test_a_state_backup_that_a_released_worker_kept_opens(name, tmp_path):
    release = Release(name, tmp_path)
    assert state_files.pack(release.unpacked("worker-volumes"), tmp_path / "packed")
    state_files.fetch([str(tmp_path / "packed")], release.secret, b"", "", tmp_path / "state")
    view = state_backup.load(tmp_path / "state", release.secret).view
    assert ("cluster", view.cluster().id) in release.objects


async def test_retention_keeps_what_restic_would_keep(restic, version, tmp_path):
    days = ("2028-12-31T23", "2029-12-30T03", "2029-12-31T03", "2030-01-01T03", "2030-01-01T04", "2030-01-07T04")
    for day in days:
        await restic.backup(tmp_path, "volume", replace(snapshot(1), time=f"{day}:00:00.000000000Z"))
    listed = await restic.snapshots()
    for keep in ({"last": 1, "weekly": 3}, {"hourly": 3}, {"daily": 2, "monthly": 2}, {"yearly": 3}, {"daily": 9}):
        rules = [f"--keep-{period}={count}" for period, count in keep.items()]
        [group] = json.loads(await restic._run("forget", "--dry-run", "--json", "--group-by", "", *rules))
        assert {it.id for it in expired(listed, keep)} == {it["id"] for it in group["remove"] or ()}, keep


@as_root
@pytest.mark.parametrize("version", ["trixie"], indirect=True)  # 0.14 retries for a minute, and then fails by itself
async def test_a_backup_that_cannot_be_forgotten_keeps_its_data(restic, tmp_path):
    for day in (1, 2):
        (tmp_path / "data/file").write_text(f"day {day}")
        await restic.backup(tmp_path, "volume", snapshot(day))
    _, old = await restic.snapshots()
    folder = tmp_path / "repository/snapshots"
    await succeed("chattr", "+a", folder)
    try:
        with pytest.raises(BackupError, match="restic forget"):
            await restic.forget([old.id])
    finally:
        await succeed("chattr", "-a", folder)
    await restic.check()


async def test_restic_is_the_kernels_first_victim_and_its_death_is_explained(mute, tmp_path):
    with repository.opened(Access(mute.address, b"hunter2", mute.keys), tmp_path) as place:
        listing = asyncio.create_task(Restic(place).snapshots())
        await asyncio.to_thread(mute.accept)
        (pid,) = restics(tmp_path)
        score = await asyncio.to_thread(Path(f"/proc/{pid}/oom_score_adj").read_text)
        os.kill(pid, signal.SIGKILL)
        with pytest.raises(BackupError, match=r"restic snapshots .*killed.*memory"):
            await listing
    assert score == "1000\n" and mute.client_has_gone()
