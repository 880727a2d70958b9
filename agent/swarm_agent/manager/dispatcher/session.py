"""One node's session with the leader: messages in both directions on one channel, until either side ends it.

The node sends Hello. The leader marks it ready and replies with Welcome and the complete assignments. Then a reader
handles incoming messages, and a writer sends the updates from the outbox (assignments.py). Changes that arrive during a
send are merged, so a slow node gets fewer, larger messages and never a backlog.

An invalid message ends only this session, and the node reconnects. A new session of the same node ends the old one,
whose connection may have died silently.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from typing import TYPE_CHECKING, Protocol

import msgspec

from swarm_agent import background
from swarm_agent.model.errors import reason_of
from swarm_agent.model.session import (
    DataPath,
    Describe,
    FromNode,
    Heartbeat,
    Hello,
    Statuses,
    decode_from_node,
    encode_message,
)
from swarm_agent.store.store import Store

from . import reported
from .assignments import Outbox

if TYPE_CHECKING:
    from .dispatcher import Dispatcher

log = logging.getLogger(__name__)

HELLO_TIMEOUT = 10.0
"""Seconds that a node has to send Hello after it connects."""

MAX_TURN_WAIT = 2.0
"""Seconds after which a session sends without a turn. Requests for streams must arrive before they time out."""


class Channel(Protocol):
    """A connection to a node, authenticated by whoever opened it."""

    async def send(self, data: bytes) -> None: ...

    async def receive(self) -> bytes | None:
        """The next message; None when the connection is closed."""


class SessionError(Exception):
    """The session cannot go on. The text says why."""


class Session:
    """One connection of one node. `run` returns when it has ended."""

    def __init__(self, node_id: str, channel: Channel, outbox: Outbox, store: Store, dispatcher: Dispatcher) -> None:
        self.node_id = node_id
        self.outbox = outbox
        self._channel = channel
        self._store = store
        self._dispatcher = dispatcher
        self._ended: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        self.registered = False
        self.closed_by_node = False

    def end(self, reason: str) -> None:
        if not self._ended.done():
            self._ended.set_result(reason)

    async def run(self) -> None:
        """Serve the session until the node, the dispatcher (`end`) or an error ends it. Raises only CancelledError."""
        work = asyncio.create_task(self._serve(), name=f"session-{self.node_id}")
        try:
            await asyncio.wait((work, self._ended), return_when=asyncio.FIRST_COMPLETED)
            if self._ended.done():
                log.info("session of node %s ended: %s", self.node_id, self._ended.result())
        finally:
            (outcome,) = await background.end(work)
            self._ended.cancel()
        if isinstance(outcome, Exception):
            log.warning("session of node %s ended: %s", self.node_id, _reason(outcome))

    async def _serve(self) -> None:
        try:
            async with asyncio.timeout(HELLO_TIMEOUT):
                hello = await self._receive()
        except TimeoutError:
            raise SessionError(f"no Hello within {HELLO_TIMEOUT:.0f} s") from None
        if hello is None:
            return
        if not isinstance(hello, Hello):
            raise SessionError(f"it began with {type(hello).__name__} where Hello was expected")
        if not await self._dispatcher.register(self.node_id, hello):
            raise SessionError("this node is not, or no longer, a member of the cluster")
        self._set_data_path(hello.data_path)
        self.registered = True
        tasks = asyncio.create_task(self._read()), asyncio.create_task(self._write())
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                task.result()
        finally:
            await background.end(*tasks)

    async def _read(self) -> None:
        while (message := await self._receive()) is not None:
            if isinstance(message, Statuses):
                self._dispatcher.report(self.node_id, message.updates)
            elif isinstance(message, Describe):
                await self._dispatcher.describe(self.node_id, message.description)
                self._set_data_path(message.data_path)
            elif not isinstance(message, Heartbeat):
                raise SessionError(f"unexpected {type(message).__name__} within a session")
        self.closed_by_node = True

    def _set_data_path(self, data_path: DataPath | None) -> None:
        if data_path is not None and data_path != self.outbox.data_path:
            self.outbox.data_path = reported.data_path(data_path)
            self.outbox.mark_welcome()

    async def _write(self) -> None:
        while True:
            for message in self.outbox.next(self._store.view()):
                await self._channel.send(encode_message(message))
            await self.outbox.pending.wait()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(MAX_TURN_WAIT), self._dispatcher.turns:
                    await asyncio.sleep(0)

    async def _receive(self) -> FromNode | None:
        data = await self._channel.receive()
        if data is None:
            return None
        self._dispatcher.heartbeat(self.node_id)
        return decode_from_node(data)


def _reason(error: Exception) -> str:
    if isinstance(error, msgspec.MsgspecError):
        return f"a message could not be read: {error}"
    return reason_of(error)
