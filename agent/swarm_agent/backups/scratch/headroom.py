"""Keeps a proof from taking the disk space or the memory that tasks need."""

from __future__ import annotations

import asyncio
import shutil
from pathlib import Path

from swarm_agent.backups import room
from swarm_agent.model.errors import ClusterError
from swarm_agent.model.host.disks import SPACE, DiskRoom, limit_of
from swarm_client.rules.words import format_size

MEMORY_RESERVE = 256 << 20  # bytes that stay available
LEAST_MEMORY = 256 << 20  # bytes for restic, and for a service that reserves less
LOOK_EVERY = 0.5  # seconds


class Postponed(ClusterError):
    """The proof cannot go on now, and the backup is not the cause."""


def spare_memory() -> int:
    """The bytes that a proof may take now."""
    fields = dict(line.split(":", 1) for line in Path("/proc/meminfo").read_text().splitlines())
    return int(fields["MemAvailable"].split()[0]) * 1024 - MEMORY_RESERVE


def crowded_seconds() -> float:
    """For how long any process has waited for a processor since the host's start; 0 if the kernel does not say."""
    try:
        return int(Path("/proc/pressure/cpu").read_text().split()[4].removeprefix("total=")) / 1e6
    except (OSError, ValueError, IndexError):
        return 0.0


def spare_space(folder: Path) -> int:
    """The bytes that a proof may write before the disk counts as short."""
    disk = shutil.disk_usage(folder)
    return disk.free - max(int(limit_of(SPACE, DiskRoom(disk.free, disk.used + disk.free))), 2 * room.RESERVE)


def require(folder: Path, space: int, memory: int) -> None:
    """Raises Postponed."""
    for what, needed, spare in (("disk space", space, spare_space(folder)), ("memory", memory, spare_memory())):
        if spare < needed:
            available = format_size(max(spare, 0))
            raise Postponed(f"it needs {format_size(needed)} of {what}, but the host has only {available} available")


async def watch(folder: Path) -> None:
    """Raise Postponed as soon as the host runs short."""
    while True:
        await asyncio.sleep(LOOK_EVERY)
        if await asyncio.to_thread(spare_space, folder) < 0:
            raise Postponed("the host ran short of disk space")
        if spare_memory() < -MEMORY_RESERVE // 2:  # the container's limit alone must not end the proof
            raise Postponed("the host ran short of memory")
