"""Where the needed images are that no registry has. Only managers load this.

GET /swarm-agent/v1/images/copies?stack=NAME&without=NODE    both are optional
"""

from __future__ import annotations

import asyncio

from swarm_agent.manager.control.lookup import find
from swarm_agent.manager.images import safety
from swarm_agent.model.objects import Node

from .context import Context
from .message import Response, json_response

HAND_OVER = 30.0  # seconds that the removal of a node waits for copies; a hostile node must not delay it for longer
POLL = 0.5


async def list_copies(context: Context) -> Response:
    view, query = await context.store.read(), context.request.query
    without = find(view, Node, query["without"]).id if query.get("without") else ""
    return json_response(safety.survey(view, query.get("stack", ""), without))


async def hand_over(context: Context) -> None:
    """Before a running node is removed, wait a while for the copies of images that only it has."""
    for _ in range(int(HAND_OVER / POLL)):
        view = await context.store.read()
        found = safety.survey(view, without=find(view, Node, context.term).id)
        if not any(it.state is safety.CopyState.COPYING and not it.hosts for it in found):
            return
        await asyncio.sleep(POLL)
