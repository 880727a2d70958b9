"""Tokens for the web page: GET, POST and DELETE /swarm-agent/v1/page-tokens. Clients send only a token's hash."""

from __future__ import annotations

import time

from swarm_agent.manager.control import page_tokens as control
from swarm_agent.model.objects import PageToken

from .context import Context, read_json
from .message import NO_CONTENT, Response, json_response


async def list_tokens(context: Context) -> Response:
    """List the tokens that are still valid."""
    return json_response(control.valid(await context.store.read(), time.time_ns()))


async def create_token(context: Context) -> Response:
    token = read_json(context.request, PageToken)
    await context.store.update(lambda tx: control.create(tx, token))
    return json_response({"Name": token.name}, status=201)


async def remove_token(context: Context) -> Response:
    await context.store.update(lambda tx: control.remove(tx, context.term))
    return NO_CONTENT
