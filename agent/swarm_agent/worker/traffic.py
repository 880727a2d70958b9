"""Waits until a server listens, or until no client awaits a response. Both waits have a timeout, and are skipped if the
container's sockets cannot be read. `pid` is the container's first process."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Collection, Sequence

from .sockets import Probe, Socket, busy, listening

log = logging.getLogger(__name__)

POLL = 0.02  # seconds between checks
ON_THE_WAY = 0.2
"""Seconds that a connection's first packet may need to reach the server on busy hosts, after these hosts have stopped
sending new traffic to the task."""
LISTEN_TIMEOUT = 5.0
"""Seconds to wait for a task with published ports to listen. A slower task needs a healthcheck."""
SERVE_TIMEOUT = 0.5
"""The same for a task that is reached only through its VIP and whose image exposes ports."""


async def until_listening(pid: int, ports: Collection[int], patience: float) -> bool:
    """Wait until a server listens on one of the ports. Returns False on timeout."""
    return await _watch(pid, patience, lambda found: not listening(found).isdisjoint(ports), times=1)


async def until_drained(pid: int, patience: float) -> bool:
    """Wait until all connections to the server are idle. Returns False on timeout.

    Two consecutive checks must agree, because a packet may be in flight during the first.
    """
    known: set[int] = set()

    def idle(found: Sequence[Socket]) -> bool:
        known.update(listening(found))
        return not busy(found, known)

    return await _watch(pid, patience, idle, times=2)


async def _watch(pid: int, patience: float, enough: Callable[[Sequence[Socket]], bool], *, times: int) -> bool:
    sight = await asyncio.to_thread(Probe.open, pid) if pid else None
    if sight is None:
        return True
    end = time.monotonic() + patience
    seen = 0
    try:
        while True:
            seen = seen + 1 if enough(await asyncio.to_thread(sight.sockets)) else 0
            if seen >= times:
                return True
            if time.monotonic() >= end:
                return False
            await asyncio.sleep(ON_THE_WAY if seen else POLL)
    except OSError as error:
        log.warning("cannot read the sockets of process %d: %s", pid, error)
        return True
    finally:
        sight.close()
