"""Observes whether the kernel has just killed a process for memory, and whether a limit was the reason.

A container's cgroup is gone when its exit is known, and the agent's sandbox hides the kernel's log. But with cgroup v2,
the parent's memory.events counts for all containers: `oom_kill` each kill, and `oom` each time that a limit left no
other way. With v1 there is only the count of all kills in /proc/vmstat.
"""

from __future__ import annotations

import math
import time
from collections import deque
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

PARENTS = ("system.slice", "docker")  # of containers, with the engine's cgroup drivers systemd and cgroupfs
EXIT_SECONDS = 5.0  # how long the news of an exit may take
SAMPLES = 4  # the host's check takes one every 5 or 10 seconds


class KillCounts(NamedTuple):
    """`at_limits` is None with cgroup v1."""

    kills: int
    at_limits: int | None


def read_numbers(path: Path) -> dict[str, int]:
    """Read a file of the kernel that has a name and a number on each line. An unreadable file has none."""
    try:
        rows = [line.split() for line in path.read_text().splitlines()]
    except OSError:
        return {}
    return {row[0].rstrip(":"): int(row[1]) for row in rows if len(row) > 1 and row[1].isdecimal()}


class MemoryKills:
    """The recent counts of this host."""

    def __init__(self, root: Path = Path("/"), clock: Callable[[], float] = time.monotonic) -> None:
        self._root, self._clock = root, clock
        self._samples = deque([(clock(), self._read_counts())], maxlen=SAMPLES)
        self._shortage_at = -math.inf

    def take_sample(self) -> None:
        self._samples.append((self._clock(), self._read_counts()))

    def count_recent(self) -> KillCounts:
        """Return how much the counts have risen in the last seconds."""
        earlier = [counts for at, counts in self._samples if at <= self._clock() - EXIT_SECONDS]
        before, now = earlier[-1] if earlier else self._samples[0][1], self._read_counts()
        at_limits = None if now.at_limits is None else now.at_limits - (before.at_limits or 0)
        return KillCounts(now.kills - before.kills, at_limits)

    def note_shortage(self) -> None:
        """Note that a task was killed because the host had no memory left."""
        self._shortage_at = self._clock()

    def had_shortage_within(self, seconds: float) -> bool:
        return self._clock() - self._shortage_at < seconds

    def _read_counts(self) -> KillCounts:
        cgroups = self._root / "sys/fs/cgroup"
        if not (cgroups / "cgroup.controllers").exists():
            return KillCounts(read_numbers(self._root / "proc/vmstat").get("oom_kill", 0), None)
        events = [read_numbers(cgroups / parent / "memory.events") for parent in PARENTS]
        return KillCounts(sum(it.get("oom_kill", 0) for it in events), sum(it.get("oom", 0) for it in events))
