"""Cluster-wide image endpoints. All other image requests go to the engine.

GET  /distribution/NAME/json        resolve a name to a digest; the CLI pins services to it
GET  /swarm-agent/v1/images?name=N  list the images of all hosts, or the hosts that have image N
POST /swarm-agent/v1/images/push    distribute an image to hosts, or report the progress
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TypeVar

from msgspec.structs import replace

from swarm_agent.engine import EngineHttp
from swarm_agent.images.references import ImageInfo, digest_in, find, image_reference
from swarm_agent.management.engine_streams import ask_engines
from swarm_agent.manager.control.lookup import find as find_object
from swarm_agent.model.base import Object, always
from swarm_agent.model.errors import BadRequest, NotFound
from swarm_agent.model.images import SHARING
from swarm_agent.model.objects import Node

from .context import Context, LocalContext
from .message import Response, json_response

T = TypeVar("T")

PUSH = "/swarm-agent/v1/images/push"
REGISTRY_TIMEOUT = 2.0  # seconds to wait for the registry when this host has the image too
_MANIFEST = "application/vnd.docker.distribution.manifest.v2+json"


class HostImage(Object, frozen=True):
    """An image on a host. `error`: why the image is missing or the host cannot be queried."""

    node_id: str = ""
    hostname: str = ""
    ready: bool = always(bool)
    tags: list[str] = always(list)
    id: str = ""
    size: int = always(int)
    error: str = ""


class PushRequest(Object, frozen=True):
    """`nodes`: names or ids, empty for all. `source`: the node to take the image from; by default this host or another
    manager. `start`: false only polls the progress. The leader receives `reference` pinned to an image id."""

    reference: str = ""
    source: str = ""
    nodes: list[str] = always(list)
    start: bool = always(bool)


async def distribution(context: LocalContext) -> Response:
    """Return the registry's response. Fall back to an image of that name on this host or another manager."""
    asked = asyncio.ensure_future(context.forward())
    try:
        reference = image_reference(context.term)
        own = await find(context.engine, reference)
        await asyncio.wait([asked], timeout=REGISTRY_TIMEOUT if own is not None else None)
        if asked.done() and (asked.result().status == 200 or digest_in(context.term)):
            return asked.result()
        info = own or await _on_managers(context, reference)
        if info is None or _sharing_is_off(context):
            return await asked
    finally:
        asked.cancel()
    descriptor = {"mediaType": _MANIFEST, "digest": info.id, "size": info.size}
    platform = {"architecture": info.architecture, "os": info.os}
    return json_response({"Descriptor": descriptor, "Platforms": [platform]})


async def declare(ask_cluster: Callable[[LocalContext], Awaitable[Response]], context: LocalContext) -> Response:
    """Create or update a service."""
    return await ask_cluster(context)


def _sharing_is_off(context: LocalContext) -> bool:
    cluster = context.node.manager().cluster
    return cluster is None or cluster.spec.labels.get(SHARING) == "off"


async def _on_managers(context: LocalContext, reference: str) -> ImageInfo | None:
    managers = [node for node in _nodes(context) if node.spec.role == "manager" and node.id != context.node.node_id]
    answers = await _query(context, managers, lambda engine: find(engine, reference))
    found = [answer for answer in answers if isinstance(answer, ImageInfo)]
    return max(found, key=lambda info: str(info.created), default=None)


def _nodes(context: LocalContext) -> list[Node]:
    return context.node.manager().store.view().all(Node)


async def list_images(context: LocalContext) -> Response:
    """The images of all hosts, or with `name` whether each host has that one."""
    nodes, name = _nodes(context), context.request.query.get("name", "")
    ask = partial(_one, image_reference(name)) if name else _all
    answers = await _query(context, nodes, ask)
    found = []
    for node, answer in zip(nodes, answers, strict=True):
        ready = node.status.state == "ready"
        host = {"node_id": node.id, "hostname": node.description.hostname, "ready": ready}
        images = [HostImage(error=answer)] if isinstance(answer, str) else answer
        found += [replace(image, **host) for image in images]
    return json_response(found)


async def _query(context: LocalContext, nodes: list[Node], ask: Callable[[EngineHttp], Awaitable[T]]) -> list[T | str]:
    """Query the engines of these nodes. Each result is the response or an error message."""
    ready = [node.id for node in nodes if node.status.state == "ready"]
    answers = await ask_engines(ready, context.node.connect_engine, ask)
    return [answers.get(node.id, f"the host is {node.status.state}") for node in nodes]


async def pin(context: LocalContext) -> PushRequest:
    """Return the request with its reference pinned to the image's id. Raises BadRequest, NotFound."""
    wanted = context.request.json(PushRequest)
    if not wanted.reference:
        raise BadRequest("name the image to push")
    reference = image_reference(wanted.reference)
    if wanted.source:
        view = context.node.manager().store.view()
        (found,) = await _query(context, [find_object(view, Node, wanted.source)], lambda it: find(it, reference))
    else:
        found = await find(context.engine, reference) or await _on_managers(context, reference)
    if not isinstance(found, ImageInfo):
        where = f"node {wanted.source}" if wanted.source else "a manager (or name another node as the source)"
        reason = f" ({found})" if found else ""
        raise NotFound(f"cannot find image {reference}{reason}; build, pull or load it on {where}")
    return replace(wanted, reference=f"{reference.partition('@')[0]}@{found.id}")


async def _one(reference: str, engine: EngineHttp) -> list[HostImage]:
    info = await find(engine, reference)
    if info is None:
        return [HostImage(error="the host does not have it")]
    return [HostImage(tags=info.repo_tags or [], id=info.id, size=info.size)]


async def _all(engine: EngineHttp) -> list[HostImage]:
    images = await engine.get(list[ImageInfo], "/images/json")
    return [HostImage(tags=image.repo_tags or [], id=image.id, size=image.size) for image in images]


async def push_image(context: Context) -> Response:
    """On the leader: start distributing an image to nodes, or report the progress."""
    wanted = context.request.json(PushRequest)
    view = await context.store.read()
    nodes = [find_object(view, Node, term) for term in wanted.nodes] or view.all(Node)
    if wanted.start:
        context.manager.images.order(wanted.reference, [node.id for node in nodes])
    outcome = context.manager.images.outcome(wanted.reference)
    names = {node.id: node.description.hostname or node.id for node in nodes}
    # By host name: "done", an error, or "" while in progress.
    return json_response({"Outcome": {names[id_]: end for id_, end in outcome.items() if id_ in names}})
