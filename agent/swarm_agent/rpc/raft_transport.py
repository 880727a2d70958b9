"""Raft messages between managers: one WebSocket to each peer, on the management plane.

`send` never waits. It queues messages and drops them when the queue is full, since raft retransmits. A connection is
opened when there is something to send, and reopened with a back-off when it breaks.
"""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections import deque
from collections.abc import Callable
from urllib.parse import urlencode

import aiohttp

from swarm_agent.model.errors import reason_of
from swarm_agent.system.background import end, race

from .keepalive import enable_keepalive
from .management_client import WEBSOCKET_ERRORS, open_websocket

log = logging.getLogger(__name__)

MAX_QUEUED = 16 * 1024 * 1024  # bytes waiting for one peer: a few entries of the largest size
FIRST_BACKOFF, LAST_BACKOFF = 0.05, 1.0  # seconds; must reconnect to a returning peer within an election timeout
CONNECT_TIMEOUT = 2.0  # seconds
DEAD_AFTER = 2  # seconds until the kernel closes the connection to a silent host; pings would wake both agents
MAX_MESSAGE = 8 * 1024 * 1024  # bytes per raft message: one append or snapshot chunk, plus headroom


class PeerTransport:
    """Carries messages to the other managers. `address_of(member)` is the peer's host:port, "" when unknown.

    A connecting member sends its own id and address, because the others' log may not have the address of a member that
    joins or has moved.
    """

    def __init__(
        self, own_id: int, own_address: str, address_of: Callable[[int], str], context: Callable[[], ssl.SSLContext]
    ) -> None:
        self._path = "/v1/raft?" + urlencode({"member": f"{own_id:x}", "address": own_address})
        self._announced: dict[int, tuple[str, str]] = {}  # member → (address it sent, address in the log then)
        self._address_of = address_of
        self._context = context
        self._peers: dict[int, _PeerConnection] = {}

    def send(self, member: int, data: bytes) -> None:
        """Queue a message; drops it when the peer is unknown or its queue is full."""
        peer = self._peers.get(member)
        if peer is None:
            peer = self._peers[member] = _PeerConnection(self, member)
        peer.push(data)

    def keep(self, members: set[int]) -> None:
        """Close the connections to former members."""
        for member in self._peers.keys() - members:
            self._peers.pop(member).task.cancel()

    async def stop(self) -> None:
        peers = list(self._peers.values())
        self._peers.clear()
        await end(*(peer.task for peer in peers))

    def introduced(self, member: int, address: str) -> None:
        """Use the address that a connecting peer sent, until the log has another one. Otherwise a member that has moved
        could not help to elect the leader that writes its new address into the log."""
        if address:
            self._announced[member] = (address, self._address_of(member))

    def address_of(self, member: int) -> str:
        """host:port of a member, "" when it is not known."""
        in_log = self._address_of(member)
        address, before = self._announced.get(member, ("", ""))
        return address if address and in_log == before else in_log

    async def connect(self, address: str) -> aiohttp.ClientWebSocketResponse:
        """A WebSocket to a manager. Raises one of WEBSOCKET_ERRORS."""
        if not address:
            raise OSError("its address is not known")
        return await open_websocket(address, self._path, self._context(), CONNECT_TIMEOUT, max_msg_size=MAX_MESSAGE)


class _PeerConnection:
    """One peer's queue and the task that empties it."""

    def __init__(self, transport: PeerTransport, member: int) -> None:
        self._transport = transport
        self._member = member
        self._queue: deque[bytes] = deque()
        self._queued = 0
        self._wake = asyncio.Event()
        self.task = asyncio.create_task(self._run(), name=f"raft-peer-{member:x}")

    def push(self, data: bytes) -> None:
        if self._queued + len(data) > MAX_QUEUED:
            return
        self._queue.append(data)
        self._queued += len(data)
        self._wake.set()

    async def _run(self) -> None:
        backoff, problem = FIRST_BACKOFF, ""
        while True:
            await self._wake.wait()
            address = self._transport.address_of(self._member)
            try:
                async with await self._transport.connect(address) as socket:
                    if problem:
                        log.info("raft peer %x at %s is reachable again", self._member, address)
                    backoff, problem = FIRST_BACKOFF, ""
                    enable_keepalive(socket.get_extra_info("socket"), DEAD_AFTER)
                    # The peer sends nothing, but only a read detects a broken connection.
                    await race(self._send_all(socket), socket.receive())
            except WEBSOCKET_ERRORS as error:
                before, problem = problem, f"{address}: {reason_of(error)}"
                if problem != before:
                    log.info("no connection to raft peer %x: %s", self._member, problem)
            self._queue.clear()  # these messages will be stale when the peer is back
            self._queued = 0
            self._wake.clear()
            await asyncio.sleep(backoff)
            backoff = min(2 * backoff, LAST_BACKOFF)

    async def _send_all(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        while True:
            while self._queue:
                data = self._queue.popleft()
                self._queued -= len(data)
                await socket.send_bytes(data)
            self._wake.clear()
            await self._wake.wait()
