"""Notices that the agent was started under a clock that was far ahead, as before the time service's first step.

Gossip numbers a process by its start, and the other hosts ignore a number from the future. Only a new process helps.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable

from swarm_agent.gossip.core import CLOCKS_DIFFER

log = logging.getLogger(__name__)

PERIOD = 10.0  # seconds


async def restart_when_set_back(restart: Callable[[], None], clock: Callable[[], float] = time.time) -> None:
    """Call `restart` once gossip would refuse the time of this call."""
    started = now = clock()
    while (started - now) * 1000 <= CLOCKS_DIFFER:
        await asyncio.sleep(PERIOD)
        now = clock()
    log.warning("the clock is now %.0f hours before the agent's start; restarting", (started - now) / 3600)
    restart()
