"""The engine's calls that delete volumes. They spare the managed ones."""

from __future__ import annotations

import contextlib

from swarm_agent.model.errors import Conflict

from .context import LocalContext
from .message import Response


async def prune(context: LocalContext) -> Response:
    """POST /volumes/prune. Nothing is pruned if the managed volumes cannot be protected."""
    volumes = context.node.volumes
    async with volumes.sheltered() if volumes is not None else contextlib.nullcontext():
        return await _forward(context)


async def remove(context: LocalContext) -> Response:
    """DELETE /volumes/NAME. Clean-up scripts call it for every volume that the engine lists."""
    volumes, name = context.node.volumes, context.term
    if volumes is not None and await volumes.is_managed(name):
        raise Conflict(f"volume {name} is managed by the cluster; to delete its data, run: swarmctl volume rm {name}")
    return await _forward(context)


async def _forward(context: LocalContext) -> Response:
    """Without a time limit, because the engine answers only when the files are gone."""
    request = context.request
    return await context.engine.call(request.method, request.versioned(request.path), request.query, timeout=None)
