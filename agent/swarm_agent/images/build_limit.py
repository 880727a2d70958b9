"""Limits the memory and the processor time that deployments' builds take from this host.

BuildKit ignores `docker build --memory`, and the classic builder applies it to each step alone. Both put the steps
below `--cgroup-parent`, so all builds share one slice. systemd sets its limits, because the agent may only read
cgroups. The limits are then read back from the kernel.

BuildKit's steps inherit the engine's protection from the OOM killer, and no option changes that. So the agent gives
them the first place while they run.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import time
from pathlib import Path

from swarm_agent.system.background import spawn
from swarm_client.rules.words import to_one_line

SLICE = "swarmbuild.slice"
"""A hyphen would nest it in another slice. It is part of BuildKit's cache keys, so another name empties the cache."""
CPU_WEIGHT = 10  # beside 100 for the host's services and tasks
MIB = 2**20
RESERVE_SHARE, LEAST_RESERVE = 0.1, 128 * MIB  # of the host's memory, for tasks that grow during a build
LEAST = 64 * MIB  # a full host still builds what only copies files
SYSTEMD_SECONDS = 20.0
WATCH_PERIOD = 0.5  # seconds
WATCH_IDLE = 1800.0  # seconds without a step after which no build is expected; a pull may take that long


class NoLimit(Exception):
    """This host cannot limit builds. The message says why."""


def automatic_limit(total: int, available: int, held: int) -> int:
    """The bytes for all builds. `held` is what running builds have taken already, so a second one adds nothing."""
    reserve = max(int(total * RESERVE_SHARE), LEAST_RESERVE)
    return max(available + held - reserve, LEAST)


def cgroup_parent(driver: str) -> str:
    """The slice as an engine with this cgroup driver names it. cgroupfs would put a relative name below runc's own."""
    return SLICE if driver == "systemd" else f"/{SLICE}"


def _numbers(path: Path) -> dict[str, int]:
    """A file of the kernel with a name and a number on each line."""
    return {name: int(number) for name, number in re.findall(r"(?m)^(\w+):? +(\d+)", path.read_text())}


class BuildLimit:
    """The slice, in cgroup v1 or v2. `tasks` holds the background task."""

    def __init__(self, tasks: set[asyncio.Task[None]], root: Path = Path("/")) -> None:
        self._tasks, self._proc = tasks, root / "proc"
        cgroups = root / "sys/fs/cgroup"
        self._is_v2 = (cgroups / "cgroup.controllers").exists()
        self._memory = cgroups / SLICE if self._is_v2 else cgroups / "memory" / SLICE
        self._cpu_weight = cgroups / SLICE / "cpu.weight" if self._is_v2 else cgroups / "cpu" / SLICE / "cpu.shares"
        self._watcher: asyncio.Task[None] | None = None
        self._watch_until = 0.0

    async def apply(self, memory: int | None) -> None:
        """Limit the builds to these bytes, or to what the host can spare now. Raises NoLimit."""
        wanted = max((memory or self._spare()) // MIB, 1) * MIB
        # A build at its limit would otherwise fill the swap and keep the disk busy. cgroup v1 ignores that setting.
        limits = (f"MemoryMax={wanted}", "MemorySwapMax=0", f"CPUWeight={CPU_WEIGHT}")
        await _systemctl("set-property", "--runtime", SLICE, *limits)
        await _systemctl("start", SLICE)
        if not self.memory():
            raise NoLimit("its kernel has no memory controller for cgroups")
        if self.memory() != wanted and not self._held():  # cgroup v1 keeps the old limit if builds hold more
            raise NoLimit(f"the kernel did not apply the limit of {SLICE}")
        if not self._cpu_weight.exists():
            raise NoLimit("its kernel has no cpu controller for cgroups")
        self._watch_until = time.monotonic() + WATCH_IDLE
        if self._watcher is None or self._watcher.done():
            self._watcher = spawn(self._tasks, self._watch(), "steps of builds")

    def memory(self) -> int:
        """The limit in the kernel, in bytes; 0 without one."""
        try:
            return int((self._memory / ("memory.max" if self._is_v2 else "memory.limit_in_bytes")).read_text())
        except (OSError, ValueError):
            return 0

    def shortages(self) -> int:
        """A number that grows when builds lack memory. cgroup v1 forgets a kill with the step's cgroup, so there it
        counts each time that they reach the limit."""
        try:
            if self._is_v2:
                return _numbers(self._memory / "memory.events")["oom_kill"]
            return int((self._memory / "memory.failcnt").read_text())
        except OSError:
            return 0

    def _spare(self) -> int:
        host = _numbers(self._proc / "meminfo")
        return automatic_limit(host["MemTotal"] * 1024, host["MemAvailable"] * 1024, self._held())

    def _held(self) -> int:
        """The builds' memory without their page cache, which the host counts as available."""
        try:
            used = _numbers(self._memory / "memory.stat")
        except OSError:
            return 0
        return sum(used.get(name, 0) for name in (("anon", "shmem") if self._is_v2 else ("total_rss", "total_shmem")))

    async def _watch(self) -> None:
        while time.monotonic() < self._watch_until:
            if await asyncio.to_thread(self._expose_steps):
                self._watch_until = time.monotonic() + WATCH_IDLE
            await asyncio.sleep(WATCH_PERIOD)

    def _expose_steps(self) -> bool:
        """Make the builds' processes the OOM killer's first choice. Returns whether there are any."""
        pids: list[str] = []
        with contextlib.suppress(OSError):  # a step may end at any time
            for listing in self._memory.glob("**/cgroup.procs"):
                pids += listing.read_text().split()
        for pid in pids:
            with contextlib.suppress(OSError):
                (self._proc / pid / "oom_score_adj").write_text("1000")
        return bool(pids)


async def _systemctl(*arguments: str) -> None:
    try:
        process = await asyncio.create_subprocess_exec(
            "systemctl", *arguments, stdout=asyncio.subprocess.DEVNULL, stderr=asyncio.subprocess.PIPE
        )
    except OSError as error:
        raise NoLimit(f"cannot run systemctl: {error.strerror}") from None
    try:
        async with asyncio.timeout(SYSTEMD_SECONDS):
            _, errors = await process.communicate()
    except TimeoutError:
        process.kill()
        raise NoLimit(f"systemd has not answered in {SYSTEMD_SECONDS:g} s") from None
    if process.returncode:
        raise NoLimit(f"systemctl {arguments[0]} failed: {to_one_line(errors.decode(errors='replace'), 200)}")
