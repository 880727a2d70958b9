"""Requests to the agent's socket on behalf of a browser."""

from __future__ import annotations

import asyncio
import contextlib
import json
import platform
import zlib
from collections.abc import AsyncIterable
from pathlib import Path

import aiohttp
from aiohttp import web
from yarl import URL

from .rules import LOG_SEARCH, USAGE, Role, User

USER = "X-Swarm-User"
"""The header that tells the agent who uses the browser, for the audit log."""

_COMPRESSED = ("application/json", "text/event-stream")


class Upstream:
    """A client for the agent's socket. Create it in a running event loop. `name`: the manager, if it is remote."""

    def __init__(self, socket: Path, name: str = "") -> None:
        self.socket, self.name = socket, name or platform.node()
        connector = aiohttp.UnixConnector(str(socket), limit=0)
        self._http = aiohttp.ClientSession(connector=connector, timeout=aiohttp.ClientTimeout(sock_connect=5))

    async def close(self) -> None:
        await self._http.close()

    async def call(self, method: str, path: str, user: User, body: object = None) -> tuple[int, bytes]:
        """Send a request and return the status and the whole body. Returns 502 if the agent is unreachable."""
        url = f"http://agent{path}"
        try:
            async with self._http.request(method, url, json=body, headers={USER: user.name}) as reply:
                return reply.status, await reply.read()
        except (aiohttp.ClientError, OSError):
            return 502, self._describe_silence()

    def _describe_silence(self) -> bytes:
        message = f"The manager {self.name} does not answer. Check that the host and its agent run."
        return json.dumps({"message": message}).encode()

    async def forward(self, request: web.Request, path: str, user: User) -> web.StreamResponse:
        """Forward the browser's request to the agent and stream the response back."""
        headers = {USER: user.name}
        if "Content-Type" in request.headers:
            headers["Content-Type"] = request.headers["Content-Type"]
        body = await request.read()
        # The agent hides sensitive values from viewers. The first of repeated parameters wins, so ours comes first.
        # A search and the usage have no such values, and refuse parameters that they do not know.
        own = "secretive=1" if user.role is Role.VIEW and path not in (LOG_SEARCH, USAGE) else ""
        query = "&".join(filter(None, (own, request.rel_url.raw_query_string)))
        url = URL(f"http://agent{path}" + (f"?{query}" if query else ""), encoded=True)
        response = web.StreamResponse(headers={"Cache-Control": "no-store"})
        try:
            async with self._http.request(request.method, url, data=body or None, headers=headers) as reply:
                response.set_status(reply.status)
                if "Content-Type" in reply.headers:
                    response.headers["Content-Type"] = reply.headers["Content-Type"]
                parts = reply.content.iter_any()
                return await send(request, response, parts, compress=reply.content_type in _COMPRESSED)
        except aiohttp.ClientError:  # it must not be logged: its text may have the URL, with a search's pattern
            if not response.prepared:
                return web.json_response(body=self._describe_silence(), status=502)
            if request.transport is not None:
                request.transport.close()  # so the browser sees that the answer is incomplete
            return response

    async def hijack(self, path: str, user: User, body: object) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Send a POST that upgrades the connection to a two-way byte stream. Raises OSError."""
        reader, writer = await asyncio.open_unix_connection(str(self.socket))
        content = json.dumps(body).encode()
        head = (
            f"POST {path} HTTP/1.1\r\nHost: agent\r\n{USER}: {user.name}\r\nContent-Type: application/json\r\n"
            f"Connection: Upgrade\r\nUpgrade: tcp\r\nContent-Length: {len(content)}\r\n\r\n"
        )
        try:
            writer.write(head.encode() + content)
            answer = await reader.readuntil(b"\r\n\r\n")
            status = answer.split(b" ", 2)[1]
            if status not in (b"101", b"200"):
                raise OSError(f"the agent answered {status.decode(errors='replace')}")
        except asyncio.IncompleteReadError:
            writer.close()
            raise OSError("the agent closed the connection") from None
        except BaseException:
            writer.close()
            raise
        return reader, writer


async def send(
    request: web.Request, response: web.StreamResponse, parts: AsyncIterable[bytes], *, compress: bool
) -> web.StreamResponse:
    """Stream the parts to the browser as they arrive."""
    gzip = None
    if compress and "gzip" in request.headers.get("Accept-Encoding", ""):
        response.headers["Content-Encoding"] = "gzip"
        gzip = zlib.compressobj(level=1, wbits=31)
    with contextlib.suppress(aiohttp.ClientConnectionResetError):  # the browser disconnected
        await response.prepare(request)
        async for part in parts:
            await response.write(gzip.compress(part) + gzip.flush(zlib.Z_SYNC_FLUSH) if gzip else part)
        await response.write_eof(gzip.flush() if gzip else b"")
    return response
