"""The client for the local engine, used to build responses that merge engine and cluster data.

Plain engine requests do not pass through here; proxy.py forwards them byte for byte.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from typing import Any

import aiohttp

from swarm_agent.engine import EngineHttp
from swarm_agent.network.plan.names import NETWORK_LABEL

from .message import Request, Response
from .versions import NEWEST, OLDEST, ApiVersion, parse_version, show

INFO_TTL = 1.0
"""Seconds for which an /info response is cached."""

EngineNetwork = dict[str, Any]


def overlay_of(network: EngineNetwork) -> str:
    """The id of the overlay that an engine network implements on this host; empty for other networks."""
    return str((network.get("Labels") or {}).get(NETWORK_LABEL, ""))


class EngineClient(EngineHttp):
    """Calls the engine on behalf of clients. `headers`: the engine's latest identifying headers, which change when it
    is upgraded. `version`: the newest API version that both the engine and the front door support."""

    version: ApiVersion = NEWEST
    headers: Mapping[str, str] = {
        "Api-Version": show(NEWEST),
        "Docker-Experimental": "false",
        "Ostype": "linux",
        "Server": "Docker (linux)",
    }

    @contextlib.asynccontextmanager
    async def open(self, *call: Any, **options: Any) -> AsyncIterator[aiohttp.ClientResponse]:
        async with super().open(*call, **options) as reply:
            self._remember(reply.headers)
            yield reply

    async def call(self, method: str, path: str, query: Mapping[str, str] | None = None, body: bytes = b"") -> Response:
        """Send a request and return the engine's response, whatever its status."""
        async with self.open(method, path, query, body) as reply:
            content = await reply.read()
        return Response(
            status=reply.status,
            body=content,
            content_type=reply.headers.get("Content-Type", ""),
            headers={name: reply.headers[name] for name in ("Builder-Version",) if name in reply.headers},
        )

    async def get_json(self, path: str, query: Mapping[str, str] | None = None) -> Any:
        """GET a path and decode the JSON response. Raises EngineError."""
        return await self.get(Any, path, query)

    async def own_networks(self) -> list[EngineNetwork]:
        """The engine's networks, without the bridges of overlays. Raises EngineError."""
        return [item for item in await self.get_json("/networks") if not overlay_of(item)]

    async def forward(self, request: Request) -> Response:
        return await self.call(request.method, request.versioned(request.path), request.query, request.body)

    def _remember(self, headers: Mapping[str, str]) -> None:
        version = parse_version(headers.get("Api-Version", ""))
        if version is not None:
            self.version = max(min(version, NEWEST), OLDEST)
            latest = {name: headers.get(name, before) for name, before in self.headers.items()}
            self.headers = {**latest, "Api-Version": show(self.version)}


class EngineInfo:
    """Briefly caches the engine's part of GET /info. Many client commands request it, and it costs the engine about
    5 ms.

    A mutating request through the front door bypasses the cache while it runs and clears it afterwards. Changes made
    through the engine's own socket show up within `INFO_TTL` seconds.
    """

    def __init__(self, engine: EngineClient, clock: Callable[[], float] = time.monotonic) -> None:
        self._engine = engine
        self._clock = clock
        self._answers: dict[ApiVersion, tuple[float, dict[str, Any]]] = {}
        self._changing = 0

    @contextlib.contextmanager
    def during(self, method: str) -> Iterator[None]:
        """Wrap the handling of a request. Any method but GET and HEAD bypasses the cache and then clears it."""
        if method in ("GET", "HEAD"):
            yield
            return
        self._changing += 1
        try:
            yield
        finally:
            self._changing -= 1
            self._answers = {}  # a new dict, so that responses in flight are stored in the old one

    async def get(self, version: ApiVersion) -> dict[str, Any]:
        """Return a copy of the engine's response; the caller may add keys to it. Raises EngineError."""
        asked, answers = self._clock(), self._answers
        at, answer = answers.get(version, (asked - INFO_TTL, {}))
        if self._changing or asked - at >= INFO_TTL:
            answer = await self._engine.get_json(f"/v{show(version)}/info")
            if not self._changing:
                answers[version] = asked, answer
        return dict(answer)
