"""`LocalApi` answers the calls that the front door does not pass on to the engine.

Some are about this node (init, join, leave). Others add the cluster's part to the engine's answer (/info, /networks).
Calls about the cluster's state go to cluster.py, here or on the leader.
"""

from __future__ import annotations

import asyncio
import base64
import importlib
import re
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

from msgspec.structs import replace

from swarm_agent.engine import EngineGone
from swarm_agent.model.errors import BadRequest
from swarm_agent.model.requests import InitRequest, JoinRequest, RestoreRequest, SnapshotRequest, UnlockRequest
from swarm_agent.node.cluster_node import ClusterNode

from . import events, logs
from .context import read_json
from .engine import EngineClient, EngineInfo
from .images import DISTRIBUTION, ClusterImages
from .info import swarm_header, swarm_section
from .local_networks import LocalNetworks
from .message import EMPTY, METRICS, Request, Response, Stream, error_response, failure, json_response
from .plain_containers import IS_TASK, NETWORK, PlainContainers, disconnect, list_containers
from .remote import RemoteContainers
from .versions import NEWEST, ApiVersion, adjust_init, check_version, parse_version, show

Handler = Callable[[Request], Awaitable[Response | Stream]]

PAGE = "/swarm-agent/v1/ui/"
"""Path prefix of the web page's endpoints."""

_OF_THE_CLUSTER = re.compile(
    r"/(?:swarm|services|tasks|nodes|secrets|configs)(?:/.+)?"
    r"|/swarm-agent/v1/(?:explain/.+|rebalance|images/push|page-tokens(?:/.+)?|services/.+)"
)
"""Paths of `cluster.CLUSTER`, except for those of networks."""

NO_CACHE = {"Cache-Control": "no-cache, no-store, must-revalidate", "Pragma": "no-cache"}


class LocalApi:
    def __init__(self, node: ClusterNode, engine: EngineClient) -> None:
        self.engine = engine
        self._node = node
        self._networks = LocalNetworks(node, engine, self._cluster)
        self.remote = RemoteContainers(node, engine)
        self.engine_info = EngineInfo(engine)
        self._images = ClusterImages(node, engine)
        self._pages: Any = None  # ui.Pages, created on the first web page request
        self._calls: dict[tuple[str, str], Handler] = {
            ("GET", "/_ping"): self._ping,
            ("HEAD", "/_ping"): self._ping,
            ("GET", "/version"): self._version,
            ("GET", "/info"): self._info,
            ("GET", "/containers/json"): partial(list_containers, engine),
            ("POST", "/swarm/init"): self._init,
            ("POST", "/swarm/join"): self._join,
            ("POST", "/swarm/leave"): self._leave,
            ("POST", "/swarm/unlock"): self._unlock,
            # swarmctl's endpoints, which Swarm does not have
            ("GET", "/swarm-agent/v1/images"): self._images.list_images,
            ("GET", "/swarm-agent/v1/mesh"): self._mesh,
            ("POST", "/swarm-agent/v1/snapshot"): self._snapshot,
            ("POST", "/swarm-agent/v1/restore"): self._restore,
            ("GET", "/swarm-agent/v1/members"): self._members,
            ("GET", "/swarm-agent/v1/samples"): self._samples,
            ("GET", "/swarm-agent/v1/explain"): self._explain,
            ("GET", "/swarm-agent/metrics"): self._metrics,
        }

    def handler(self, method: str, path: str, query: str = "") -> Handler | None:
        """Return a request's handler, or None if it goes to the engine. `path` has no version prefix."""
        of_networks = NETWORK in query and self._node.local_state != "inactive"
        if path == "/containers/json" and IS_TASK not in query and not of_networks:
            return None
        if (method, path) in self._calls:
            return self._calls[method, path]
        if (method, path) == ("GET", "/events") and self._node.is_manager:
            return partial(events.open_events, self._node, self.engine)
        if method == "GET" and path.startswith(PAGE):
            return self._page
        if method == "GET" and (found := logs.PATH.fullmatch(path)) is not None:
            return partial(logs.open_logs, self._node, found[1], found[2])
        if _OF_THE_CLUSTER.fullmatch(path) is not None:
            return self._cluster
        if method == "GET" and self._node.is_manager and (found := DISTRIBUTION.fullmatch(path)) is not None:
            return partial(self._images.distribution, name=found[1])
        attachments = self._node.attachments
        plain = PlainContainers(attachments, self.engine) if attachments is not None else None
        if (method, path) == ("POST", "/containers/create") and plain is not None:
            return plain.create
        # Outside a cluster there are only engine networks, so the engine handles these requests.
        if self._node.local_state == "inactive":
            return None
        match method, path.split("/")[1:]:
            case "GET", ["networks"]:
                return self._networks.list_networks
            case "POST", ["networks", "create"]:
                return self._networks.create
            case "POST", ["networks", "prune"]:
                return self._networks.prune
            case "POST", ["networks", term, "connect"] if term:
                return partial(plain.connect, term=term) if plain is not None else self.engine.forward
            case "POST", ["networks", term, "disconnect"] if term:
                return partial(disconnect, term=term, attachments=attachments, engine=self.engine)
            case "GET", ["networks", term] if term:
                return partial(self._networks.inspect, term=term)
            case "DELETE", ["networks", term] if term:
                return partial(self._networks.remove, term=term)
        return None

    async def handle(self, request: Request, asked: ApiVersion | None, handler: Handler) -> Response | Stream:
        """Handle a request at API version `asked` (None: the newest). Failures become error responses."""
        try:
            request = replace(request, version=check_version(asked, self.engine.version))
            if handler == self._cluster:
                return await handler(request)
            with self.engine_info.during(request.method):
                return await handler(request)
        except Exception as error:
            return failure(request, error)

    # --- merged with the engine's answers ----------------------------------------------------------------------------

    async def _ping(self, request: Request) -> Response:
        """If the engine is down, respond with 500. The headers still give the versions and the cluster's state."""
        headers = {**NO_CACHE, "Swarm": swarm_header(self._node)}
        try:
            reply = await self.engine.call("GET", "/_ping")
        except EngineGone as error:
            return replace(error_response(500, str(error)), headers=headers)
        return replace(reply, headers={**reply.headers, **headers})

    async def _version(self, request: Request) -> Response:
        return json_response(limit_version(await self.engine.get_json(request.versioned("/version"))))

    async def _info(self, request: Request) -> Response:
        answer = await self.engine_info.get(request.version)
        if self._node.local_state != "inactive" or self._node.error:
            answer["Swarm"] = await swarm_section(self._node)
        return json_response(answer)

    # --- this node ---------------------------------------------------------------------------------------------------

    async def _init(self, request: Request) -> Response:
        wanted = adjust_init(read_json(request, InitRequest), request.version)
        return json_response(await self._node.init(wanted))

    async def _join(self, request: Request) -> Response:
        await self._node.join(read_json(request, JoinRequest))
        return EMPTY

    async def _leave(self, request: Request) -> Response:
        await self._node.leave(request.flag("force"))
        return EMPTY

    async def _unlock(self, request: Request) -> Response:
        await self._node.unlock(read_json(request, UnlockRequest).unlock_key)
        return EMPTY

    async def _mesh(self, request: Request) -> Response:
        return json_response(await self._node.mesh_report())

    async def _snapshot(self, request: Request) -> Stream:
        wanted = read_json(request, SnapshotRequest)
        pieces = await self._node.save_snapshot(read_secret(wanted.secret))
        return Stream(pieces, "application/octet-stream")

    async def _restore(self, request: Request) -> Response:
        wanted = read_json(request, RestoreRequest)
        return json_response(await self._node.restore(wanted, read_secret(wanted.secret)))

    async def _members(self, request: Request) -> Response:
        return json_response(self._node.introspection.members())

    async def _samples(self, request: Request) -> Response:
        return json_response(self._node.samples())

    async def _explain(self, request: Request) -> Response:
        return json_response({"Lines": self._node.introspection.explain(request.query.get("term", ""))})

    async def _page(self, request: Request) -> Response | Stream:
        if self._pages is None:
            # Most hosts never need this module. Import it in a thread to avoid blocking the event loop.
            ui = await asyncio.to_thread(importlib.import_module, "swarm_agent.api.ui")
            self._pages = self._pages or ui.Pages(self._node)
        answer: Response | Stream = await self._pages.handle(request, request.path.removeprefix(PAGE))
        return answer

    async def _metrics(self, request: Request) -> Response:
        text = await self._node.introspection.metrics()
        return Response(body=text.encode(), content_type=METRICS)

    # --- the cluster's state -----------------------------------------------------------------------------------------

    async def _cluster(self, request: Request) -> Response:
        # Imported lazily: the module costs several MiB, and few workers ever get these requests.
        from .cluster import answer

        return await answer(self._node, self.engine, request)


def read_secret(text: str) -> bytes:
    """Decode a base64 secret. Raises BadRequest."""
    try:
        return base64.b64decode(text, validate=True)
    except ValueError:
        raise BadRequest("the secret must be base64") from None


def limit_version(answer: dict[str, Any]) -> dict[str, Any]:
    """Cap the API version in the engine's GET /version response at the newest that the front door supports."""
    theirs = parse_version(str(answer.get("ApiVersion", "")))
    if theirs is None or theirs <= NEWEST:
        return answer
    answer = {**answer, "ApiVersion": show(NEWEST)}
    for component in answer.get("Components") or ():
        if component.get("Name") == "Engine" and isinstance(component.get("Details"), dict):
            component["Details"]["ApiVersion"] = show(NEWEST)
    return answer
