"""One run of rsync through a tunnel. The source runs the client, and the target runs a daemon for one connection.

These roles confine both: the source chooses what is read, and the daemon changes its root to the staging folder before
it takes a byte of data. A write through mmap, or two writes within one tick, can leave a file's size and time as they
were. So rsync's usual comparison is not exact; rounds.py combines the runs that are.
"""

from __future__ import annotations

import asyncio
import os
import re
import socket
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from swarm_agent.system.background import until_readable
from swarm_agent.transfers.tunnel import Tunnel

from . import handover, programs
from .programs import Outcome

OPTIONS = ("--archive", "--acls", "--xattrs", "--numeric-ids", "--modify-window=-1")  # the last: nanoseconds
_REPLACING = ("--hard-links", "--sparse", "--partial")
"""Never with --inplace: rsync 3.2.7 then keeps old data where a file's end has become zeros."""
_LISTED = ("--files-from=-", "--from0", "--ignore-times", "--ignore-missing-args", "--force")
DAEMON = """\
log file = /dev/null
reverse lookup = no
[volume]
path = %STAGING%
use chroot = yes
uid = 0
gid = 0
read only = no
write only = yes
numeric ids = yes
munge symlinks = no
"""
PARTIAL, VANISHED = 23, 24  # exit statuses
SHOWN_LINES, SHOWN_LENGTH = 2, 400  # of rsync's errors
_CHANGED_MEANWHILE = re.compile(
    r"vanished|No such file|Not a directory|No data available|failed verification|^rsync (error|warning): some files"
)


@dataclass(frozen=True, slots=True)
class Run:
    """`names`: the files to copy, instead of all. With `unlink`, the receiver must call `unlink_shared` first."""

    options: tuple[str, ...]
    names: BinaryIO | None = None
    unlink: bool = False

    @property
    def arguments(self) -> list[str]:
        return [*OPTIONS, *self.options]

    @property
    def stdin(self) -> BinaryIO | int:
        return self.names or asyncio.subprocess.DEVNULL


TREE = Run((*_REPLACING, "--delete"))
"""Mirrors the tree, but takes a file's size and time for its content."""
EVERYTHING = Run((*TREE.options, "--checksum"), unlink=True)
"""Mirrors the tree exactly, and reads all of it on both sides."""
DELETIONS = Run(("--delete", "--existing", "--ignore-existing"))
"""Deletes what the source no longer has, and copies nothing."""


def anew(names: BinaryIO) -> Run:
    """Replaces these files."""
    return Run((*_REPLACING, *_LISTED), names)


def in_place(names: BinaryIO) -> Run:
    """Updates these files, which needs no room for a second copy."""
    return Run(("--inplace", *_LISTED), names, unlink=True)


async def send(tunnel: Tunnel, data: Path, run: Run) -> Outcome:
    """Copy from the folder to the peer. Raises OSError if the tunnel breaks."""
    ours, theirs = socket.socketpair()
    shell = f'"{sys.executable}" -I -S "{handover.__file__}" {theirs.fileno()}'
    arguments = [*run.arguments, "--rsh", shell, f"{data}/", "peer::volume/"]
    with ours, theirs:
        async with programs.started("rsync", *arguments, stdin=run.stdin, pass_fds=[theirs.fileno()]) as outcome:
            theirs.close()
            await until_readable(ours)
            streams = socket.recv_fds(ours, 1, 3)[1]
            if len(streams) != 3:
                raise ConnectionError(f"rsync did not start: {failure(await outcome, final=True)}")
            output, input_, lifeline = streams
            try:
                await until_readable(lifeline)
            except BaseException:
                os.close(output)
                os.close(input_)
                raise
            finally:
                os.close(lifeline)
            await tunnel.carry(output, input_)
            return await asyncio.shield(outcome)


async def receive(tunnel: Tunnel, staging: Path, lock: int) -> str:
    """Let the peer write into `staging`/data. Returns why that failed, or "". rsync inherits `lock`, as it may
    outlive us."""
    config = staging / "rsyncd.conf"
    await asyncio.to_thread(config.write_text, DAEMON)
    (output, stdout), (input_, stdin) = socket.socketpair(), socket.socketpair()
    with output, stdout, input_, stdin:
        async with programs.started(
            "rsync",
            *("--server", "--daemon", f"--config={config}", "."),
            env={"STAGING": str(staging / "data")},
            stdin=stdin,
            stdout=stdout,
            pass_fds=[lock],
        ) as outcome:
            stdin.close()
            stdout.close()
            await tunnel.carry(output.detach(), input_.detach())
            ended = await asyncio.shield(outcome)
    return failure(ended, final=True)


async def unlink_shared(data: Path, *locks: int) -> None:
    """Delete the files that have several names, so that a later run copies them anew.

    rsync splits a hard link only when it replaces the file. If the source has split one since the last run, any other
    change would reach both names."""
    await programs.succeed("find", data, "!", "-type", "d", "-links", "+1", "-fprintf", f"{data}.shared", r"%p\0")
    await programs.succeed("xargs", "-0r", "--arg-file", f"{data}.shared", "rm", "-f", "--", pass_fds=locks)
    await asyncio.to_thread(os.unlink, f"{data}.shared")


def read_all(outcome: Outcome) -> bool:
    """Whether a run has copied each file that stayed as it was."""
    is_whole = len(outcome.errors) < programs.MAX_OUTPUT // 2
    lines = [line for line in outcome.errors.splitlines() if line.strip()]
    return outcome.status in (0, VANISHED) or (is_whole and all(map(_CHANGED_MEANWHILE.search, lines)))


def failure(outcome: Outcome, *, final: bool) -> str:
    """Why a run failed, or "". Unless it is final, files may vanish or shrink while the source reads them."""
    lines = [line for line in outcome.errors.splitlines() if line.strip()]
    at_target = [line for line in lines if "[receiver]" in line or "[generator]" in line]
    if outcome.status == 0 or (not final and outcome.status in (PARTIAL, VANISHED) and not at_target):
        return ""
    said = "; ".join(line.removeprefix("rsync: ") for line in (at_target or lines)[:SHOWN_LINES])
    return f"rsync ended with status {outcome.status}" + (f": {said[:SHOWN_LENGTH]}" if said else "")
