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
from pathlib import Path
from typing import NamedTuple

from swarm_agent.model import times
from swarm_agent.model.session import TaskStatusUpdate
from swarm_agent.model.states import TaskState

STEP = 10  # seconds
MAX_SAMPLES = 360
MAX_TASKS = 1000  # tasks beyond this number get no series
ENGINE_FILES = Path("/var/lib/docker")
CGROUPS = Path("/sys/fs/cgroup")
_VIRTUAL = ("lo", "docker", "br-", "veth", "sw", "wg")  # their traffic is also counted on another interface


class Ring:
    """The last MAX_SAMPLES numbers, oldest first."""

    __slots__ = ("_values",)

    def __init__(self) -> None:
        self._values = array("f")

    def add(self, value: float) -> None:
        self._values.append(value)
        del self._values[:-MAX_SAMPLES]

    def values(self) -> list[int]:
        """The values, rounded to integers."""
        return [round(value) for value in self._values[-MAX_SAMPLES:]]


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


def host_counters() -> Counters:
    """Read the host's counters. Raises OSError."""
    ticks = [int(part) for part in _read("/proc/stat").partition("\n")[0].split()[1:9]]
    memory = {line.partition(":")[0]: line.split()[1] for line in _read("/proc/meminfo").splitlines()[:3]}
    files = os.statvfs(ENGINE_FILES if ENGINE_FILES.exists() else "/")
    used = 100 * (1 - files.f_bavail / files.f_blocks) if files.f_blocks else 0
    net_in = net_out = 0
    routed = {line.partition("\t")[0] for line in _read("/proc/net/route").splitlines()[1:]}
    for line in _read("/proc/net/dev").splitlines()[2:]:
        name, _, rest = line.partition(":")
        if name.strip() in routed and not name.strip().startswith(_VIRTUAL):
            numbers = rest.split()
            net_in, net_out = net_in + int(numbers[0]), net_out + int(numbers[8])
    idle = ticks[3] + ticks[4]
    free = int(memory["MemTotal"]) - int(memory["MemAvailable"])
    return Counters(sum(ticks) - idle, sum(ticks), free * 1024, used, net_in, net_out)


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


class TaskSeries:
    """One task's rings."""

    __slots__ = ("before", "cpu", "folders", "memory")

    def __init__(self, folders: tuple[Path, Path]) -> None:
        self.folders = folders
        self.before: Usage | None = None
        self.cpu, self.memory = Ring(), Ring()


class Samples:
    """Samples the host and its tasks. `tasks()` returns this host's tasks with their states."""

    def __init__(self, tasks: Callable[[], Iterable[TaskStatusUpdate]]) -> None:
        self._tasks = tasks
        self._host = {name: Ring() for name in ("cpu", "memory", "disk", "net_in", "net_out")}
        self._series: dict[str, TaskSeries] = {}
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
        host, before, seconds = host_counters(), self._before, max(now - self._at, 0.001)
        if before is not None:
            self._host["cpu"].add(100 * (host.busy - before.busy) / max(host.total - before.total, 1))
            self._host["memory"].add(host.memory)
            self._host["disk"].add(host.disk)
            self._host["net_in"].add(max(host.net_in - before.net_in, 0) / seconds)
            self._host["net_out"].add(max(host.net_out - before.net_out, 0) / seconds)
        self._before, self._at = host, now
        running = {one.task_id: one.status for one in tasks if one.status.state is TaskState.RUNNING}
        for task_id in self._series.keys() - running.keys():
            del self._series[task_id]
        for task_id, status in running.items():
            with contextlib.suppress(OSError, ValueError, KeyError, IndexError):  # the task has just ended
                series = self._series.get(task_id)
                if series is None:
                    if status.container_status is None or len(self._series) >= MAX_TASKS:
                        continue
                    folders = cgroup_files(_read(f"/proc/{status.container_status.pid}/cgroup"))
                    series = self._series[task_id] = TaskSeries(folders)
                usage = container_usage(series.folders)
                if series.before is not None:
                    series.cpu.add(100 * max(usage.cpu - series.before.cpu, 0) / seconds)
                    series.memory.add(usage.memory)
                series.before = usage

    def answer(self) -> Mapping[str, object]:
        """All series, in the web page's format. Each list has one value per step and ends at the current time."""
        return {
            "step": STEP,
            "end": times.now(),
            "host": {name: ring.values() for name, ring in self._host.items()},
            "tasks": {
                id_: {"cpu": series.cpu.values(), "memory": series.memory.values()}
                for id_, series in self._series.copy().items()
            },
        }
