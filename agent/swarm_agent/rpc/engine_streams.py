"""The node's side of byte streams between managers and engines; `server/engine_streams.py` explains them.

Pitfalls:
* A WebSocket has no half-close, so an empty message marks the end of one direction. Closing it ends both.
* aiohttp's `close` gives the other end ten seconds, and then drops the connection with all that a slow reader has not
  taken. So a finished stream sends the close frame itself, and waits for the answer without a limit.
* An engine may answer and close before it has read the whole request. The rest of the request is dropped while the
  answer is still delivered.
* A stream may be silent for days (`logs --follow`). TCP keepalive detects a dead host. WebSocket pings would not work:
  they queue behind data that the other end reads slowly.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
import ssl
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, TypeVar

import aiohttp
from aiohttp import WSCloseCode, WSMsgType

from swarm_agent.model.errors import ClusterError, Unavailable, reason_of
from swarm_agent.model.session import OpenStream
from swarm_agent.system.background import end, race, spawn
from swarm_agent.system.engine import EngineGone, EngineHttp, connect, hung_up

from .keepalive import until_dead
from .management_client import WEBSOCKET_ERRORS, open_websocket

if TYPE_CHECKING:
    from aiohttp.web import WebSocketResponse

    WebSocket = WebSocketResponse | aiohttp.ClientWebSocketResponse

T = TypeVar("T")

log = logging.getLogger(__name__)

CHUNK = 64 * 1024
MAX_CHUNK = 1024 * 1024  # bytes that the other end may send in one message
OPEN_TIMEOUT = 5.0  # seconds for the node to open its end of a stream
CONNECT_TIMEOUT = 3.0
ASK_TIMEOUT = 5.0  # seconds for one of many engines to answer
DEAD_AFTER = 10  # seconds without an answer from the other host's kernel


def unavailable(node_id: str) -> Unavailable:
    """Swarm's error for a node whose logs are unavailable."""
    return Unavailable(f"node {node_id} is not available")


@dataclass(eq=False)
class EngineStreams:
    """Opens streams to other nodes' engines (on managers), and serves streams to the local engine (on all nodes)."""

    engine_socket: Path
    agent_socket: Path
    context: Callable[[], ssl.SSLContext]
    _running: set[asyncio.Task[None]] = field(default_factory=set)

    async def stop(self) -> None:
        await end(*self._running)

    def serve(self, message: OpenStream, leader: str) -> None:
        """Serve a request from the leader (host:port) for a stream to this node's engine."""
        spawn(self._running, self._serve(message, leader), "stream")

    async def own(self, *, agent: bool = False) -> socket.socket:
        """A connection to this node's engine. Raises EngineGone."""
        return await connect(str(self.agent_socket if agent else self.engine_socket))

    async def through(self, leader: str, node_id: str, *, agent: bool = False) -> socket.socket:
        """A connection to a node's engine through the leader (host:port). Raises Unavailable."""
        if not leader:
            raise unavailable(node_id)
        try:
            remote = await self._dial(leader, f"/v1/engine/{node_id}{'?agent' if agent else ''}")
        except WEBSOCKET_ERRORS as error:
            log.info("cannot open a stream through the leader at %s: %s", leader, reason_of(error))
            raise unavailable(node_id) from None
        near, far = socket_pair()
        spawn(self._running, pump(remote, far), "stream")
        return near

    async def _serve(self, message: OpenStream, leader: str) -> None:
        try:
            with await self.own(agent=message.agent) as sock:
                await pump(await self._dial(leader, f"/v1/stream/{message.id}"), sock)
        except (EngineGone, *WEBSOCKET_ERRORS) as error:
            log.info("cannot serve a stream for the leader at %s: %s", leader, reason_of(error))

    async def _dial(self, leader: str, path: str) -> aiohttp.ClientWebSocketResponse:
        seconds = CONNECT_TIMEOUT + OPEN_TIMEOUT
        return await open_websocket(leader, path, self.context(), seconds, max_msg_size=MAX_CHUNK)


async def ask_engines(
    node_ids: Iterable[str],
    connect: Callable[[str], Awaitable[socket.socket]],
    ask: Callable[[EngineHttp], Awaitable[T]],
    timeout: float | None = None,
) -> dict[str, T | str]:
    """Query each node's engine; returns its answer or an error text. `connect(node_id)` opens the connections."""
    seconds = timeout or ASK_TIMEOUT

    async def one(node_id: str) -> T | str:
        async with EngineHttp(f"node {node_id}", partial(connect, node_id)) as engine:
            try:
                async with asyncio.timeout(seconds):
                    return await ask(engine)
            except ClusterError as error:
                return str(error)
            except TimeoutError:
                return f"its engine did not answer within {seconds:g} s"

    ids = list(node_ids)
    return dict(zip(ids, await asyncio.gather(*map(one, ids)), strict=True))


def socket_pair() -> tuple[socket.socket, socket.socket]:
    """Two connected sockets for the event loop."""
    near, far = socket.socketpair()
    near.setblocking(False)
    return near, far


async def pump(remote: WebSocket, sock: socket.socket) -> None:
    """Copy bytes both ways until both directions have ended or either side is gone. Then close both."""
    sock.setblocking(False)
    line = remote.get_extra_info("socket")  # a closed TLS transport raises AttributeError, so ask only now
    write_closed = asyncio.Event()  # the remote's direction has ended, or the socket accepts no more
    try:
        directions = (_out(remote, sock, write_closed), _in(remote, sock, write_closed))
        results = await race(*directions, until_dead(line, DEAD_AFTER))
    finally:
        sock.close()
        with contextlib.suppress(ConnectionError, aiohttp.ClientError):
            await remote.close()
    for result in results:
        if isinstance(result, Exception) and not isinstance(result, ConnectionError | aiohttp.ClientError):
            raise result


async def _out(remote: WebSocket, sock: socket.socket, write_closed: asyncio.Event) -> None:
    """Copy from the socket to the remote, and ask it to close when both directions have ended.

    It never returns, because `_in` may still have data to deliver, also from a remote that is gone."""
    with contextlib.suppress(ConnectionError):  # the peer closed with unread data; everything it sent has arrived
        while data := await asyncio.get_running_loop().sock_recv(sock, CHUNK):
            await remote.send_bytes(data)
    with contextlib.suppress(ConnectionError):
        await remote.send_bytes(b"")
        if not hung_up(sock):
            await write_closed.wait()
        await remote.send_frame(WSCloseCode.OK.to_bytes(2), WSMsgType.CLOSE)
    await asyncio.Event().wait()


async def _in(remote: WebSocket, sock: socket.socket, write_closed: asyncio.Event) -> None:
    """Copy from the remote to the socket. Returns when the remote is gone."""
    loop = asyncio.get_running_loop()
    while (message := await remote.receive()).type is WSMsgType.BINARY:
        if write_closed.is_set():
            continue
        try:
            if message.data:
                await loop.sock_sendall(sock, message.data)
                continue
            sock.shutdown(socket.SHUT_WR)
        except OSError:
            pass  # the socket accepts no more data; its answer may still be on the way to the remote
        write_closed.set()
