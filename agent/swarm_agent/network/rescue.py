"""Removes the networks that cut this host off, before the agent has reached a manager.

The engine builds its networks again at each boot. If one covers the host's own network, no manager can ever tell the
agent to remove it.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Mapping

from .bridge_networks import BridgeNetworks, EngineNetworks
from .kernel import host_use
from .plan.clashes import cutting_off

log = logging.getLogger("swarm.network")

PERIOD = 5.0  # seconds between checks; the engine or the host's network may come up after the agent


async def keep_reachable(engine_socket: str, members: Mapping[str, str]) -> None:
    """Check and remove until cancelled. `members`: address → name of the hosts that this one must reach."""
    async with EngineNetworks(engine_socket) as engine:
        bridges = BridgeNetworks(engine, time.monotonic)
        while True:
            if not await bridges.look() and bridges.networks:
                await _check(bridges, members)
            await asyncio.sleep(PERIOD)


async def _check(bridges: BridgeNetworks, members: Mapping[str, str]) -> None:
    try:
        uses = await asyncio.to_thread(host_use.read)
    except OSError as error:
        log.warning("cannot read this host's addresses and routes: %s", error)
        return
    for failure in await bridges.evict(cutting_off(bridges.networks, uses, members)):
        log.error("cannot remove a network that makes this host unreachable; retrying: %s", failure)
