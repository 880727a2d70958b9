"""A pytest plugin for `pytest -n`: a process begins its next file only if the machine has time for it.

Some files compute all the time, and others mostly wait for a timer of the cluster. No fixed number of processes suits
both. Overloaded hosts miss their deadlines, and their health checks and clients make the overload worse.
"""

from __future__ import annotations

import fcntl
import os
import time
from collections import deque
from collections.abc import Callable, Generator
from pathlib import Path

import pytest

CORES = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else 1
SAMPLE_SECONDS = 1
WINDOW = 12
"""Samples. Even a busy file waits for some seconds now and then, and a file that begins in such a pause stays."""
SPARE_CORES = 0.5
"""So much must have been idle on average during the window, unless fewer files run than the machine has cores."""


def idle_cores() -> float:
    """Measure how many cores are idle, on average during one sample."""

    def idle_seconds() -> float:
        _, _user, _nice, _system, idle, waiting, *_ = Path("/proc/stat").read_text().split(maxsplit=6)
        return (int(idle) + int(waiting)) / os.sysconf("SC_CLK_TCK")

    before = idle_seconds()
    time.sleep(SAMPLE_SECONDS)
    return (idle_seconds() - before) / SAMPLE_SECONDS


def wait_for_room(running: Callable[[], int], measure_idle: Callable[[], float], cores: int) -> None:
    """Return when another file may begin. `running` counts the files that run now."""
    idle: deque[float] = deque(maxlen=WINDOW)
    while running() >= cores and sum(idle) / WINDOW < SPARE_CORES:
        idle.append(min(measure_idle(), 1))


class Admission:
    """Lets the processes of one run take turns. `folder` has a file for each process that runs a test file."""

    def __init__(self, folder: Path, process: str) -> None:
        folder.mkdir(exist_ok=True)
        self._folder, self._own = folder, folder / f"{process}.running"

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item, nextitem: pytest.Item | None) -> Generator[None, bool, bool]:
        if not self._own.exists():
            with (self._folder / "queue").open("w") as queue:
                fcntl.flock(queue, fcntl.LOCK_EX)
                wait_for_room(lambda: len(list(self._folder.glob("*.running"))), idle_cores, CORES)
                self._own.touch()
        try:
            return (yield)
        finally:
            if nextitem is None or nextitem.path != item.path:
                self._own.unlink()
