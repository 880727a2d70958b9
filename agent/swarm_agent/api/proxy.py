"""Proxies a client's connection to the engine, byte for byte, until both sides have closed.

Pitfalls:
* When the engine hijacks a connection (attach, exec, BuildKit), it treats a body that arrives after the head as the
  container's input. So a short body is sent in the same write as its head.
* `docker run -i < file` closes its input and waits for output. So EOF in one direction is forwarded as a half-close.
  Both directions close only when the client has fully disconnected (POLLHUP).
* The engine may respond and close before it has read the upload. asyncio's transports would then close both directions,
  so the engine's side is a plain socket. We drain the client's remaining data, or our close would become a reset.
* A relay such as `docker system dial-stdio` exits when it cannot write, and drops the output that it has not passed on.
  So a hijacked connection stays open until its client closes it.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import AsyncGenerator

from swarm_agent.system.background import end
from swarm_agent.system.engine import gone, hung_up

from .http1 import CHUNKED, ProtocolError, RequestHead, body_length

BUFFER = 128 * 1024
SHORT = 4096  # body bytes sent with the head; the size of the engine's first read
POLL = 1.0  # seconds between checks of a half-closed client
LINGER = 2.0  # seconds a client gets to notice the end of the response before its connection is closed


async def splice(
    head: RequestHead,
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
    engine: socket.socket,
    name: str,
    answer: AsyncGenerator[bytes, None] | None = None,
) -> None:
    """Proxy a request over the `engine` connection, then close that connection.

    Raises EngineGone only before anything was sent to the client. `name` identifies the engine in the error.
    `answer` reads the engine's side, if that needs more than `receive_all`.
    """
    loop = asyncio.get_running_loop()
    with engine:
        opening = head.forward() + await _body_along(head, reader)
        try:
            await loop.sock_sendall(engine, opening)
        except OSError as error:
            raise gone(name, error) from error
        await _exchange(reader, writer, engine, answer or receive_all(engine))
    await linger(reader, None if head.is_upgrade else LINGER)


async def join(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, server: socket.socket) -> None:
    """Connect a client to a hijacked connection, and close `server` when it has ended its answer."""
    with server:
        await _exchange(reader, writer, server, receive_all(server))
    await linger(reader, None)


async def _exchange(
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
    server: socket.socket,
    answer: AsyncGenerator[bytes, None],
) -> None:
    """Copy bytes between a client and a server until the server has ended its answer."""
    upload = asyncio.create_task(_upload(reader, writer, server), name="splice-upload")
    try:
        async with contextlib.aclosing(answer):
            await _download(answer, writer)
    finally:
        await end(upload)


async def _body_along(head: RequestHead, reader: asyncio.StreamReader) -> bytes:
    """Read the part of the body that is sent in the same write as the head.

    This is a whole short body, or the start of a chunked one. A client that waits for `100 Continue` has sent nothing.
    """
    try:
        length = body_length(head)
        if head.expects_continue or length > SHORT:
            return b""
        if length != CHUNKED:
            return await reader.readexactly(length)
        async with asyncio.timeout(0):
            return await reader.read(SHORT)
    except asyncio.IncompleteReadError as cut:
        return cut.partial
    except (TimeoutError, ProtocolError):  # the engine reports a malformed length
        return b""


async def _upload(reader: asyncio.StreamReader, client: asyncio.StreamWriter, engine: socket.socket) -> None:
    loop = asyncio.get_running_loop()
    with contextlib.suppress(ConnectionError):  # a reset ends the client's data
        while data := await reader.read(BUFFER):
            try:
                await loop.sock_sendall(engine, data)
            except OSError:
                return  # the engine stopped reading; its response may still arrive
    with contextlib.suppress(OSError):
        engine.shutdown(socket.SHUT_RDWR if hung_up(client.get_extra_info("socket")) else socket.SHUT_WR)


async def receive_all(engine: socket.socket) -> AsyncGenerator[bytes, None]:
    """Yield what the socket receives, until its end."""
    loop = asyncio.get_running_loop()
    # A reset means that the engine closed with upload data unread. We already have its whole response.
    with contextlib.suppress(ConnectionError):
        while data := await loop.sock_recv(engine, BUFFER):
            yield data


async def _download(answer: AsyncGenerator[bytes, None], writer: asyncio.StreamWriter) -> None:
    with contextlib.suppress(ConnectionError):  # the client is gone
        async for data in answer:
            writer.write(data)
            await writer.drain()
    with contextlib.suppress(OSError):
        writer.write_eof()


async def hang_up(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Wait until the client has fully disconnected. Discards any data that it sends meanwhile."""
    with contextlib.suppress(ConnectionError):
        while await reader.read(BUFFER):
            pass
    while not hung_up(writer.get_extra_info("socket")):  # noqa: ASYNC110 - no event signals a full close
        await asyncio.sleep(POLL)


async def linger(reader: asyncio.StreamReader, seconds: float | None) -> None:
    """Discard the client's remaining data until it closes or the seconds have passed."""
    with contextlib.suppress(ConnectionError, TimeoutError):
        async with asyncio.timeout(seconds):
            while await reader.read(BUFFER):
                pass
