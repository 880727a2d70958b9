"""Keeps the last hour of CPU, memory, disk and network usage of this host and its tasks, for charts.

The sampler reads /proc and the tasks' cgroups (v1 or v2) every 10 seconds. Each series is a ring of 360 four-byte
numbers, so one hour of one task needs 3 KiB.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import time
from array import array
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from swarm_agent.model import times
from swarm_agent.model.session import TaskStatusUpdate
from swarm_agent.model.states import TaskState

STEP = 10  # seconds
MAX_SAMPLES = 360
MAX_TASKS = 1000  # tasks beyond this number get no series
DATA_ROOT = Path("/var/lib/docker")  # the engine's default
CGROUPS = Path("/sys/fs/cgroup")
_VIRTUAL = ("lo", "docker", "br-", "veth", "sw", "wg")  # their traffic is also counted on another interface


class Counters(NamedTuple):
    """One reading of the host's counters. `busy` and `total` are CPU ticks of all processors; sizes are bytes."""

    busy: float
    total: float
    memory: int
    disk: float  # percent of the file system in use
    net_in: int
    net_out: int


class Usage(NamedTuple):
    """One container's total CPU time in seconds and current memory in bytes."""

    cpu: float
    memory: int


# --- reading ---------------------------------------------------------------------------------------------------------


def _read(path: Path | str) -> str:
    with open(path, "rb", buffering=0) as file:
        return file.read(65536).decode(errors="replace")


def host_counters(data_root: Path = DATA_ROOT) -> Counters:
    """Read the host's counters. The disk is the one that holds the engine's `data_root`. Raises OSError."""
    ticks = [int(part) for part in _read("/proc/stat").partition("\n")[0].split()[1:9]]
    memory = {line.partition(":")[0]: line.split()[1] for line in _read("/proc/meminfo").splitlines()[:3]}
    files = os.statvfs(data_root if data_root.exists() else "/")
    taken = files.f_blocks - files.f_bfree
    used = 100 * taken / (taken + files.f_bavail) if taken else 0  # as in `df`, reserved blocks do not count
    net_in = net_out = 0
    routed = {line.partition("\t")[0] for line in _read("/proc/net/route").splitlines()[1:]}
    for line in _read("/proc/net/dev").splitlines()[2:]:
        name, _, rest = line.partition(":")
        if name.strip() in routed and not name.strip().startswith(_VIRTUAL):
            numbers = rest.split()
            net_in, net_out = net_in + int(numbers[0]), net_out + int(numbers[8])
    idle = ticks[3] + ticks[4]
    in_use = int(memory["MemTotal"]) - int(memory["MemAvailable"])
    return Counters(sum(ticks) - idle, sum(ticks), in_use * 1024, used, net_in, net_out)


def cgroup_files(text: str, root: Path = CGROUPS) -> tuple[Path, Path]:
    """The folders with a process's CPU and memory figures, from its /proc/PID/cgroup."""
    found = {}
    for line in text.splitlines():
        _, controllers, path = line.split(":", 2)
        for controller in controllers.split(","):
            found[controller] = path.lstrip("/")
    if "memory" in found and "cpuacct" in found:
        return root / "cpuacct" / found["cpuacct"], root / "memory" / found["memory"]
    return root / found[""], root / found[""]


def container_usage(folders: tuple[Path, Path]) -> Usage:
    """Read a container's usage, without inactive file cache as in `docker stats`. Raises OSError if it is gone."""
    cpu, memory = folders
    if cpu == memory:  # version 2
        seconds = int(_read(cpu / "cpu.stat").split(maxsplit=2)[1]) / 1e6
        used, name = int(_read(memory / "memory.current")), "inactive_file "
    else:
        seconds = int(_read(cpu / "cpuacct.usage")) / 1e9
        used, name = int(_read(memory / "memory.usage_in_bytes")), "total_inactive_file "
    cached = _read(memory / "memory.stat").partition(f"\n{name}")[2].partition("\n")[0]
    return Usage(seconds, used - int(cached or 0))


# --- storing ---------------------------------------------------------------------------------------------------------


class Series:
    """The last MAX_SAMPLES values of each figure, oldest first."""

    def __init__(self, *figures: str) -> None:
        self._values = {name: array("f") for name in figures}

    def add(self, **sample: float) -> None:
        for name, value in sample.items():
            self._values[name].append(value)
            del self._values[name][:-MAX_SAMPLES]

    def rounded(self) -> dict[str, list[int]]:
        return {name: [round(value) for value in values[-MAX_SAMPLES:]] for name, values in self._values.items()}


@dataclass(slots=True)
class _SampledTask:
    folders: tuple[Path, Path]
    before: Usage
    series: Series


class Samples:
    """Samples the host and its tasks. `tasks()` returns this host's tasks with their states, and `data_root()`
    the engine's folder."""

    def __init__(
        self, tasks: Callable[[], Iterable[TaskStatusUpdate]], data_root: Callable[[], Path] = lambda: DATA_ROOT
    ) -> None:
        self._data_root = data_root
        self._tasks = tasks
        self._host = Series("cpu", "memory", "disk", "net_in", "net_out")
        self._sampled: dict[str, _SampledTask] = {}
        self._before: Counters | None = None
        self._at = 0.0

    async def run(self) -> None:
        """Take samples until cancelled."""
        while True:
            with contextlib.suppress(OSError, ValueError, KeyError, IndexError):  # a kernel without these files
                # Use a thread: a host may have a thousand tasks, each with several files to read.
                await asyncio.to_thread(self.take, time.monotonic(), list(self._tasks()))
            await asyncio.sleep(STEP)

    def take(self, now: float, tasks: Iterable[TaskStatusUpdate]) -> None:
        """Read everything once. `now`: monotonic seconds. Raises OSError and others when the host's files are not as
        expected."""
        host, before, seconds = host_counters(self._data_root()), self._before, max(now - self._at, 0.001)
        if before is not None:
            self._host.add(
                cpu=100 * (host.busy - before.busy) / max(host.total - before.total, 1),
                memory=host.memory,
                disk=host.disk,
                net_in=max(host.net_in - before.net_in, 0) / seconds,
                net_out=max(host.net_out - before.net_out, 0) / seconds,
            )
        self._before, self._at = host, now
        running = {one.task_id: one.status for one in tasks if one.status.state is TaskState.RUNNING}
        for task_id in self._sampled.keys() - running.keys():
            del self._sampled[task_id]
        for task_id, status in running.items():
            with contextlib.suppress(OSError, ValueError, KeyError, IndexError):  # the task has just ended
                if task := self._sampled.get(task_id):
                    usage = container_usage(task.folders)
                    task.series.add(cpu=100 * max(usage.cpu - task.before.cpu, 0) / seconds, memory=usage.memory)
                    task.before = usage
                elif status.container_status is not None and len(self._sampled) < MAX_TASKS:
                    folders = cgroup_files(_read(f"/proc/{status.container_status.pid}/cgroup"))
                    self._sampled[task_id] = _SampledTask(folders, container_usage(folders), Series("cpu", "memory"))

    def answer(self) -> Mapping[str, object]:
        """All series, in the web page's format. Each list has one value per step and ends at the current time."""
        return {
            "step": STEP,
            "end": times.now(),
            "host": self._host.rounded(),
            "tasks": {task_id: task.series.rounded() for task_id, task in self._sampled.copy().items()},
        }
