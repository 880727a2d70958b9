"""Cluster-wide image endpoints. All other image requests go to the engine.

GET  /distribution/NAME/json        resolve a name to a digest; the CLI pins services to it
GET  /swarm-agent/v1/images?name=N  list the images of all hosts, or the hosts that have image N
POST /swarm-agent/v1/images/push    distribute an image to hosts, or report the progress
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Awaitable, Callable, Sequence
from typing import TypeVar

from msgspec.structs import replace

from swarm_agent.engine import EngineHttp
from swarm_agent.images.lookup import ImageInfo, find
from swarm_agent.images.references import digest_in, image_reference
from swarm_agent.manager.control.lookup import find as find_object
from swarm_agent.model.base import Object, always, encode
from swarm_agent.model.errors import BadRequest, NotFound
from swarm_agent.model.images import SHARING
from swarm_agent.model.objects import Node
from swarm_agent.node.cluster_node import ClusterNode
from swarm_agent.node.engine_streams import ask_engines

from .context import Context, read_json
from .engine import EngineClient
from .message import Request, Response, json_response, raw_json

T = TypeVar("T")

DISTRIBUTION = re.compile(r"/distribution/(.+)/json")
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


class ClusterImages:
    """The image endpoints that any manager serves. They query the hosts' engines."""

    def __init__(self, node: ClusterNode, engine: EngineClient) -> None:
        self._node = node
        self._engine = engine

    async def distribution(self, request: Request, name: str) -> Response:
        """Return the registry's response. Fall back to an image of that name on this host or another manager."""
        asked = asyncio.ensure_future(self._engine.forward(request))
        try:
            reference = image_reference(name)
            own = await find(self._engine, reference)
            await asyncio.wait([asked], timeout=REGISTRY_TIMEOUT if own is not None else None)
            if asked.done() and (asked.result().status == 200 or digest_in(name)):
                return asked.result()
            info = own or await self._on_managers(reference)
            if info is None or self._sharing_is_off():
                return await asked
        finally:
            asked.cancel()
        descriptor = {"mediaType": _MANIFEST, "digest": info.id, "size": info.size}
        return json_response(
            {"Descriptor": descriptor, "Platforms": [{"architecture": info.architecture, "os": info.os}]}
        )

    def _sharing_is_off(self) -> bool:
        cluster = self._node.manager().cluster
        return cluster is None or cluster.spec.labels.get(SHARING) == "off"

    async def _on_managers(self, reference: str) -> ImageInfo | None:
        managers = [node for node in self._nodes() if node.spec.role == "manager" and node.id != self._node.node_id]
        found = await self._query(managers, lambda engine: find(engine, reference))
        return max(
            (info for info in found if isinstance(info, ImageInfo)), key=lambda info: str(info.created), default=None
        )

    def _nodes(self) -> list[Node]:
        return self._node.manager().store.view().all(Node)

    async def list_images(self, request: Request) -> Response:
        """The images of all hosts, or with `name` whether each host has that one."""
        nodes, name = self._nodes(), request.query.get("name", "")
        if name:
            reference = image_reference(name)
            answers = await self._query(nodes, lambda engine: _one(engine, reference))
        else:
            answers = await self._query(nodes, _all)
        found = []
        for node, answer in zip(nodes, answers, strict=True):
            ready = node.status.state == "ready"
            host = {"node_id": node.id, "hostname": node.description.hostname, "ready": ready}
            images = [HostImage(error=answer)] if isinstance(answer, str) else answer
            found += [replace(image, **host) for image in images]
        return raw_json(encode(found))

    async def _query(self, nodes: Sequence[Node], ask: Callable[[EngineHttp], Awaitable[T]]) -> list[T | str]:
        """Query the engines of these nodes. Each result is the response or an error message."""
        ready = [node.id for node in nodes if node.status.state == "ready"]
        answers = await ask_engines(ready, self._node.connect_engine, ask)
        return [answers.get(node.id, f"the host is {node.status.state}") for node in nodes]

    async def pin(self, wanted: PushRequest) -> PushRequest:
        """Return the request with its reference pinned to the image's id. Raises BadRequest, NotFound."""
        if not wanted.reference:
            raise BadRequest("name the image to push")
        reference = image_reference(wanted.reference)
        if wanted.source:
            view = self._node.manager().store.view()
            (found,) = await self._query([find_object(view, Node, wanted.source)], lambda it: find(it, reference))
        else:
            found = await find(self._engine, reference) or await self._on_managers(reference)
        if not isinstance(found, ImageInfo):
            where = f"node {wanted.source}" if wanted.source else "a manager (or name another node as the source)"
            reason = f" ({found})" if found else ""
            raise NotFound(f"image {reference} is not there{reason}; build, pull or load it on {where}")
        return replace(wanted, reference=f"{reference.partition('@')[0]}@{found.id}")


async def _one(engine: EngineHttp, reference: str) -> list[HostImage]:
    info = await find(engine, reference)
    if info is None:
        return [HostImage(error="the host does not have it")]
    return [HostImage(tags=info.repo_tags or [], id=info.id, size=info.size)]


async def _all(engine: EngineHttp) -> list[HostImage]:
    images = await engine.get(list[ImageInfo], "/images/json")
    return [HostImage(tags=image.repo_tags or [], id=image.id, size=image.size) for image in images]


async def push_image(context: Context) -> Response:
    """On the leader: start distributing an image to nodes, or report the progress."""
    wanted = read_json(context.request, PushRequest)
    view = await context.store.read()
    nodes = [find_object(view, Node, term) for term in wanted.nodes] or view.all(Node)
    if wanted.start:
        context.manager.images.order(wanted.reference, [node.id for node in nodes])
    outcome = context.manager.images.outcome(wanted.reference)
    names = {node.id: node.description.hostname or node.id for node in nodes}
    # By host name: "done", an error, or "" while in progress.
    return json_response({"Outcome": {names[id_]: end for id_, end in outcome.items() if id_ in names}})
