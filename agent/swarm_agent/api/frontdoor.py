"""The front door: a unix socket that speaks the Engine API, in place of the engine's own.

A connection stays open while the agent handles its requests. A request for the engine hands the connection over to
proxy.py, which closes it afterwards. The client then reconnects, so the front door sees every request first.
"""

from __future__ import annotations

import asyncio
import contextlib
import grp
import logging
import os
import socket
from collections.abc import Callable
from functools import cache, partial
from pathlib import Path
from urllib.parse import unquote, urlsplit

from msgspec.structs import replace

from swarm_agent import audit
from swarm_agent.background import end, race, spawn
from swarm_agent.engine import EngineGone, connect
from swarm_agent.model.errors import ClusterError
from swarm_agent.node.cluster_node import ClusterNode

from . import http1, local
from .context import LocalContext, LocalHandler
from .engine_queries import EngineClient
from .http1 import RequestHead
from .message import Request, Response, Stream, error_response, failure, parse_query
from .proxy import hang_up, linger, splice
from .remote import RemoteContainers, RemoteTarget
from .versions import ApiVersion, check_version, split_version

log = logging.getLogger(__name__)

BACKLOG = 1024
USER = "x-swarm-user"
"""Header that names the end user for the audit log. Set by programs that act for a user, such as the web page."""


class FrontDoor:
    """Serves the API of `node` and its engine on a socket from `listen`. Requests wait until `start`."""

    def __init__(self, node: ClusterNode, engine: EngineClient, listener: socket.socket) -> None:
        self._node = node
        self._engine = engine
        self._remote = RemoteContainers(node, engine)
        self._socket = listener
        self._path = Path(listener.getsockname())
        self._server: asyncio.AbstractServer | None = None
        self._connections: set[asyncio.Task[None]] = set()

    async def start(self) -> None:
        """Start serving requests."""
        self._server = await asyncio.start_unix_server(
            self._accepted, sock=self._socket, limit=http1.MAX_HEAD, backlog=BACKLOG
        )
        with contextlib.suppress(EngineGone):
            await self._engine.call("GET", "/_ping")  # learn the engine's version before the first request
        log.info("API available at %s", self._path)

    async def stop(self) -> None:
        if self._server is not None:
            self._server.close()
        else:
            self._socket.close()
        await end(*self._connections)
        with contextlib.suppress(OSError):
            self._path.unlink()

    def _accepted(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        spawn(self._connections, self._connection(reader, writer), "front-door")

    async def _connection(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        peer = cache(partial(audit.peer_of, writer.get_extra_info("socket")))
        try:
            while await self._request(reader, writer, peer):
                pass
        except (ConnectionError, asyncio.IncompleteReadError):
            pass  # the client is gone
        except Exception:
            log.exception("an API connection failed")
        finally:
            writer.close()

    async def _request(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, peer: Callable[[], str]
    ) -> bool:
        """Handle one request. Returns true if the connection can be reused. `peer()` describes the client."""
        try:
            head = await http1.read_head(reader)
            if head is None:
                return False
            caller = "" if head.method in audit.READING else peer()
            if caller and head.get(USER):
                caller += f" for {head.get(USER)[:64]!r}"
            url = urlsplit(head.target)
            asked, path = split_version(unquote(url.path))
            found = local.route(self._node, head.method, path, url.query)
            if found is None:
                target = await self._remote.route(head.method, path)
                if target is None or isinstance(target, RemoteTarget):
                    to = "engine" if target is None else f"engine of node {target.node_id}"
                    audit.record(head.method, path, caller, to=to)
                    await self._proxy(head, reader, writer, target)
                    return False
                found = target, ""
            body = await http1.read_body(head, reader, writer)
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
        response = await self._handle(request, asked, *found)
        if isinstance(response, Stream):
            audit.record(head.method, path, caller, status=200, body=body)
            await self._stream(head, reader, writer, response)
            return False
        writer.write(self._serialize(response, head))
        audit.record(head.method, path, caller, status=response.status, body=body)  # after the response is sent
        await writer.drain()
        return head.keep_alive

    async def _handle(
        self, request: Request, asked: ApiVersion | None, handler: LocalHandler, term: str
    ) -> Response | Stream:
        """Handle a request at API version `asked` (None: the newest). Failures become error responses."""
        try:
            request = replace(request, version=check_version(asked, self._engine.version))
            context = LocalContext(request, term, self._node, self._engine)
            if handler is local.ask_cluster:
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
                engine = await self._node.connect_engine(target.node_id)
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
        if head is None or not head.keep_alive:
            headers["Connection"] = "close"
        elif head.minor == 0:
            headers["Connection"] = "keep-alive"  # without this, HTTP/1.0 clients wait for the connection to close
        return http1.response_head(response.status, headers) + body


def listen(path: Path, group: str) -> socket.socket:
    """Listen on a unix socket at `path` for root and `group`. Replaces a stale socket left by a dead process. Raises
    OSError if another process serves the socket or the folder is not writable."""
    path.parent.mkdir(parents=True, exist_ok=True)
    if path.is_socket():
        with socket.socket(socket.AF_UNIX) as probe:
            try:
                probe.connect(str(path))
            except OSError:
                path.unlink()
            else:
                raise OSError(f"another process serves {path}; is the agent running already?")
    sock = socket.socket(socket.AF_UNIX)
    before = os.umask(0o117)
    try:
        sock.bind(str(path))
    except OSError:
        sock.close()
        raise
    finally:
        os.umask(before)
    with contextlib.suppress(KeyError, PermissionError):  # no such group here: root only
        os.chown(path, -1, grp.getgrnam(group).gr_gid)
    sock.listen(BACKLOG)
    return sock
