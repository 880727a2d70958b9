"""The limit of builds under cgroup v2, on a host with swap. `make test-kernel` runs this in its virtual machine.

It gives the machine a swap file, so the file's name keeps other runs from collecting it.
"""

from __future__ import annotations

import asyncio
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from swarm_agent.images.build_limit import MIB, SLICE, BuildLimit
from swarm_agent.system.background import end


@pytest.fixture
def swap() -> Iterator[None]:
    file = Path("/build-slice.swap")  # /tmp may be in memory
    subprocess.run(f"umask 077; fallocate -l 256M {file} && mkswap {file} && swapon {file}", shell=True, check=True)
    yield
    subprocess.run(["swapoff", file], check=True)
    file.unlink()


def step(mebibytes: int) -> int:
    """The exit code of a process in the slice that fills this much memory."""
    fill = ["dd", "if=/dev/zero", "of=/dev/null", f"bs={mebibytes}M", "count=1"]
    return subprocess.run(["systemd-run", "--scope", f"--slice={SLICE}", *fill], check=False).returncode


async def set_limit(memory: int) -> BuildLimit:
    tasks: set[asyncio.Task[None]] = set()
    limit = BuildLimit(tasks)
    await limit.apply(memory)
    await end(*tasks)
    return limit


@pytest.mark.usefixtures("swap")
def test_a_greedy_step_is_killed_and_counted_also_after_a_reload_of_systemd() -> None:
    assert Path("/sys/fs/cgroup/cgroup.controllers").exists()
    limit = asyncio.run(set_limit(64 * MIB))
    subprocess.run(["systemctl", "daemon-reload"], check=True)
    before = limit.shortages()
    assert (step(32), limit.memory(), limit.shortages()) == (0, 64 * MIB, before)
    assert step(128) == -signal.SIGKILL
    assert limit.shortages() > before
