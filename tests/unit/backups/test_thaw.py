"""The process that ends a pause does so whatever happens to the agent. The tests play the agent."""

import asyncio
import signal
import sys
from asyncio.subprocess import PIPE
from contextlib import asynccontextmanager

import pytest

from swarm_agent.backups import thaw
from tests.support.waiting import until


@pytest.fixture
def guarded(engine, tmp_path):
    """Runs the process for the paused container `db`, a running and a removed one. Its input ends with the block."""
    engine.add("db", Paused=True)
    engine.add("running")
    note = tmp_path / "note"
    note.write_text("removed\nrunning\ndb")

    @asynccontextmanager
    async def guarded(seconds=600):
        command = sys.executable, "-m", thaw.__name__, engine.client.socket, note, str(seconds)
        guard = await asyncio.create_subprocess_exec(*command, stdin=PIPE, stdout=PIPE)
        try:
            assert await guard.stdout.readline() == thaw.READY
            yield guard
            guard.stdin.close()
            await until(lambda: guard.returncode is not None)
        finally:
            if guard.returncode is None:
                guard.kill()
        assert (guard.returncode, note.exists()) == (0, False)

    return guarded


async def test_it_outlives_the_signals_that_stop_the_agent(engine, guarded):
    async with guarded() as guard:
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
            guard.send_signal(number)
        assert engine.paused() == {"db"}
        guard.stdin.write(thaw.DONE)
    assert not engine.paused()


async def test_it_ends_the_pause_of_an_agent_that_hangs(engine, guarded):
    async with guarded(0.1) as guard:
        await until(lambda: not engine.paused())
        guard.stdin.write(thaw.DONE)


async def test_it_ends_a_pause_that_the_engine_begins_after_the_agent_has_died(engine, guarded):
    async with guarded() as guard:
        guard.stdin.close()
        await until(lambda: not engine.paused())
        engine.add("db", Paused=True)
    assert engine.calls == [("unpause", "db")] * 2


async def test_it_asks_a_failing_engine_again(engine, guarded):
    engine.failing.add(("unpause", "db"))
    async with guarded() as guard:
        guard.stdin.write(thaw.DONE)
    assert not engine.paused()
