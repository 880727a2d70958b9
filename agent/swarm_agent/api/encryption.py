"""GET /swarm-agent/v1/encryption: whether the cluster encrypts all traffic, and what each host does."""

from __future__ import annotations

from swarm_agent.manager.control import encryption

from .context import Context
from .message import Response, json_response


async def report(context: Context) -> Response:
    return json_response(encryption.report(await context.store.read()))
