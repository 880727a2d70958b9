"""Waits until a server listens, and until no client awaits an answer. Both waits are bounded, and neither happens when
the container's sockets cannot be read. `pid`: a container's first process."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Collection, Sequence

from .sockets import Probe, Socket, busy, listening

log = logging.getLogger(__name__)

POLL = 0.02  # seconds between two looks
ON_THE_WAY = 0.2
"""Seconds that a connection's first packet may take to the server on busy hosts, after these have taken the task out of
traffic."""
LISTEN_TIMEOUT = 5.0
"""Seconds that a task with published ports may take until it listens. One that takes longer needs a healthcheck."""
SERVE_TIMEOUT = 0.5
"""The same for a task that is reached by its VIP alone, and whose image says that it serves ports."""


async def until_listening(pid: int, ports: Collection[int], patience: float) -> bool:
    """Wait until one of the ports is listened on; False when none is, in time."""
    return await _watch(pid, patience, lambda found: not listening(found).isdisjoint(ports), times=1)


async def until_drained(pid: int, patience: float) -> bool:
    """Wait until no connection to the server has anything under way; False when some still have, then.

    Two looks must agree: a packet may have been on the way at the first.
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
