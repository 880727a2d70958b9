"""One node's session with the leader: messages in both directions on one channel, until either side ends it.

The node sends Hello. The leader marks it ready and replies with Welcome and the complete assignments. Then a reader
handles incoming messages, and a writer sends the updates from the outbox (assignments.py). Changes that arrive during a
send are merged, so a slow node gets fewer, larger messages and never a backlog.

A message of an unknown type is skipped. An invalid one ends only this session, and the node reconnects. A new session
of the same node ends the old one, whose connection may have died silently. duplicates.py has the exception.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import secrets
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any, Protocol

import msgspec
from msgspec.structs import replace

from swarm_agent.manager.control import levels
from swarm_agent.manager.feeds import HostReports
from swarm_agent.model.errors import reason_of
from swarm_agent.model.levels import of_node, too_old
from swarm_agent.model.network import overlaps
from swarm_agent.model.objects import AgentDescription, Network, Node, NodeStatus, Task
from swarm_agent.model.session import (
    Challenge,
    DataPath,
    Describe,
    FromNode,
    Heartbeat,
    Hello,
    NotWelcome,
    Origin,
    Proof,
    Statuses,
    UnknownMessage,
    decode_from_node,
    encode_message,
)
from swarm_agent.model.times import SECOND, rfc3339
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx
from swarm_agent.system import background

from . import reported
from .assignments import Outbox
from .clocks import Clocks
from .liveness import Liveness
from .task_reports import Reports

log = logging.getLogger(__name__)

HELLO_TIMEOUT = 10.0
"""Seconds that a node has to send Hello after it connects."""

WRITERS = 4
"""Sessions that get a turn to send in one pass of the event loop. An idle leader's passes take microseconds. A busy
leader's take longer, so each node gets many changes in one message, which costs far less than one message for each."""

MAX_TURN_WAIT = 2.0
"""Seconds after which a session sends without a turn. Requests for streams must arrive before they time out."""


class Channel(Protocol):
    """A connection to a node. The caller has already authenticated the node."""

    async def send(self, data: bytes) -> None: ...

    async def receive(self) -> bytes | None:
        """The next message; None when the connection is closed."""


class SessionError(Exception):
    """The session cannot continue. The text says why."""


class RefusedError(SessionError):
    """The node was told why it gets no session. It retries every few seconds, so this is not logged each time."""


@dataclass
class SessionContext:
    """The state that all sessions of one leader share. `clock`: nanoseconds since the epoch."""

    store: Store
    clock: Callable[[], int]
    reports: Reports
    seat: Callable[[Session], Awaitable[None]]  # makes a session its node's only one; raises SessionError
    liveness: Liveness = field(default_factory=Liveness)
    clocks: Clocks = field(default_factory=Clocks)
    host_reports: HostReports = field(default_factory=HostReports)
    descriptions: reported.RateLimit = field(default_factory=reported.RateLimit)
    turns: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(WRITERS))


class Session:
    """One connection of one node. `run` returns when it has ended."""

    def __init__(self, node_id: str, channel: Channel, outbox: Outbox, context: SessionContext) -> None:
        self.node_id = node_id
        self.outbox = outbox
        self.registered = asyncio.Event()
        self.closed_by_node = False
        self.origin: Origin | None = None  # from Hello
        self.address = ""  # from Hello
        self._challenges: dict[str, asyncio.Future[None]] = {}  # by nonce
        self._agent: AgentDescription | None = None  # from Hello
        self._channel = channel
        self._context = context
        self._loop = asyncio.get_running_loop()
        self._ended: asyncio.Future[str] = self._loop.create_future()

    def end(self, reason: str) -> None:
        if not self._ended.done():
            log.info("session of node %s ended: %s", self.node_id, reason)
            self._ended.set_result(reason)

    async def answers_within(self, seconds: float) -> bool:
        """Whether the node proves in time that this session is alive."""
        challenge, answered = Challenge(nonce=secrets.token_hex(8)), self._loop.create_future()
        self._challenges[challenge.nonce] = answered
        self.outbox.enqueue(challenge)
        waits: list[asyncio.Future[Any]] = [answered, self._ended]
        try:
            await asyncio.wait(waits, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
        finally:
            del self._challenges[challenge.nonce]
        return answered.done() and not self._ended.done()

    async def dismiss_as_clone(self) -> None:
        """Tell the host that another one is this node, and end the session."""
        reason = "another host has this node's identity"
        with contextlib.suppress(ConnectionError):
            await self._channel.send(encode_message(NotWelcome(reason=reason, clone=True)))
        self.end(reason)

    async def run(self) -> None:
        """Serve the session until the node, the dispatcher (`end`) or an error ends it. Raises only CancelledError."""
        tasks = [asyncio.create_task(work, name=f"session-{self.node_id}") for work in (self._read(), self._write())]
        waits: list[asyncio.Future[Any]] = [*tasks, self._ended]
        try:
            await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
        finally:
            self._ended.cancel()
            outcomes = await background.end(*tasks)
        for outcome in outcomes:
            if isinstance(outcome, Exception) and not isinstance(outcome, RefusedError):
                log.warning("session of node %s ended: %s", self.node_id, _reason(outcome))

    async def _write(self) -> None:
        await self.registered.wait()
        while True:
            for message in self.outbox.next(self._context.store.view()):
                await self._channel.send(encode_message(message))
            await self.outbox.pending.wait()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(MAX_TURN_WAIT), self._context.turns:
                    await asyncio.sleep(0)

    async def _read(self) -> None:
        """Handle the node's messages. Invalid data raises ValueError."""
        try:
            async with asyncio.timeout(HELLO_TIMEOUT):
                data = await self._channel.receive()
        except TimeoutError:
            raise SessionError(f"no Hello within {HELLO_TIMEOUT:.0f} s") from None
        if data is None:
            return
        await self._register(decode_from_node(data))
        while (data := await self._channel.receive()) is not None:
            if not self._ended.done():  # a node that was declared down or removed must register again
                self._context.liveness.heartbeat(self.node_id, self._loop.time())
            message = decode_from_node(data)
            if isinstance(message, Statuses):
                self._report(message)
            elif isinstance(message, Describe):
                await self._store_node(message)
                self._set_data_path(message.data_path)
            elif isinstance(message, Proof):
                if (answered := self._challenges.get(message.nonce)) is not None and not answered.done():
                    answered.set_result(None)
            elif isinstance(message, UnknownMessage):
                log.debug("skipped a message of the unknown type %.64r from node %s", message.type, self.node_id)
            elif isinstance(message, Hello):
                raise SessionError("unexpected Hello within a session")
            elif not self._ended.done():
                self._note(message)
        self.closed_by_node = True

    def _note(self, message: FromNode) -> None:
        if not isinstance(message, Heartbeat):
            self._context.host_reports.add(self.node_id, message)
        elif message.clock:
            self._context.clocks.read(self.node_id, message.clock / SECOND, self._loop.time())

    async def _register(self, hello: FromNode | UnknownMessage) -> None:
        """Mark the node ready, and store its address and description."""
        if not isinstance(hello, Hello):
            raise SessionError(f"expected Hello as the first message, but got {type(hello).__name__}")
        status = NodeStatus(state="ready", addr=reported.address(hello.advertise))
        self._agent, self.origin, self.address = reported.agent(hello), hello.origin, status.addr
        await self._context.seat(self)
        before = await self._store_node(hello, status=status, agent=hello.agent[:64])
        if (before.status.state, before.status.addr) != ("ready", status.addr):
            log.info("node %s is ready at %s", self.node_id, status.addr)
        self._context.liveness.heartbeat(self.node_id, self._loop.time())
        self._set_data_path(hello.data_path)
        self.registered.set()

    async def _store_node(self, report: Hello | Describe, **fields: Any) -> Node:
        """Store the node's report about itself, and return the node as it was before. Frequent description changes are
        rate-limited; the delay affects only this session.

        An agent below the cluster's feature level is refused, and so is a new address inside a cluster network. The
        node is then down, with the reason as its message.
        """
        known = self._context.store.view().get(Node, self.node_id)
        told = replace(report.description, agent=self._agent)
        description = reported.description(reported.completed(told, known.description) if known else told)
        path = report.data_path or self.outbox.data_path
        uses = overlaps.with_data_path(report.host_uses, path.address if path else "")
        if known is not None and (known.description, known.host_uses) != (description, uses):
            await asyncio.sleep(self._context.descriptions.wait(self.node_id, self._loop.time()))

        def write(tx: Tx) -> tuple[Node, Node, str]:
            node = tx.get(Node, self.node_id)
            if node is None:
                raise SessionError("the node is not a member of the cluster; it may have been removed")
            new = replace(node, description=description, host_uses=uses, **fields)
            if refusal := too_old(of_node(new), levels.current(tx)) or overlaps.moved_into(tx.all(Network), node, new):
                # The old addresses stay, or the next attempt would count as no change.
                new = replace(new, host_uses=node.host_uses, status=replace(node.status, state="down", message=refusal))
            if new != node:
                tx.update(new)
            return node, new, refusal

        before, after, refusal = await self._context.store.update(write)
        if refusal:
            if before.status != after.status:
                log.warning("node %s (%s) is refused: %s", self.node_id, description.hostname, refusal)
            await self._channel.send(encode_message(NotWelcome(reason=refusal)))
            raise RefusedError
        return before

    def _set_data_path(self, data_path: DataPath | None) -> None:
        if data_path is not None and data_path != self.outbox.data_path:
            self.outbox.data_path = reported.data_path(data_path)
            self.outbox.mark_welcome()

    def _report(self, statuses: Statuses) -> None:
        """Queue the status updates for writing. Those about tasks of other nodes are dropped."""
        view, stamp = self._context.store.view(), rfc3339(self._context.clock())
        own = [it for it in statuses.updates if (task := view.get(Task, it.task_id)) and task.node_id == self.node_id]
        checked = [(update.task_id, reported.status(update.status, stamp)) for update in own]
        for task_id, status in checked:
            self._context.reports.add(self.node_id, task_id, status)


def _reason(error: Exception) -> str:
    if isinstance(error, msgspec.MsgspecError):
        return f"cannot decode a message from the node: {error}"
    return reason_of(error)
