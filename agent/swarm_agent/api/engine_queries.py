"""The client for the local engine, used to build responses that merge engine and cluster data.

Plain engine requests do not pass through here; proxy.py forwards them byte for byte.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from functools import partial
from typing import Any

import aiohttp

from swarm_agent.network.plan.names import NETWORK_LABEL
from swarm_agent.node.cluster_node import ClusterNode
from swarm_agent.system.engine import ANSWER_SECONDS, Connect, EngineError, EngineGone, EngineHttp

from .message import Response
from .stand_ins import StandIns
from .versions import NEWEST, OLDEST, ApiVersion, check_version, parse_version, raise_version, show, split_version

INFO_TTL = 1.0
"""Seconds for which an /info response is cached. Changes through the engine's own socket show up this late."""

SPOKEN_TTL = 5.0
"""Seconds until the engine is asked again whether it speaks an API version. Its upgrade takes about as long."""

PING_SECONDS = 5.0
"""Clients ping before each command, also before those that need no engine."""

SILENT_SECONDS = 1.0
"""How long a question waits for an engine that has failed its check. The docker CLI gives its ping 2 s."""

EngineNetwork = dict[str, Any]


def overlay_of(network: EngineNetwork) -> str:
    """The id of the overlay that an engine network implements on this host; empty for other networks."""
    return str((network.get("Labels") or {}).get(NETWORK_LABEL, ""))


class EngineClient(EngineHttp):
    """Calls the engine on behalf of clients. `headers`: the engine's latest identifying headers, which change when it
    is upgraded. `version`: the newest API version that both the engine and the front door support."""

    def __init__(self, socket: str, connect: Connect | None = None) -> None:
        super().__init__(socket, connect)
        self.version = NEWEST
        self.headers = {
            "Api-Version": show(NEWEST),
            "Docker-Experimental": "false",
            "Ostype": "linux",
            "Server": "Docker (linux)",
        }
        self.stand_ins = StandIns()
        self.is_silent: Callable[[], bool] = lambda: False  # whether the engine fails its check
        self._infos: dict[ApiVersion, tuple[float, dict[str, Any]]] = {}  # each with the time of its request
        self._spoken: dict[ApiVersion, tuple[float, ApiVersion]] = {}  # for each asked version, with its expiry
        self._has_failed_ping = False
        self._changing = 0  # requests in progress that may change /info

    @contextlib.asynccontextmanager
    async def open(self, method: str, path: str, *call: Any, **options: Any) -> AsyncIterator[aiohttp.ClientResponse]:
        async with self._open_as_is(method, await self.fit_version(path), *call, **options) as reply:
            yield reply

    async def fit_version(self, target: str) -> str:
        """Return a request's path and query with the engine's oldest API version, if its own is older than that."""
        asked, _ = split_version(target)
        if asked is None or not OLDEST <= asked < NEWEST:
            return target
        expiry, spoken = self._spoken.get(asked, (0.0, asked))
        if expiry <= time.monotonic():
            with contextlib.suppress(EngineError):  # the request itself will report that
                spoken = await self._find_spoken(asked)
                self._spoken[asked] = time.monotonic() + SPOKEN_TTL, spoken
        return target if spoken == asked else raise_version(target, spoken)

    async def _find_spoken(self, asked: ApiVersion) -> ApiVersion:
        """A ping comes first, because the engine runs several programs to answer /version."""
        async with self._open_as_is("GET", f"/v{show(asked)}/_ping", timeout=PING_SECONDS) as reply:
            await reply.read()
        if reply.status != 400:
            return asked
        oldest = parse_version((await self.get(dict[str, Any], "/version")).get("MinAPIVersion", ""))
        return max(asked, oldest or asked)

    @contextlib.asynccontextmanager
    async def _open_as_is(self, method: str, *call: Any, **options: Any) -> AsyncIterator[aiohttp.ClientResponse]:
        if method == "GET" and options.get("timeout", ANSWER_SECONDS) is not None and self.is_silent():
            options["timeout"] = SILENT_SECONDS
        async with super().open(method, *call, **options) as reply:
            version = parse_version(reply.headers.get("Api-Version", ""))
            if version is not None:
                self.version = max(min(version, NEWEST), OLDEST)
                self.headers = {name: reply.headers.get(name, before) for name, before in self.headers.items()}
                self.headers["Api-Version"] = show(self.version)
            yield reply

    async def call(
        self,
        method: str,
        path: str,
        query: Mapping[str, str] | None = None,
        body: bytes = b"",
        headers: Mapping[str, str] | None = None,
        timeout: float | None = ANSWER_SECONDS,
    ) -> Response:
        """Send a request and return the engine's response, whatever its status."""
        async with self.open(method, path, query, body, headers=headers, timeout=timeout) as reply:
            content = await reply.read()
        content_type = reply.headers.get("Content-Type", "")
        passed_on = {name: reply.headers[name] for name in ("Builder-Version",) if name in reply.headers}
        return Response(status=reply.status, body=content, content_type=content_type, headers=passed_on)

    async def ping(self) -> Response:
        """Raises EngineGone."""
        try:
            reply = await self.call("GET", "/_ping", timeout=PING_SECONDS)
        except EngineGone:
            self._has_failed_ping = True
            raise
        self._has_failed_ping = False
        return reply

    def accept_version(self, asked: ApiVersion | None) -> ApiVersion:
        """Return the API version of a client's request. Raises BadRequest.

        After a failed ping, the docker CLI 29 uses its own newest version. The cluster's calls must still work."""
        newest = max(asked, self.version) if asked is not None and self._has_failed_ping else self.version
        return check_version(asked, newest)

    async def own_networks(self) -> list[EngineNetwork]:
        """The engine's networks, without the bridges of overlays. Raises EngineError."""
        return [item for item in await self.get(list[EngineNetwork], "/networks") if not overlay_of(item)]

    async def info(self, version: ApiVersion) -> dict[str, Any]:
        """A copy of the response to GET /info. It is cached briefly, because many client commands request it, and it
        costs the engine about 5 ms. Raises EngineError."""
        asked, infos = time.monotonic(), self._infos
        at, info = infos.get(version, (asked - INFO_TTL, {}))
        if self._changing or at <= asked - INFO_TTL:
            info = await self.get(dict[str, Any], f"/v{show(version)}/info")
            if not self._changing:
                infos[version] = asked, info
        return dict(info)

    @contextlib.contextmanager
    def serving(self, method: str) -> Iterator[None]:
        """Wrap a client's request. Any method but GET and HEAD bypasses the cache of `info` and then clears it."""
        if method in ("GET", "HEAD"):
            yield
            return
        self._changing += 1
        try:
            yield
        finally:
            self._changing -= 1
            self._infos = {}  # a new dict, so that responses in flight are stored in the old one


def engine_of(node: ClusterNode, node_id: str) -> EngineClient:
    """A manager's client for the engine of any node. The caller closes it."""
    return EngineClient(f"node {node_id}", partial(node.connect_engine, node_id))


def agent_of(node: ClusterNode, node_id: str) -> EngineClient:
    """A client for a node's agent, which takes its requests for an administrator's. The caller closes it."""
    return EngineClient(f"node {node_id}", partial(node.connect_engine, node_id, agent=True))
