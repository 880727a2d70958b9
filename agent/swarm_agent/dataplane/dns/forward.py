"""Forwards queries for names outside the cluster to the host's resolvers.

Resolvers are tried in order, the next one after a failure or FAILOVER seconds without an answer. The first usable
answer wins. After DEADLINE the client gets SERVFAIL. A resolver that timed out SUSPECT times in a row is tried last for
a while. If that applies to all resolvers, the deadline is SHORT_DEADLINE.

Answers are cached for their TTL, up to a minute. Identical concurrent queries are forwarded only once.
"""

from __future__ import annotations

import asyncio
import secrets
import socket
import time
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from pathlib import Path

from dnslib import RCODE

from swarm_agent.system.background import end
from swarm_agent.system.netlink import family_of
from swarm_agent.system.resolvers import of_file

from .messages import HEADER, STREAM_SIZE, Question, aged, lifetime, make_answer

PORT = 53
MAX_RESOLVERS = 3  # resolvers that are used, as in resolver(5)
FAILOVER = 0.25  # seconds
DEADLINE = 1.8  # seconds in total; clients are promised an answer within 2
SHORT_DEADLINE = 0.5
SUSPECT = 2
COOLDOWN = 10.0  # seconds that an unresponsive resolver stays suspect
MAX_TTL = 60  # seconds
MAX_NEGATIVE_TTL = 10
MAX_CACHED = 4096
MAX_IN_FLIGHT = 1024  # further queries fail at once

Key = tuple[bool, bytes]  # whether the query came over TCP, and its bytes after the id
OpenSocket = Callable[[socket.AddressFamily, socket.SocketKind], socket.socket]


def host_resolvers(path: Path, own: Collection[str], of_engine: Sequence[str] = ()) -> list[str]:
    """The engine's resolvers if it has any, else those in a resolv.conf. `own` addresses would cause a loop."""
    return [server for server in of_engine or of_file(path) if server not in own][:MAX_RESOLVERS]


@dataclass(slots=True)
class _CacheEntry:
    packet: bytes  # as received
    since: float
    until: float
    aged: bytes  # `packet` with `age` seconds subtracted from its TTLs
    age: int = 0


@dataclass(eq=False)
class Forwarder:
    """`resolvers` returns the current resolver addresses. `open_socket` creates the sockets to them."""

    resolvers: Callable[[], Sequence[str]]
    port: int = PORT
    clock: Callable[[], float] = time.monotonic
    open_socket: OpenSocket = socket.socket
    caching: bool = True

    def __post_init__(self) -> None:
        self._cache: dict[Key, _CacheEntry] = {}
        self._in_flight: dict[Key, asyncio.Task[bytes | None]] = {}
        self._timeouts: dict[str, tuple[int, float]] = {}  # resolver → (timeouts in a row, end of cooldown)

    async def close(self) -> None:
        """Cancel all queries in flight."""
        await end(*self._in_flight.values())

    def cached(self, question: Question) -> bytes | None:
        """The cached answer to a query, or None."""
        key = (question.stream, question.data[2:])
        entry = self._cache.get(key)
        if entry is None:
            return None
        now = self.clock()
        if now >= entry.until:
            del self._cache[key]
            return None
        age = int(now - entry.since)
        if age != entry.age:
            entry.age, entry.aged = age, aged(entry.packet, age)
        return question.data[:2] + entry.aged[2:]

    async def ask(self, question: Question) -> bytes:
        """The answer to a query. It is NXDOMAIN if there are no resolvers, and SERVFAIL if none answered in time or too
        many queries are in flight."""
        if known := self.cached(question):
            return known
        servers, key = self.resolvers(), (question.stream, question.data[2:])
        if servers and key not in self._in_flight and len(self._in_flight) < MAX_IN_FLIGHT:
            self._in_flight[key] = asyncio.create_task(self._resolve(question, servers, key), name="dns-forward")
            self._in_flight[key].add_done_callback(lambda _: self._in_flight.pop(key))
        # Several clients share the task, so cancelling one of them must not cancel it.
        if key in self._in_flight and (packet := await asyncio.shield(self._in_flight[key])):
            return question.data[:2] + packet[2:]
        return make_answer(question, rcode=RCODE.SERVFAIL if servers else RCODE.NXDOMAIN).packet(question.data)

    async def _resolve(self, question: Question, servers: Sequence[str], key: Key) -> bytes | None:
        packet = await self._race(question, servers)
        if packet is not None and self.caching and (seconds := lifetime(packet)):
            negative = packet[3] & 15 == RCODE.NXDOMAIN or packet[6:8] == b"\0\0"  # no such name, or no answers
            seconds = min(seconds, MAX_NEGATIVE_TTL if negative else MAX_TTL)
            while len(self._cache) >= MAX_CACHED:
                del self._cache[next(iter(self._cache))]
            now = self.clock()
            self._cache[key] = _CacheEntry(packet, now, now + seconds, packet)
        return packet

    # --- upstream queries --------------------------------------------------------------------------------------------

    def _suspect(self, server: str) -> bool:
        count, until = self._timeouts.get(server, (0, 0.0))
        return count >= SUSPECT and self.clock() < until

    async def _race(self, question: Question, servers: Sequence[str]) -> bytes | None:
        loop = asyncio.get_running_loop()
        waiting = sorted(servers, key=self._suspect)
        all_silent = self._suspect(waiting[0])
        deadline = loop.time() + (SHORT_DEADLINE if all_silent else DEADLINE)
        asked: dict[asyncio.Task[bytes], tuple[str, float]] = {}
        refusal: bytes | None = None
        try:
            while waiting or asked:
                if waiting:
                    server = waiting.pop(0)
                    asked[asyncio.create_task(self._exchange(server, question))] = (server, loop.time())
                pause = deadline - loop.time()
                if waiting:
                    pause = 0 if all_silent else min(pause, FAILOVER)
                if pause <= 0 and not waiting:
                    break
                done, _ = await asyncio.wait(asked, timeout=max(0.0, pause), return_when=asyncio.FIRST_COMPLETED)
                for task in done:
                    server, _ = asked.pop(task)
                    if task.exception() is not None:  # refused, unreachable or malformed: try the next one now
                        continue
                    self._timeouts.pop(server, None)
                    packet = task.result()
                    if packet[3] & 15 not in (RCODE.SERVFAIL, RCODE.REFUSED):
                        return packet
                    refusal = refusal or packet
            return refusal
        finally:
            for task, (server, since) in asked.items():
                task.cancel()
                if loop.time() - since >= FAILOVER:
                    count, _ = self._timeouts.get(server, (0, 0.0))
                    self._timeouts[server] = (count + 1, self.clock() + COOLDOWN)
            await asyncio.gather(*asked, return_exceptions=True)

    async def _exchange(self, server: str, question: Question) -> bytes:
        """Ask one resolver, with a random id and over the client's transport."""
        loop = asyncio.get_running_loop()
        query = secrets.token_bytes(2) + question.data[2:]
        kind = socket.SOCK_STREAM if question.stream else socket.SOCK_DGRAM
        with self.open_socket(family_of(server), kind) as link:
            link.setblocking(False)
            await loop.sock_connect(link, (server, self.port))
            await loop.sock_sendall(link, framed(query) if question.stream else query)
            while True:
                packet = await (_read_frame(link) if question.stream else loop.sock_recv(link, STREAM_SIZE))
                if _answers(packet, query[:2], question):
                    return packet
                if question.stream:
                    raise ValueError(f"resolver {server} answered another question")


def framed(packet: bytes) -> bytes:
    """A message for TCP, where its length comes first."""
    return len(packet).to_bytes(2, "big") + packet


async def _read_frame(link: socket.socket) -> bytes:
    data = b""
    while len(data) < (size := 2 + int.from_bytes(data[:2], "big")):
        if not (more := await asyncio.get_running_loop().sock_recv(link, STREAM_SIZE)):
            raise EOFError
        data += more
    return data[2:size]


def _answers(packet: bytes, message_id: bytes, question: Question) -> bool:
    """Whether the packet answers our query. Rejects stray and forged packets."""
    if len(packet) < HEADER or packet[:2] != message_id or not packet[2] & 0x80:
        return False
    asked = packet[HEADER : HEADER + len(question.raw)]
    return asked.lower() == question.raw.lower() or (packet[4:6] == b"\0\0" and packet[3] & 15 != RCODE.NOERROR)
