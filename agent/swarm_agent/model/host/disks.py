"""When a disk counts as short of space or inodes. Pure.

A node reports only the verdict, and a verdict ends later than it begins. So a disk at a limit causes few writes.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import NamedTuple

from swarm_agent.model.objects import DiskShortage, Node

SPACE, INODES = "space", "inodes"
LIMITS = {SPACE: (0.10, 10 * 10**9), INODES: (0.05, 500_000)}
"""A disk is short if less than this share is free, and also less than this amount."""
FULL = 0.1  # of the limit
RECOVERED = 1.5  # of the limit


class DiskRoom(NamedTuple):
    """Bytes or inodes. Neither number includes what the file system reserves. Btrfs reports no inodes at all."""

    free: int
    total: int


def limit_of(resource: str, room: DiskRoom) -> float:
    share, amount = LIMITS[resource]
    return min(share * room.total, amount)


def shortages(path: str, rooms: dict[str, DiskRoom], before: Collection[DiskShortage]) -> Iterator[DiskShortage]:
    """What the disk of this folder lacks, given the last verdicts."""
    for resource, room in rooms.items():
        last = next((it for it in before if (it.path, it.resource) == (path, resource)), None)
        limit = limit_of(resource, room)
        if room.free < limit * (RECOVERED if last else 1):
            yield DiskShortage(path, resource, room.free < limit * FULL * (RECOVERED if last and last.full else 1))


def disk_is_full(node: Node) -> bool:
    """Tell whether a disk of the node is almost out of space or inodes."""
    return any(it.full for it in node.description.short_disks)


def rate_shortage(node: Node) -> int:
    """Return a sort key: 0 for a node with room, 1 with a short disk, 2 with a full one."""
    return disk_is_short(node) + disk_is_full(node)


def disk_is_short(node: Node) -> bool:
    """Whether the disk of the node's engine or agent is short."""
    return bool(node.description.short_disks)
