"""GET /metrics on a TCP address, for Prometheus, like the engine's `metrics-addr`. Off by default, because it has no
authentication."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

from swarm_agent.identity.settings import split_metrics_addr

from . import http1
from .message import METRICS

TIMEOUT = 10.0  # seconds for a request
MAX_CONNECTIONS = 16

Metrics = Callable[[], Awaitable[str]]


async def serve_metrics(metrics: Metrics, address: str) -> asyncio.Server:
    """Serve the text of `metrics()` at HOST:PORT. Raises ValueError, or OSError if the address cannot be bound."""
    if (where := split_metrics_addr(address)) is None:
        raise ValueError(f"metrics_addr must be HOST:PORT, such as 127.0.0.1:9323, not {address!r}")
    slots = asyncio.Semaphore(MAX_CONNECTIONS)

    async def connection(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(ConnectionError, TimeoutError):
            if not slots.locked():
                async with slots, asyncio.timeout(TIMEOUT):
                    writer.write(await _response(metrics, reader))
                    await writer.drain()

    return await asyncio.start_server(connection, *where, limit=http1.MAX_HEAD)


async def _response(metrics: Metrics, reader: asyncio.StreamReader) -> bytes:
    """Read a request and return the response; empty if the client sent no request."""
    head = None
    try:
        head = await http1.read_head(reader)
        if head is None:
            return b""
        if head.method not in ("GET", "HEAD") or head.target.partition("?")[0] != "/metrics":
            raise http1.ProtocolError(404, "only GET /metrics is served here")
        status, body = 200, (await metrics()).encode()
    except http1.ProtocolError as error:
        status, body = error.status, f"{error}\n".encode()
    headers = {"Connection": "close", "Content-Length": str(len(body)), "Content-Type": METRICS}
    return http1.response_head(status, headers) + (b"" if head is not None and head.method == "HEAD" else body)
