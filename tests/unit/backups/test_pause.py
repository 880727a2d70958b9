"""No container writes during the last copy, and each one runs again afterwards."""

import asyncio

import pytest

from swarm_agent.backups import pause
from swarm_agent.backups.errors import BackupError
from swarm_agent.system.engine import EngineRefusal

STARTING = {"Status": "starting"}


@pytest.fixture
def paused(engine, tmp_path):
    engine.add("db")
    return lambda seconds=60: pause.paused(engine.client, ["data"], tmp_path, seconds)


async def test_only_the_running_writers_are_paused(engine, paused, tmp_path):
    engine.add("reader", writable=False)
    engine.add("stranger", volume="other")
    engine.add("stopped", Running=False)
    engine.add("held", Paused=True)
    async with paused():
        assert engine.paused() == {"db", "held"}
        engine.add("created", Running=False, StartedAt="0001-01-01T00:00:00Z")
    assert engine.calls == [("pause", "db"), ("unpause", "db")]
    assert not (tmp_path / pause.NOTE).exists()


@pytest.mark.parametrize(
    ("meanwhile", "error"),
    [
        (lambda engine: engine.add("db", Paused=False), "db ran"),
        (lambda engine: engine.add("db", Paused=True, StartedAt="2031-01-01T00:00:00Z"), "db ran"),
        (lambda engine: engine.add("brief", Running=False), "brief ran"),
        (lambda engine: engine.add("db", Running=False), "db stopped"),
        (lambda engine: engine.states.pop("db"), "db stopped"),
    ],
    ids=["unpaused", "restarted", "another writer", "killed", "removed"],
)
async def test_a_writer_that_did_not_hold_still_spoils_the_copy(engine, paused, meanwhile, error):
    with pytest.raises(BackupError, match=f"container {error}"):
        async with paused():
            meanwhile(engine)
    assert not engine.paused()


async def test_a_slow_copy_is_given_up(engine, paused):
    with pytest.raises(BackupError, match=r"0\.1 s.*swarm\.backup\.max_pause"):
        async with paused(0.1):
            await asyncio.Event().wait()
    assert engine.calls == [("pause", "db"), ("unpause", "db")]


async def test_a_refused_pause_ends_the_others(engine, paused):
    engine.add("second")
    engine.failing.add(("pause", "second"))
    with pytest.raises(EngineRefusal, match="the runtime is busy"):
        async with paused():
            pytest.fail("the copy began")
    assert engine.calls == [("pause", "db"), ("unpause", "db")]


async def test_a_starting_container_is_never_paused(engine, paused):
    engine.add("second", Health=STARTING)
    with pytest.raises(BackupError, match=r"container second .*starting"):
        async with paused():
            pytest.fail("the copy began")
    assert engine.calls == []


async def test_a_backup_waits_until_the_writer_is_healthy(engine):
    engine.add("db", Health=STARTING)
    await pause.until_started(engine.client, ["data"], lambda name: engine.add(name, Health={"Status": "healthy"}))
    assert engine.states["db"]["Health"] != STARTING


async def test_the_wait_for_a_starting_writer_has_a_limit(engine, monkeypatch):
    monkeypatch.setattr(pause, "START_WITHIN", 0)
    engine.add("db", Health=STARTING)
    with pytest.raises(BackupError, match=r"container db .*starting"):
        await pause.until_started(engine.client, ["data"], lambda _: None)


async def test_the_next_agent_ends_a_pause_from_its_note(engine, tmp_path):
    engine.add("db", Paused=True)
    engine.add("held", Paused=True)
    (tmp_path / pause.NOTE).write_text("db")
    await pause.resume(engine.client, tmp_path)
    assert engine.paused() == {"held"}
