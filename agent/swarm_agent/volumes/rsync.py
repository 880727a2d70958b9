"""One pass of rsync through a tunnel. The source runs the client, and the target runs a daemon for one connection.

These roles confine both: the source chooses what is read, and the daemon changes its root to the staging folder before
it takes a byte of data. Only the final pass is exact. It compares checksums, because a write through mmap, or two
writes within one tick, can leave a file's size and time as they were.
"""

from __future__ import annotations

import asyncio
import socket
import sys
from pathlib import Path

from swarm_agent.transfers.tunnel import Tunnel

from . import handover, programs
from .programs import Outcome

OPTIONS = (
    "--archive",
    "--hard-links",
    "--acls",
    "--xattrs",
    "--sparse",
    "--numeric-ids",
    "--delete",
    "--inplace",  # a large file needs neither a second copy nor a rewrite
    "--modify-window=-1",  # nanoseconds
)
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


async def send(tunnel: Tunnel, data: Path, *, final: bool) -> str:
    """Mirror the folder to the peer. Returns why that failed, or "". Raises OSError if the tunnel breaks."""
    ours, theirs = socket.socketpair()
    shell = f'"{sys.executable}" -I -S "{handover.__file__}" {theirs.fileno()}'
    arguments = [*OPTIONS, *(["--checksum"] if final else []), "--rsh", shell, f"{data}/", "peer::volume/"]
    with ours, theirs:
        async with programs.started("rsync", *arguments, pass_fds=[theirs.fileno()]) as outcome:
            theirs.close()
            await _readable(ours)
            streams = socket.recv_fds(ours, 1, 2)[1]
            if len(streams) != 2:
                raise ConnectionError(f"rsync did not start: {failure(await outcome, final=True)}")
            await tunnel.carry(*streams)
            return failure(await asyncio.shield(outcome), final=final)


async def receive(tunnel: Tunnel, staging: Path, lock: int) -> str:
    """Let the peer write into `staging`/data. Returns like `send`. rsync inherits `lock`, as it may outlive us."""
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


async def unlink_shared(data: Path, lock: int) -> None:
    """Delete the files that have several names, so that the final pass copies them anew.

    rsync never splits a hard link. If the source has split one since the last pass, a write in place would change
    both names."""
    await programs.succeed("find", data, "!", "-type", "d", "-links", "+1", "-fprintf", f"{data}.shared", r"%p\0")
    await programs.succeed("xargs", "-0r", "--arg-file", f"{data}.shared", "rm", "-f", "--", pass_fds=[lock])


def failure(outcome: Outcome, *, final: bool) -> str:
    """Why a pass failed, or "". Before the final one, files may vanish or shrink while the source reads them."""
    lines = [line for line in outcome.errors.splitlines() if line.strip()]
    at_target = [line for line in lines if "[receiver]" in line or "[generator]" in line]
    if outcome.status == 0 or (not final and outcome.status in (PARTIAL, VANISHED) and not at_target):
        return ""
    said = "; ".join(line.removeprefix("rsync: ") for line in (at_target or lines)[:SHOWN_LINES])
    return f"rsync ended with status {outcome.status}" + (f": {said[:SHOWN_LENGTH]}" if said else "")


async def _readable(connection: socket.socket) -> None:
    loop, ready = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(connection, ready.set)
    try:
        await ready.wait()
    finally:
        loop.remove_reader(connection)
