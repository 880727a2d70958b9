"""GET /swarm-agent/v1/reboot: why this host needs a reboot. The node's description may be 20 s older."""

from __future__ import annotations

import asyncio

from swarm_agent.node import reboot_need

from .context import LocalContext
from .message import Response, json_response


async def need(context: LocalContext) -> Response:
    return json_response({"Reason": await asyncio.to_thread(reboot_need.reason)})
