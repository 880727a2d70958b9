"""Keeps jobs from filling a disk that tasks use.

A check before a step is not enough: nobody knows ahead how much restic will write, and the tasks write too.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
from collections.abc import AsyncIterator, Sequence
from pathlib import Path

from swarm_agent.system.background import end
from swarm_client.rules.words import format_size

from .errors import BackupError

RESERVE = 256 << 20
"""Bytes that a job leaves free."""

RESERVE_FILES = 1000  # inodes

LOOK_EVERY = 0.05  # seconds; a fast disk takes a fifth of the reserve in that time


class NoRoom(BackupError):
    """A disk is too full for the job."""


def require(folder: Path, size: int, reason: str = "") -> None:
    """Raise NoRoom unless `size` bytes fit besides the reserve."""
    needed, free = size + RESERVE, shutil.disk_usage(folder).free
    if free < needed:
        raise NoRoom(f"the host needs {format_size(needed)} free in {folder}, but has {format_size(free)}{reason}")
    if _lacks_inodes(folder):
        raise NoRoom(f"the host needs {RESERVE_FILES} inodes free in {folder}, whose disk has too many files")


def _lacks_inodes(folder: Path) -> bool:
    """A file system without a limit, such as btrfs, reports no inodes at all."""
    disk = os.statvfs(folder)
    return disk.f_files > 0 and disk.f_favail < RESERVE_FILES


def _is_full(folder: Path) -> bool:
    return shutil.disk_usage(folder).free < RESERVE or _lacks_inodes(folder)


@contextlib.asynccontextmanager
async def guarded(*folders: Path, otherwise: str = "") -> AsyncIterator[None]:
    """Interrupt the block with NoRoom as soon as the disk of a folder is down to the reserve."""
    try:
        async with asyncio.timeout(None) as limit:
            watch = asyncio.create_task(_until_full(folders, limit))
            try:
                yield
            finally:
                watch.cancel()
    except TimeoutError:
        if not limit.expired():
            raise
        (full,) = await end(watch)
        least = f"{RESERVE_FILES} inodes" if _lacks_inodes(full) else format_size(RESERVE)
        shortage = f"the disk of {full} had less than {least} free"
        raise NoRoom(f"it was stopped, because {shortage}; make room there{otherwise}") from None


async def _until_full(folders: Sequence[Path], limit: asyncio.Timeout) -> Path:
    while True:
        for folder in folders:
            with contextlib.suppress(OSError):  # the job itself fails on a folder that is gone
                if await asyncio.to_thread(_is_full, folder):
                    limit.reschedule(0)
                    return folder
        await asyncio.sleep(LOOK_EVERY)
