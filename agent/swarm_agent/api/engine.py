"""The engine behind the front door: what merged answers need of it.

Requests that are the engine's own do not come through here; proxy.py carries them byte for byte.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from typing import Any

import aiohttp

from swarm_agent.engine import EngineHttp

from .message import Request, Response
from .versions import NEWEST, OLDEST, ApiVersion, parse_version, show

INFO_TTL = 1.0
"""Seconds for which an answer to /info may be used."""


class EngineClient(EngineHttp):
    """Calls for clients. `headers`: what the engine last said of itself, which changes when it is upgraded.
    `spoken`: the newest version that both the engine and this front door speak."""

    spoken: ApiVersion = NEWEST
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
        """The engine's answer, whatever its status."""
        async with self.open(method, path, query, body) as reply:
            content = await reply.read()
        return Response(
            status=reply.status,
            body=content,
            content_type=reply.headers.get("Content-Type", ""),
            headers={name: reply.headers[name] for name in ("Builder-Version",) if name in reply.headers},
        )

    async def get_json(self, path: str, query: Mapping[str, str] | None = None) -> Any:
        """A decoded answer. Raises EngineError."""
        return await self.get(Any, path, query)

    async def carry_out(self, request: Request) -> Response:
        return await self.call(request.method, request.versioned(request.path), request.query, request.body)

    def _remember(self, headers: Mapping[str, str]) -> None:
        version = parse_version(headers.get("Api-Version", ""))
        if version is not None:
            self.spoken = max(min(version, NEWEST), OLDEST)
            told = {name: headers.get(name, before) for name, before in self.headers.items()}
            self.headers = {**told, "Api-Version": show(self.spoken)}


class EngineInfo:
    """The engine's part of GET /info, which costs the engine some 5 ms. Clients ask for it with many commands, so an
    answer is kept for a moment.

    It is not used while a request that may change the engine goes through the front door, nor after one. What others
    change at the engine's own socket is seen after `INFO_TTL` seconds at the latest.
    """

    def __init__(self, engine: EngineClient, clock: Callable[[], float] = time.monotonic) -> None:
        self._engine = engine
        self._clock = clock
        self._answers: dict[ApiVersion, tuple[float, dict[str, Any]]] = {}
        self._changing = 0

    @contextlib.contextmanager
    def during(self, method: str) -> Iterator[None]:
        """While a request of this method is carried out."""
        if method in ("GET", "HEAD"):
            yield
            return
        self._changing += 1
        try:
            yield
        finally:
            self._changing -= 1
            self._answers = {}  # an answer that is under way goes to the old ones

    async def get(self, version: ApiVersion) -> dict[str, Any]:
        """The engine's answer; the caller may add members to it. Raises EngineError."""
        asked, answers = self._clock(), self._answers
        at, answer = answers.get(version, (asked - INFO_TTL, {}))
        if self._changing or asked - at >= INFO_TTL:
            answer = await self._engine.get_json(f"/v{show(version)}/info")
            if not self._changing:
                answers[version] = asked, answer
        return dict(answer)
