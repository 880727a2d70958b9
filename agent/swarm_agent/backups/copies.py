"""Makes consistent copies of volumes: copies while the containers run, pauses them, and copies the rest.

A container may restart at any time, and one that is starting must not pause (pause.py). A copy that meets one is
deleted and begins again when the container is healthy. So it holds neither disk space nor its turn while it waits.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path

from swarm_agent.model import times
from swarm_agent.model.volume.volume_api import duration_text
from swarm_agent.system.engine import EngineHttp
from swarm_agent.volumes import programs, rsync
from swarm_agent.volumes.errors import VolumeError
from swarm_agent.volumes.programs import Outcome
from swarm_agent.volumes.rounds import Rounds

from . import pause, room
from .errors import BackupError, Disturbed

ATTEMPTS = 3

Turn = Callable[[], contextlib.AbstractAsyncContextManager[object]]
"""Each attempt runs inside it."""


async def make(
    engine: EngineHttp,
    volumes: Mapping[str, tuple[Path, Path]],
    folder: Path,
    max_pause: float,
    step: Callable[[str], None],
    turn: Turn = contextlib.nullcontext,
    on_wait: Callable[[], None] = lambda: None,
) -> str:
    """Copy each volume from the first path to the second. Returns the instant that all copies show."""

    def waiting(container: str) -> None:
        on_wait()
        step(f"waiting for container {container} to become healthy")

    async def attempt() -> str:
        await pause.until_started(engine, volumes.keys(), waiting)
        async with turn():
            return await _copy(engine, volumes, folder, max_pause, step)

    for _ in range(ATTEMPTS - 1):
        with contextlib.suppress(Disturbed):
            return await attempt()
        for _source, copy in volumes.values():
            await programs.delete(copy)
    return await attempt()


async def _copy(
    engine: EngineHttp,
    volumes: Mapping[str, tuple[Path, Path]],
    folder: Path,
    max_pause: float,
    step: Callable[[str], None],
) -> str:
    room.require(folder, sum([(await programs.measure(source)).size for source, _ in volumes.values()]))
    step("copying while the containers run")
    with contextlib.ExitStack() as stack:
        mirrors = [
            (stack.enter_context(contextlib.closing(Rounds(source))), partial(_mirror, source, copy))
            for source, copy in volumes.values()
        ]
        try:
            async with room.guarded(folder):
                for rounds, carry in mirrors:
                    await rounds.approach(carry, is_empty=True)
                expected = sum(rounds.expected for rounds, _ in mirrors)
                step(f"copying the rest while the containers pause, for {duration_text(expected)}")
                async with pause.paused(engine, volumes.keys(), folder, max_pause):
                    instant = times.now()
                    for rounds, carry in mirrors:
                        await rounds.finish(carry)
        except VolumeError as error:
            raise BackupError(f"cannot copy the volume: {error}") from None
    return instant


async def _mirror(source: Path, copy: Path, run: rsync.Run) -> Outcome:
    if run.unlink:
        await rsync.unlink_shared(copy)
    arguments = [programs.require("rsync"), *run.arguments, f"{source}/", str(copy)]
    return await programs.run("setpriv", "--pdeathsig", "TERM", *arguments, stdin=run.stdin)
