"""The front door: a unix socket that speaks the Engine API, in place of the engine's own.

A connection stays open while the agent handles its requests. A request for the engine hands the connection over to
proxy.py, which closes it afterwards. The client then reconnects, so the front door sees every request first.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import AsyncGenerator, Callable
from functools import cache, partial
from urllib.parse import unquote, urlsplit

from msgspec.structs import replace

from swarm_agent import audit
from swarm_agent.model.errors import ClusterError
from swarm_agent.model.host.checks import is_of_silent_engine
from swarm_agent.node.cluster_node import ClusterNode
from swarm_agent.system.engine import EngineGone, connect

from . import calls, http1
from .context import LocalContext, LocalHandler, Upload
from .engine_queries import EngineClient
from .http1 import RequestHead
from .message import Request, Response, Stream, Upgrade, error_response, failure, parse_query
from .own_disks import make_room_for_request
from .process_output import ProcessOutput, find_attached
from .proxy import splice
from .remote import RemoteContainers, RemoteTarget
from .serving import SocketServer, status_of
from .versions import ApiVersion, split_version

USER = "x-swarm-user"
"""Header that names the end user for the audit log. Set by programs that act for a user, such as the web page."""


class FrontDoor(SocketServer):
    """Serves the API of `node` and its engine on a socket from listener.py. Requests wait until `start`."""

    def __init__(self, node: ClusterNode, engine: EngineClient, listener: socket.socket) -> None:
        super().__init__(engine, listener)
        self._node = node
        engine.is_silent = lambda: any(map(is_of_silent_engine, node.faults))
        self._remote = RemoteContainers(node, engine)

    async def start(self) -> None:
        """Start serving requests."""
        await super().start()
        with contextlib.suppress(EngineGone):
            await self._engine.ping()  # learn the engine's version before the first request

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        peer = cache(partial(audit.peer_of, writer.get_extra_info("socket")))
        while await self._request(reader, writer, peer) and not self._stopping:
            self._idle.add(asyncio.current_task())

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
            await make_room_for_request(head.method, path)
            found = calls.handler_for(self._node, head.method, path, url.query)
            if found is None:
                target = await self._remote.route(head.method, path)
                if target is None or isinstance(target, RemoteTarget):
                    to = "engine" if target is None else f"engine of node {target.node_id}"
                    audit.record(head.method, path, caller, to=to)
                    async with self._protect_build(head.method, path):
                        await self._proxy(head, reader, writer, target, bool(find_attached(head.method, path)))
                    return False
                found = target, ""
            upload = http1.body_pieces(head, reader, writer) if found[0] in calls.UPLOADS else None
            body = b"" if upload else await http1.read_body(head, reader, writer)
        except ClusterError as error:
            await self._refuse(reader, writer, error_response(error.status, str(error)))
            return False
        query = parse_query(url.query)
        headers = {name: head.get(name) for name in ("content-type", "user-agent", "x-registry-auth") if head.get(name)}
        request = Request(method=head.method, path=path, query=query, headers=headers, body=body, caller=caller)
        response = await self._handle(request, asked, *found, upload)
        record = partial(audit.record, head.method, path, caller, status=status_of(response), body=body)
        return await self._answer(head, reader, writer, response, record, is_upload=upload is not None)

    async def _handle(
        self, request: Request, asked: ApiVersion | None, handler: LocalHandler, term: str, upload: Upload | None
    ) -> Response | Stream | Upgrade:
        """Handle a request at API version `asked` (None: the newest). Failures become error responses."""
        try:
            version = self._engine.accept_version(asked)
            request = replace(request, version=version, has_all_fields=asked is None)
            context = LocalContext(request, term, self._node, self._engine, upload)
            if handler is calls.ask_cluster:
                return await handler(context)
            with self._engine.serving(request.method):
                return await handler(context)
        except Exception as error:
            return failure(request, error)

    def _protect_build(self, method: str, path: str) -> contextlib.AbstractAsyncContextManager[None]:
        """Return a context that pauses the removal of images if the request is a build."""
        if (method, path) == ("POST", "/build") and self._node.image_upkeep is not None:
            return self._node.image_upkeep.cleaner.pause_for_build()
        return contextlib.nullcontext()

    async def _proxy(
        self,
        head: RequestHead,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        target: RemoteTarget | None,
        is_attaching: bool,
    ) -> None:
        """Hand the connection over to the target's engine, or to the local engine for None. Raises ClusterError.

        The output of a process goes through the agent of its host: see process_output.py."""
        with self._engine.serving(head.method):  # the target node may be this host
            if target is None:
                head = replace(head, target=await self._engine.fit_version(head.target))
                engine, name = await connect(self._engine.socket), self._engine.socket
                is_local = True
            else:
                head = replace(head, target=target.rewrite(head.target))
                is_local = target.node_id == self._node.node_id
                to_agent = target.agent or (is_attaching and not is_local)
                engine, name = await self._node.connect_engine(target.node_id, agent=to_agent), f"node {target.node_id}"
            answer = self._read_output(head, engine) if is_attaching and is_local else None
            await splice(head, reader, writer, engine, name, answer)

    def _read_output(self, head: RequestHead, engine: socket.socket) -> AsyncGenerator[bytes, None]:
        url = urlsplit(head.target)
        _version, path = split_version(unquote(url.path))
        output = ProcessOutput(self._engine, find_attached(head.method, path), engine)
        return output.read(with_end_mark="end_mark" in parse_query(url.query))
