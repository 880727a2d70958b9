"""Tests that a folder's disk takes writes.

The test overwrites one block of a small file and waits for the disk. That changes no size, so it does not wait for the
file system's journal or for the data of other programs.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
from pathlib import Path

from swarm_agent.model.host.checks import STORAGE
from swarm_agent.model.objects import Fault
from swarm_agent.transfers.threads import run_blocking

FILE = ".swarm-agent-check"
BLOCK = bytes(4096)
REMOVE_SECONDS = 2.0

_FAILURES = (errno.EROFS, errno.EIO, errno.EUCLEAN, errno.EBADMSG, errno.ESTALE, errno.ENXIO, errno.ENODEV)
_FULL = (errno.ENOSPC, errno.EDQUOT)  # a short disk is a problem of its own (model/host/disks.py)
_SANDBOX = (
    "the agent's sandbox does not let it write there; restart the agent. "
    "If the folder has moved, run `swarm init` or site.yml"
)


def hung(folder: Path) -> Fault:
    return Fault(check=STORAGE, subject=str(folder), detail="a test write timed out")


async def findings(folder: Path) -> list[Fault]:
    # A stalled disk holds the thread. One of the shared pool would be missed, and would keep the agent from ending.
    return await run_blocking(lambda: _write(folder))


async def remove_file(folder: Path) -> None:
    """Remove the test's file, if the disk allows it."""
    with contextlib.suppress(OSError):  # includes the timeout
        async with asyncio.timeout(REMOVE_SECONDS):
            await run_blocking((folder / FILE).unlink)


def _write(folder: Path) -> list[Fault]:
    try:
        file = os.open(folder / FILE, os.O_WRONLY | os.O_CREAT | os.O_DSYNC | os.O_NOFOLLOW, 0o600)
        try:
            os.write(file, BLOCK)
        finally:
            os.close(file)
    except OSError as error:
        if error.errno in _FULL:
            return []
        if error.errno == errno.EROFS and _is_sandboxed(folder):
            return [Fault(check=STORAGE, subject=str(folder), detail=_SANDBOX, untested=True)]
        detail = error.strerror or str(error)
        return [Fault(check=STORAGE, subject=str(folder), detail=detail, untested=error.errno not in _FAILURES)]
    return []


def _is_sandboxed(folder: Path) -> bool:
    """Whether only this process sees the folder as read-only. That happens when the engine's data root has moved, or
    when the agent started before the disk was mounted writable again."""
    try:
        own, of_host = os.statvfs(folder), os.statvfs(f"/proc/1/root{folder.resolve()}")
    except OSError:
        return False
    return bool(own.f_flag & ~of_host.f_flag & os.ST_RDONLY)
