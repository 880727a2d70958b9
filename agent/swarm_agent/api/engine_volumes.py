"""The engines' own volumes: where they are, their creation, and their removal, which spares the managed ones."""

from __future__ import annotations

import contextlib

from swarm_agent.manager.control import labels
from swarm_agent.model.base import Object, decode
from swarm_agent.model.errors import BadRequest, Conflict
from swarm_agent.model.objects import Node
from swarm_agent.model.volume.volume_labels import NAME
from swarm_agent.volumes.engine_volumes import EngineVolumes
from swarm_client.rules.label_rules import Place

from .context import LocalContext
from .images import query_engines
from .message import Response, json_response


async def hosts(context: LocalContext) -> Response:
    """GET /swarm-agent/v1/volume-hosts/NAME: each host that has this `Volume`, or that cannot tell for an `Error`."""
    nodes, name = context.node.manager().store.view().all(Node), context.term
    if not NAME.fullmatch(name):
        raise BadRequest(f"{name!r} is not a volume name")
    answers = await query_engines(context, nodes, lambda engine: EngineVolumes(engine).find(name))
    found = []
    for node, answer in zip(nodes, answers, strict=True):
        if answer is not None:
            key = "Error" if isinstance(answer, str) else "Volume"
            found.append({"Hostname": node.description.hostname, key: answer})
    return json_response(found)


class _NewVolume(Object, frozen=True):
    labels: dict[str, str] = {}


async def create(context: LocalContext) -> Response:
    """POST /volumes/create. Its answer has no warnings, so a label of ours that would have no effect is refused."""
    request = context.request
    labels.check_names(Place.MOUNT, decode(_NewVolume, request.body or b"{}").labels)
    # A volume plugin may take long, as without the agent.
    return await context.engine.call("POST", request.versioned(request.path), body=request.body, timeout=None)


async def prune(context: LocalContext) -> Response:
    """POST /volumes/prune. Nothing is pruned if the managed volumes cannot be protected."""
    volumes = context.node.volumes
    async with volumes.sheltered() if volumes is not None else contextlib.nullcontext():
        return await _forward(context)


async def remove(context: LocalContext) -> Response:
    """DELETE /volumes/NAME. Clean-up scripts call it for every volume that the engine lists."""
    volumes, name = context.node.volumes, context.term
    if volumes is not None and await volumes.is_managed(name):
        remedy = f"to delete its data, run: swarm volume rm {name}"
        raise Conflict(f"volume {name} is managed by the cluster", remedy=remedy)
    return await _forward(context)


async def _forward(context: LocalContext) -> Response:
    """Without a time limit, because the engine answers only when the files are gone."""
    request = context.request
    return await context.engine.call(request.method, request.versioned(request.path), request.query, timeout=None)
