"""The front door: a unix socket that speaks the Engine API, in place of the engine's own.

A connection stays open while the agent handles its requests. A request for the engine hands the connection over to
proxy.py, which closes it afterwards. The client then reconnects, so the front door sees every request first.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
from collections.abc import Callable
from functools import cache, partial
from typing import Any
from urllib.parse import unquote, urlsplit

from msgspec.structs import replace

from swarm_agent import audit
from swarm_agent.background import end, race, spawn
from swarm_agent.engine import EngineGone, connect
from swarm_agent.model.checks import is_of_silent_engine
from swarm_agent.model.errors import ClusterError
from swarm_agent.node.cluster_node import ClusterNode

from . import calls, http1
from .context import LocalContext, LocalHandler, Upload
from .engine_queries import EngineClient
from .http1 import RequestHead
from .message import Request, Response, Stream, Upgrade, error_response, failure, parse_query
from .proxy import hang_up, join, linger, splice
from .remote import RemoteContainers, RemoteTarget
from .versions import ApiVersion, check_version, split_version

log = logging.getLogger(__name__)

ACCEPT_RETRY = 1.0  # seconds, after an error such as too many open files
USER = "x-swarm-user"
"""Header that names the end user for the audit log. Set by programs that act for a user, such as the web page."""


class FrontDoor:
    """Serves the API of `node` and its engine on a socket from listener.py. Requests wait until `start`."""

    def __init__(self, node: ClusterNode, engine: EngineClient, listener: socket.socket) -> None:
        self._node = node
        self._engine = engine
        engine.is_silent = lambda: any(map(is_of_silent_engine, node.faults))
        self._remote = RemoteContainers(node, engine)
        self._socket = listener
        self._accepting: asyncio.Task[None] | None = None
        self._connections: set[asyncio.Task[None]] = set()
        self._idle: set[asyncio.Task[Any] | None] = set()  # connections between two requests
        self._stopping = False

    async def start(self) -> None:
        """Start serving requests."""
        self._accepting = asyncio.create_task(self._accept(), name="front-door-accept")
        with contextlib.suppress(EngineGone):
            await self._engine.ping()  # learn the engine's version before the first request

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
        loop, waiting = asyncio.get_running_loop(), asyncio.Event()
        while True:
            try:
                spawn(self._connections, self._connection(self._socket.accept()[0]), "front-door")
            except BlockingIOError:
                waiting.clear()
                loop.add_reader(self._socket, waiting.set)
                try:
                    await waiting.wait()
                finally:
                    loop.remove_reader(self._socket)
            except OSError as error:
                log.error("cannot accept an API connection: %s", error)
                await asyncio.sleep(ACCEPT_RETRY)

    async def _connection(self, sock: socket.socket) -> None:
        reader, writer = await asyncio.open_unix_connection(sock=sock, limit=http1.MAX_HEAD)
        peer = cache(partial(audit.peer_of, writer.get_extra_info("socket")))
        try:
            while await self._request(reader, writer, peer) and not self._stopping:
                self._idle.add(asyncio.current_task())
        except (ConnectionError, asyncio.IncompleteReadError):
            pass  # the client is gone
        except Exception:
            log.exception("an API connection failed")
        finally:
            self._idle.discard(asyncio.current_task())
            writer.close()

    async def _request(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, peer: Callable[[], str]
    ) -> bool:
        """Handle one request. Returns true if the connection can be reused. `peer()` describes the client."""
        try:
            head = await http1.read_head(reader)
            if head is None:
                return False
            self._idle.discard(asyncio.current_task())
            caller = "" if head.method in audit.READING else peer()
            if caller and head.get(USER):
                caller += f" for {head.get(USER)[:64]!r}"
            url = urlsplit(head.target)
            asked, path = split_version(unquote(url.path))
            found = calls.handler_for(self._node, head.method, path, url.query)
            if found is None:
                target = await self._remote.route(head.method, path)
                if target is None or isinstance(target, RemoteTarget):
                    to = "engine" if target is None else f"engine of node {target.node_id}"
                    audit.record(head.method, path, caller, to=to)
                    await self._proxy(head, reader, writer, target)
                    return False
                found = target, ""
            upload = http1.body_pieces(head, reader, writer) if found[0] in calls.UPLOADS else None
            body = b"" if upload else await http1.read_body(head, reader, writer)
        except ClusterError as error:
            writer.write(self._serialize(error_response(error.status, str(error))))
            await writer.drain()
            with contextlib.suppress(OSError):
                writer.write_eof()
            await linger(reader)  # the client can read the response only if we drain its upload
            return False
        request = Request(
            method=head.method,
            path=path,
            query=parse_query(url.query),
            headers={name: head.get(name) for name in ("content-type", "x-registry-auth") if head.get(name)},
            body=body,
            caller=caller,
        )
        response = await self._handle(request, asked, *found, upload)
        if isinstance(response, Upgrade):
            audit.record(head.method, path, caller, status=101, body=body)
            writer.write(http1.response_head(101, {"Connection": "Upgrade", "Upgrade": "tcp"}))
            await join(reader, writer, response.sock)
            return False
        if isinstance(response, Stream):
            audit.record(head.method, path, caller, status=200, body=body)
            await self._stream(head, reader, writer, response)
            return False
        writer.write(self._serialize(response, None if upload else head))
        audit.record(head.method, path, caller, status=response.status, body=body)  # after the response is sent
        await writer.drain()
        if upload:  # a refusal has left some of it unread
            with contextlib.suppress(OSError):
                writer.write_eof()
            await linger(reader)
        return head.keep_alive and not upload

    async def _handle(
        self, request: Request, asked: ApiVersion | None, handler: LocalHandler, term: str, upload: Upload | None
    ) -> Response | Stream | Upgrade:
        """Handle a request at API version `asked` (None: the newest). Failures become error responses."""
        try:
            version = check_version(asked, self._engine.version)
            request = replace(request, version=version, has_all_fields=asked is None)
            context = LocalContext(request, term, self._node, self._engine, upload)
            if handler is calls.ask_cluster:
                return await handler(context)
            with self._engine.serving(request.method):
                return await handler(context)
        except Exception as error:
            return failure(request, error)

    async def _proxy(
        self, head: RequestHead, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, target: RemoteTarget | None
    ) -> None:
        """Hand the connection over to the target's engine, or to the local engine for None. Raises ClusterError."""
        with self._engine.serving(head.method):  # the target node may be this host
            if target is None:
                await splice(head, reader, writer, await connect(self._engine.socket), self._engine.socket)
            else:
                head = replace(head, target=target.rewrite(head.target))
                engine = await self._node.connect_engine(target.node_id, agent=target.agent)
                await splice(head, reader, writer, engine, f"node {target.node_id}")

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
