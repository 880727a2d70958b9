"""Byte streams from any manager to the engine, or the agent, of any node.

Managers do not connect to a node. The node only has its session with the leader, so a stream is opened in reverse: the
leader sends `OpenStream(id)` in the session, the node opens the WebSocket GET /v1/stream/ID to the leader and connects
it to its engine's socket. Another manager opens GET /v1/engine/NODE to the leader, which joins the two streams. The
caller gets a connected socket and speaks the Engine API on it, upgrades included. With `agent`, the node connects its
agent's socket in place of the engine's.

Only managers may use /v1/engine; they can run anything on any node anyway. /v1/stream/ID accepts only the node that was
asked, and only once.
"""

from __future__ import annotations

import asyncio
import secrets
import socket

from aiohttp import web

from swarm_agent.model.errors import Forbidden, NotFound
from swarm_agent.model.session import OpenStream
from swarm_agent.rpc.engine_streams import MAX_CHUNK, OPEN_TIMEOUT, pump, socket_pair, unavailable

from .peers import ServedManager, manager_of_leader, member_of, websocket

SESSION_RETRY = 0.1  # seconds between checks for the node's session, which may be reconnecting to a new leader


class StreamBroker:
    """The leader's side: requests streams from nodes, and accepts the connections that they open."""

    def __init__(self, manager: ServedManager) -> None:
        self._manager = manager
        self._waiting: dict[str, tuple[str, asyncio.Future[socket.socket]]] = {}

    async def open(self, node_id: str, *, agent: bool = False) -> socket.socket:
        """A connection to the node's engine. Raises Unavailable when the node does not answer."""
        message = OpenStream(id=secrets.token_hex(16), agent=agent)
        future: asyncio.Future[socket.socket] = asyncio.get_running_loop().create_future()
        self._waiting[message.id] = node_id, future
        try:
            async with asyncio.timeout(OPEN_TIMEOUT):
                while (leader := self._manager.dispatcher) is None or not leader.send(node_id, message):  # noqa: ASYNC110
                    await asyncio.sleep(SESSION_RETRY)
                return await asyncio.shield(future)
        except BaseException as error:
            if future.done():
                future.result().close()  # the stream arrived too late
            if isinstance(error, TimeoutError):
                raise unavailable(node_id) from None
            raise
        finally:
            del self._waiting[message.id]

    async def accept(self, request: web.Request) -> web.WebSocketResponse:
        """GET /v1/stream/{id}: a node opens the stream that it was asked for."""
        identity = member_of(request)
        node_id, future = self._waiting.get(request.match_info["id"], ("", None))
        if future is None or future.done():
            raise NotFound("no request waits for this stream")
        if node_id != identity.node_id:
            raise Forbidden(f"node {identity.node_id} was not asked for this stream")
        near, far = socket_pair()
        future.set_result(near)
        return await _serve(request, far)

    async def relay(self, request: web.Request) -> web.WebSocketResponse:
        """GET /v1/engine/{node}: another manager requests a connection to the node's engine."""
        manager_of_leader(request)
        return await _serve(request, await self.open(request.match_info["node"], agent="agent" in request.query))


async def _serve(request: web.Request, sock: socket.socket) -> web.WebSocketResponse:
    with sock:
        response = await websocket(request, MAX_CHUNK)
        await pump(response, sock)
    return response
