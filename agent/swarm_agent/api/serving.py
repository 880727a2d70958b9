"""What both listeners of the API share: accepting connections, sending answers, and an orderly stop."""

from __future__ import annotations

import abc
import asyncio
import contextlib
import logging
import socket
from collections.abc import Callable
from typing import Any

from swarm_agent.system.background import end, race, spawn, until_readable

from . import http1
from .engine_queries import EngineClient
from .http1 import RequestHead
from .message import Response, Stream, Upgrade
from .proxy import LINGER, hang_up, join, linger

log = logging.getLogger(__name__)

ACCEPT_RETRY = 1.0  # seconds, after an error such as too many open files


def status_of(response: Response | Stream | Upgrade) -> int:
    return response.status if isinstance(response, Response) else 200 if isinstance(response, Stream) else 101


class SocketServer(abc.ABC):
    """Serves HTTP on a socket from listener.py. Requests wait until `start`."""

    def __init__(self, engine: EngineClient, listener: socket.socket) -> None:
        self._engine = engine
        self._socket = listener
        self._accepting: asyncio.Task[None] | None = None
        self._connections: set[asyncio.Task[None]] = set()
        self._idle: set[asyncio.Task[Any] | None] = set()  # connections between two requests
        self._stopping = False

    async def start(self) -> None:
        """Start serving requests."""
        self._accepting = asyncio.create_task(self._accept(), name="front-door-accept")

    async def stop(self, grace: float = 0.0) -> None:
        """Accept no more connections, and give accepted requests `grace` seconds to finish."""
        self._stopping = True
        await end(self._accepting)
        self._socket.close()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(grace):
                while busy := self._connections - self._idle:
                    await asyncio.wait(busy)
        await end(*self._connections)

    async def _accept(self) -> None:
        """Accept connections. asyncio's server would lose one that arrives while it closes."""
        while True:
            try:
                spawn(self._connections, self._connection(self._socket.accept()[0]), "front-door")
            except BlockingIOError:
                await until_readable(self._socket)
            except OSError as error:
                log.error("cannot accept an API connection: %s", error)
                await asyncio.sleep(ACCEPT_RETRY)

    async def _connection(self, sock: socket.socket) -> None:
        reader, writer = await asyncio.open_unix_connection(sock=sock, limit=http1.MAX_HEAD)
        try:
            await self._serve(reader, writer)
        except (ConnectionError, asyncio.IncompleteReadError):
            pass  # the client is gone
        except Exception:
            log.exception("an API connection failed")
        finally:
            self._idle.discard(asyncio.current_task())
            writer.close()

    @abc.abstractmethod
    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Handle the requests of one connection."""

    async def _answer(
        self,
        head: RequestHead,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        response: Response | Stream | Upgrade,
        record: Callable[[], None],
        *,
        is_upload: bool,
    ) -> bool:
        """Send a handler's response, and call `record` once. Returns true if the connection can be reused."""
        if isinstance(response, Upgrade):
            record()
            writer.write(http1.response_head(101, {"Connection": "Upgrade", "Upgrade": "tcp"}))
            await join(reader, writer, response.sock)
            return False
        if isinstance(response, Stream):
            record()
            await self._stream(head, reader, writer, response)
            return False
        writer.write(self._serialize(response, None if is_upload else head))
        record()  # after the response is sent
        await writer.drain()
        if is_upload:  # a refusal has left some of it unread
            await _finish(reader, writer)
        return head.keep_alive and not is_upload

    async def _refuse(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, response: Response) -> None:
        """Answer a request that may not have been read to its end."""
        writer.write(self._serialize(response))
        await writer.drain()
        await _finish(reader, writer)

    async def _stream(
        self, head: RequestHead, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, stream: Stream
    ) -> None:
        """Stream a response until it ends or the client disconnects. The connection is closed afterwards."""
        chunked = head.minor > 0
        headers = {**self._engine.headers, "Connection": "close", "Content-Type": stream.content_type}
        if chunked:
            headers["Transfer-Encoding"] = "chunked"
        writer.write(http1.response_head(200, headers))

        async def send() -> None:
            async for part in stream.parts:
                if part:
                    writer.write(b"%x\r\n%s\r\n" % (len(part), part) if chunked else part)
                    await writer.drain()
            if chunked:
                writer.write(b"0\r\n\r\n")
                await writer.drain()

        async with contextlib.aclosing(stream.parts):
            results = await race(send(), hang_up(reader, writer))
        for result in results:
            if isinstance(result, Exception) and not isinstance(result, ConnectionError):
                raise result

    def _serialize(self, response: Response, head: RequestHead | None = None) -> bytes:
        """Serialize the response to the request `head`. Without a head, the response closes the connection."""
        headers = {**self._engine.headers, **response.headers}
        body = b"" if head is not None and head.method == "HEAD" else response.body
        if response.body:
            headers["Content-Type"] = response.content_type
        if response.status != 204:
            headers["Content-Length"] = str(len(body))
        if head is None or not head.keep_alive or self._stopping:
            headers["Connection"] = "close"
        elif head.minor == 0:
            headers["Connection"] = "keep-alive"  # without this, HTTP/1.0 clients wait for the connection to close
        return http1.response_head(response.status, headers) + body


async def _finish(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.suppress(OSError):
        writer.write_eof()
    await linger(reader, LINGER)  # the client can read the response only if we drain its upload
