"""Gives the engine's answers about containers the cluster's network ids.

The engine knows an overlay only as a bridge, which has another id on each host. Proxies and monitoring tools look up a
container's `NetworkID`, or compare it with the networks of services.
"""

from __future__ import annotations

import re

from msgspec.structs import replace

from swarm_agent.system.engine import ANSWER_SECONDS

from .context import LocalContext
from .engine_queries import EngineClient, EngineNetwork, overlay_of
from .message import Request, Response

# The key EndpointID tells an endpoint from a user's label: labels are sorted, so that key cannot follow there.
_NETWORK_ID = re.compile(rb'("NetworkID": ?")([0-9a-f]{64})(?=", ?"EndpointID")')


async def translate_ids(engine: EngineClient, reply: Response) -> Response:
    """Replace the ids of this engine's bridges with those of their overlays. All other bytes stay as they are."""
    if not _NETWORK_ID.search(reply.body):
        return reply
    networks = await engine.get(list[EngineNetwork], "/networks")
    overlays = {network["Id"].encode(): overlay_of(network).encode() for network in networks}
    body = _NETWORK_ID.sub(lambda found: found[1] + (overlays.get(found[2]) or found[2]), reply.body)
    return replace(reply, body=body)


async def show_containers(engine: EngineClient, path: str, request: Request) -> Response:
    """List or inspect an engine's containers. Measuring their size may take long."""
    reply = await engine.call("GET", path, request.query, timeout=None if request.flag("size") else ANSWER_SECONDS)
    return await translate_ids(engine, reply)


async def show_local(context: LocalContext) -> Response:
    """List or inspect this host's containers. A request without an API version gets the engine's newest."""
    request = context.request
    path = request.path if request.has_all_fields else request.versioned(request.path)
    return await show_containers(context.engine, path, request)
