"""Makes consistent copies of volumes: copies while the containers run, pauses them, and copies the rest."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Mapping
from pathlib import Path

from swarm_agent.engine import EngineHttp
from swarm_agent.model import times
from swarm_agent.volumes import programs, rsync

from . import pause
from .errors import BackupError

RESERVE = 256 << 20
"""Bytes that a job leaves free. The tasks' own data is on the same disk."""


def require_room(folder: Path, size: int) -> None:
    needed, free = size + RESERVE, shutil.disk_usage(folder).free
    if free < needed:
        raise BackupError(f"the host needs {needed / 1e6:,.0f} MB free in {folder}, but has {free / 1e6:,.0f} MB")


async def make(
    engine: EngineHttp,
    volumes: Mapping[str, tuple[Path, Path]],
    folder: Path,
    max_pause: float,
    step: Callable[[str], None],
) -> str:
    """Copy each volume from the first path to the second. Returns the instant that all copies show."""
    require_room(folder, sum([(await programs.measure(source)).size for source, _ in volumes.values()]))
    step("copying while the containers run")
    for source, copy in volumes.values():
        await _mirror(source, copy, final=False)
        # rsync never splits a hard link, but the source may do so. With one name left, the last pass links anew.
        await programs.succeed("find", copy, "!", "-type", "d", "-links", "+1", "-delete")
    step("copying the rest while the containers pause")
    async with pause.paused(engine, volumes.keys(), folder, max_pause):
        instant = times.now()
        for source, copy in volumes.values():
            await _mirror(source, copy, final=True)
    return instant


async def _mirror(source: Path, copy: Path, *, final: bool) -> None:
    arguments = [programs.require("rsync"), *rsync.OPTIONS, *(["--checksum"] if final else []), f"{source}/"]
    outcome = await programs.run("setpriv", "--pdeathsig", "TERM", *arguments, copy)
    if reason := rsync.failure(outcome, final=final):
        raise BackupError(f"cannot copy the volume: {reason}")
