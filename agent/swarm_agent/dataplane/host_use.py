"""Builds the list of addresses in use that a node reports to the managers (model/report/host_use.py)."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from typing import Any

from swarm_agent.model.report.host_use import MEMBER, NETWORK, HostUse, bounded, valid
from swarm_agent.network.kernel import host_use
from swarm_agent.network.plan.names import NETWORK_LABEL
from swarm_agent.system.engine import EngineError, EngineHttp

log = logging.getLogger(__name__)

ENGINE_TIMEOUT = 2.0  # seconds


async def host_uses(engine: EngineHttp, *own: str, before: Sequence[HostUse] = ()) -> list[HostUse]:
    """What this host uses, as far as kernel and engine answer. `own`: its advertise and data path addresses.

    An engine that does not answer keeps the networks that it had `before`."""
    found = [HostUse(MEMBER, address) for address in own]
    try:
        found += await asyncio.to_thread(host_use.read)
    except OSError as error:
        log.warning("cannot read this host's addresses and routes: %s", error)
    try:
        found += await _engine_networks(engine)
    except EngineError:
        found += [use for use in before if use.kind == NETWORK]
    return bounded(valid(found))


async def _engine_networks(engine: EngineHttp) -> list[HostUse]:
    """The engine's own networks. Some have no route on the host, but the engine refuses a subnet that overlaps them."""
    networks = await engine.get(list[dict[str, Any]], "/networks", timeout=ENGINE_TIMEOUT)
    foreign = [network for network in networks if NETWORK_LABEL not in (network.get("Labels") or {})]
    pools = [(network, config) for network in foreign for config in (network.get("IPAM") or {}).get("Config") or ()]
    return [HostUse(NETWORK, config.get("Subnet") or "", network.get("Name") or "") for network, config in pools]
