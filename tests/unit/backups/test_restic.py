"""The calls of restic, with the versions of Debian 12 and 13 and a folder as the repository."""

import os
from pathlib import Path

import pytest

from swarm_agent.backups import repository
from swarm_agent.backups.errors import BackupError
from swarm_agent.backups.restic import NoRepository, Restic
from swarm_agent.model.backups import Access, Snapshot
from tests.support import programs


@pytest.fixture(params=["bookworm", "trixie"], autouse=True)
def version(request, tmp_path, monkeypatch):
    program = programs.from_debian("restic", "usr/bin/restic", request.param)
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/restic").write_text(f'#!/bin/sh\necho "$@" >> {tmp_path}/calls\nexec {program} "$@"\n')
    (tmp_path / "bin/restic").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}/bin:{os.environ['PATH']}")


def opened(folder, password=b"hunter2\n"):
    return repository.opened(Access(f"{folder}/repository", password), folder)


def snapshot(day, series="ours"):
    time = f"2030-01-{day:02}T03:00:00.000000000Z"
    return Snapshot(time=time, size=5, series=series, generation=2, job=f"job{day}")


def files_with(folder: Path, text):
    return [path for path in folder.rglob("*") if path.is_file() and text in path.read_bytes()]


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
        await restic.expire("ours", {"last": 1})
        newest, earlier = await restic.snapshots()
        await restic.restore(newest.id, tmp_path / "restored")

    assert (newest.job, newest.time, newest.size, newest.generation) == ("job3", snapshot(3).time, 5, 2)
    assert earlier.series == "earlier"
    assert (tmp_path / "restored/data/file").read_text() == "job3"
    assert not files_with(tmp_path, b"hunter2"), "the password is on the disk or in a command line"
    with opened(tmp_path, b"other") as place, pytest.raises(BackupError, match=r"wrong password.*must hold") as error:
        await Restic(place).snapshots()
    assert not isinstance(error.value, NoRepository)
