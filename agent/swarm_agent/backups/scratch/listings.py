"""Finds out which files a service has written. Lists of a whole volume stay on the disk, since they may be huge."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Iterator
from pathlib import Path

from swarm_agent.volumes import programs

from .verdicts import FileChanges

MAX_INITIAL = 20_000  # files of the control that are compared


async def note(folder: Path, listing: Path, newer_than: Path | None = None) -> None:
    """List the files that are not empty. The engine makes empty ones as mount points."""
    newer = ("-newer", newer_than) if newer_than is not None else ()
    await programs.succeed("find", folder, "-xdev", "-type", "f", "-size", "+0", *newer, "-fprintf", listing, r"%P\n")


async def changes(name: str, restored: Path, control: Path, before: Path) -> FileChanges:
    """`before`: the list of `restored` from just before the service's start. No container may use the folders."""
    written, initial = before.with_suffix(".written"), before.with_suffix(".initial")
    await note(restored, written, newer_than=before)
    await note(control, initial)
    return await asyncio.to_thread(_compare, name, before, written, initial)


def _compare(name: str, before: Path, after: Path, control: Path) -> FileChanges:
    initial = frozenset(itertools.islice(_paths(control), MAX_INITIAL))
    written = frozenset(path for path in _paths(after) if path in initial)
    kept = {path for path in _paths(before) if path in written}
    return FileChanges(name, before.stat().st_size == 0, after.stat().st_size > 0, initial, written, written - kept)


def _paths(listing: Path) -> Iterator[str]:
    with listing.open(errors="replace") as lines:
        yield from (line.removesuffix("\n") for line in lines)
