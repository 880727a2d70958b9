"""The listener for access keys. A connection begins with the key's id and a newline, which the login program sends.

Each request first confirms with the leader that this manager's copy of the keys is current. So a manager that is cut
off serves no key, and its clients take the next one. Open connections are checked in the same way every WATCH seconds.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
from collections import defaultdict
from dataclasses import dataclass
from functools import partial
from typing import Any
from urllib.parse import unquote

from msgspec.structs import replace

from swarm_agent import audit
from swarm_agent.api import http1
from swarm_agent.api.engine_queries import EngineClient
from swarm_agent.api.http1 import ProtocolError, RequestHead
from swarm_agent.api.message import Request, Response, Stream, Upgrade, failure, parse_query
from swarm_agent.api.serving import SocketServer, status_of
from swarm_agent.api.versions import ApiVersion, split_version
from swarm_agent.model import limits, times
from swarm_agent.model.errors import ClusterError, Unavailable
from swarm_agent.model.stack.access import AccessKey
from swarm_agent.node.cluster_node import ClusterNode
from swarm_agent.store.view import View
from swarm_agent.system.background import end
from swarm_agent.system.engine import hung_up

from .admission import KeyRefused, admit, confirm
from .execs import KeyExecs

log = logging.getLogger(__name__)

WATCH = 0.5  # seconds between two checks of the keys that have connections
PATIENCE = 300.0  # seconds for a client to send its next request, or the body of one
AT_ONCE = 16  # requests of one key that are read and handled at a time, which bounds the memory for their bodies
UPLOADS_AT_ONCE = 2  # besides those; a list of files is far larger than other bodies
REFUSALS = (401, 403, 429)


@dataclass(eq=False)
class _KeyVisit:
    """One connection. `key` is set by its first accepted request."""

    key_id: str
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter
    task: asyncio.Task[Any] | None
    name: str = ""
    key: AccessKey | None = None
    is_lasting: bool = False  # it carries a stream or an upload

    @property
    def caller(self) -> str:
        return f"access key {self.name}" if self.name else f"access key with the id {self.key_id[:64]!r}"

    @property
    def is_deserted(self) -> bool:
        """After the end of its input, nothing else notices that the client of a silent stream has gone."""
        return self.is_lasting and self.reader.at_eof() and hung_up(self.writer.get_extra_info("socket"))

    def cut(self, reason: ClusterError | str) -> None:
        log.info("ending a connection of %s: %s", self.caller, reason)
        self.writer.transport.abort()  # `close` would wait for a client that does not read
        if self.task is not None:
            self.task.cancel()


class KeyDoor(SocketServer):
    """Serves the calls that access/calls.py gives to a role."""

    def __init__(self, node: ClusterNode, engine: EngineClient, listener: socket.socket) -> None:
        super().__init__(engine, listener)
        self._node = node
        self._visits: set[_KeyVisit] = set()
        self._turns: dict[str, asyncio.Semaphore] = defaultdict(partial(asyncio.Semaphore, AT_ONCE))  # by key id
        self._upload_turns: dict[str, asyncio.Semaphore] = defaultdict(partial(asyncio.Semaphore, UPLOADS_AT_ONCE))
        self._execs = KeyExecs()
        self._watching: asyncio.Task[None] | None = None

    async def stop(self, grace: float = 0.0) -> None:
        await super().stop(grace)
        await end(self._watching)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(TimeoutError, asyncio.LimitOverrunError):
            async with asyncio.timeout(PATIENCE):
                key_id = (await reader.readuntil(b"\n"))[:-1].decode("latin-1")
            visit = _KeyVisit(key_id, reader, writer, asyncio.current_task())
            self._visits.add(visit)
            if self._watching is None or self._watching.done():
                self._watching = asyncio.create_task(self._watch(), name="key-door-watch")
            try:
                while await self._request(visit) and not self._stopping:
                    self._idle.add(visit.task)
            except ClusterError as error:  # a stream broke, which its client sees from the missing end
                log.info("a stream of %s failed: %s", visit.caller, error)
            finally:
                self._visits.discard(visit)

    async def _watch(self) -> None:
        while self._visits:
            await asyncio.sleep(WATCH)
            try:
                view = await self._current()
            except ClusterError as error:  # the other connections get this error with their next request
                for visit in [it for it in self._visits if it.is_lasting]:
                    visit.cut(error)
                continue
            for visit in list(self._visits):
                try:
                    if visit.key is not None:
                        confirm(view, visit.key, times.now())
                except KeyRefused as error:
                    visit.cut(error)
                else:
                    if visit.is_deserted:
                        visit.cut("its client has gone")

    async def _current(self) -> View:
        """Raises Unavailable."""
        try:
            return await self._node.manager().store.read()
        except ClusterError as error:
            raise Unavailable(error.message) from None

    async def _request(self, visit: _KeyVisit) -> bool:
        """Handle one request. Returns true if the connection can be reused."""
        request = Request(method="", path="")
        try:
            self._check_room(visit)
            async with asyncio.timeout(PATIENCE):
                head = await http1.read_head(visit.reader)
            if head is None:
                return False
            self._idle.discard(visit.task)
            path, _, query = head.target.partition("?")
            asked, path = split_version(unquote(path))
            request = Request(method=head.method, path=path, query=parse_query(query))
            key = await self._admit(visit)
            request, response = await self._handle(visit, key, head, request, asked)
        except ClusterError as error:
            refusal = failure(request, error)
            _record(request, visit.caller, refusal.status)
            await self._refuse(visit.reader, visit.writer, refusal)
            return False
        record = partial(_record, request, visit.caller, status_of(response))
        is_upload, visit.is_lasting = visit.is_lasting, not isinstance(response, Response)
        return await self._answer(head, visit.reader, visit.writer, response, record, is_upload=is_upload)

    async def _admit(self, visit: _KeyVisit) -> AccessKey:
        view = await self._current()
        if (stored := view.get(AccessKey, visit.key_id)) is not None:
            visit.name = stored.name  # also for the refusal of an expired key
        visit.key = admit(view, visit.key_id, times.now())
        return visit.key

    def _check_room(self, visit: _KeyVisit) -> None:
        most = limits.KEY_CONNECTIONS.most
        if visit.key is None and sum(it.key_id == visit.key_id for it in self._visits) > most:
            raise ProtocolError(429, f"an access key may have {most} connections to one manager; close some")

    async def _handle(
        self, visit: _KeyVisit, key: AccessKey, head: RequestHead, request: Request, asked: ApiVersion | None
    ) -> tuple[Request, Response | Stream | Upgrade]:
        """The whole request and its response. Raises ClusterError if the request has not been read to its end."""
        from . import handlers  # it loads the managers' code, which workers do not need
        from .context import KeyedContext

        handler, term = handlers.handler_for(key, request.method, request.path)
        version = self._engine.accept_version(asked)
        visit.is_lasting = handler in handlers.UPLOADS
        upload = http1.body_pieces(head, visit.reader, visit.writer) if visit.is_lasting else None
        async with (self._upload_turns if upload else self._turns)[key.id]:
            async with asyncio.timeout(PATIENCE):
                body = b"" if upload else await http1.read_body(head, visit.reader, visit.writer)
            request = replace(
                request,
                headers={name: head.get(name) for name in ("content-type", "x-registry-auth") if head.get(name)},
                body=body,
                version=version,
                has_all_fields=asked is None,
                caller=visit.caller,
                key_id=key.id,
            )
            try:
                context = KeyedContext(request, term, self._node, self._engine, upload, key=key, execs=self._execs)
                return request, await handler(context)
            except Exception as error:
                return request, failure(request, error)


def _record(request: Request, caller: str, status: int) -> None:
    if status in REFUSALS:
        audit.record_refusal(request.method, request.path, caller, status)
    elif request.method:
        audit.record(request.method, request.path, caller, status=status, body=request.body)
