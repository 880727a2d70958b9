"""Ends the processes of a command in a container. The engine has no call for that, so the host signals them.

They are known by a variable in their environment, or by the session of a process that has it. Children go first, so
that their parents reap them. An orphan would fall to the container's first process, and PostgreSQL takes the death of
an unknown child for a crash.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

PATIENCE = 2.0  # seconds for the processes to end after each signal
LOOK_EVERY = 0.1

_ROUNDS = ((signal.SIGTERM, False), (signal.SIGTERM, False), (signal.SIGKILL, False), *[(signal.SIGKILL, True)] * 3)
"""Each signal, and whether processes with children get it too. The last repeats for children born meanwhile."""


class _LivingProcess(NamedTuple):
    pid: int
    parent: int
    session: int
    is_marked: bool


async def end_marked(variable: str) -> None:
    """End the processes that were started with `variable`, which is NAME=VALUE."""
    leaders: set[int] = set()
    found = await asyncio.to_thread(_marked, variable, leaders)
    for number, parents_too in _ROUNDS:
        spared = set() if parents_too else {it.parent for it in found}
        for pid in {it.pid for it in found} - spared:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)
        deadline = time.monotonic() + PATIENCE
        while found and time.monotonic() < deadline:
            await asyncio.sleep(LOOK_EVERY)
            found = await asyncio.to_thread(_marked, variable, leaders)


def _marked(variable: str, leaders: set[int]) -> list[_LivingProcess]:
    """Updates `leaders`, the command's sessions. A session can outlive its first process."""
    processes = list(_living(variable.encode()))
    leaders |= {it.pid for it in processes if it.is_marked}
    leaders &= {it.session for it in processes}  # the number of an empty one may be used again
    return [it for it in processes if it.is_marked or it.session in leaders]


def _living(variable: bytes) -> Iterator[_LivingProcess]:
    for folder in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # it has ended meanwhile
            state, parent, _, session = (folder / "stat").read_bytes().rpartition(b")")[2].split()[:4]
            if state != b"Z":
                is_marked = variable in (folder / "environ").read_bytes().split(b"\0")
                yield _LivingProcess(int(folder.name), int(parent), int(session), is_marked)
