"""A copy of a volume outlasts the restart of its container."""

import pytest

from swarm_agent.backups import copies, pause
from swarm_agent.backups.errors import BackupError
from tests.support.volume_hosts import install_rsync


@pytest.fixture
def folders(tmp_path):
    install_rsync()
    (source := tmp_path / "source").mkdir()
    (source / "file").write_text("old")
    return source, tmp_path / "copy"


async def test_a_container_that_starts_during_the_first_copy_is_awaited(engine, folders, tmp_path):
    source, copy = folders

    def step(text):
        if text.startswith("copying the rest") and not engine.states:
            engine.add("db", Health={"Status": "starting"})
        elif text == "waiting for container db to become healthy":
            assert not copy.exists()
            (source / "file").write_text("new")
            engine.add("db", Health={"Status": "healthy"})

    await copies.Capture(engine.client, [copies.FolderCopy(*folders, ["data"])], tmp_path, 60, step).run()
    assert (copy / "file").read_text() == "new"
    assert engine.calls == [("pause", "db"), ("unpause", "db")]


async def test_a_container_that_starts_during_each_pause_fails_the_copy(engine, folders, tmp_path, monkeypatch):
    pause_all = pause._pause_all

    async def pause_and_start(client, containers):
        await pause_all(client, containers)
        engine.add(f"db{len(engine.states) + 1}")

    monkeypatch.setattr(pause, "_pause_all", pause_and_start)
    with pytest.raises(BackupError, match="db3 ran"):
        await copies.Capture(engine.client, [copies.FolderCopy(*folders, ["data"])], tmp_path, 60).run()
    assert not engine.paused()
