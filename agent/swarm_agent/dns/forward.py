"""Forwards queries for names outside the cluster to the host's resolvers.

Resolvers are tried in order, the next one after a failure or FAILOVER seconds without an answer. The first usable
answer wins. After DEADLINE the client gets SERVFAIL. A resolver that timed out SUSPECT times in a row is tried last for
a while. If that applies to all resolvers, the deadline is SHORT_DEADLINE.

Answers are cached for their TTL, up to a minute. Identical concurrent queries are forwarded only once.
"""

from __future__ import annotations

import asyncio
import ipaddress
import random
import socket
import struct
import time
from collections.abc import Callable, Collection
from dataclasses import dataclass
from pathlib import Path

from dnslib import RCODE

from swarm_agent.background import end

from .messages import HEADER, MalformedMessage, Question, aged, lifetimes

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
SIZE = 65535

Key = tuple[bool, bytes]
OpenSocket = Callable[[socket.AddressFamily, socket.SocketKind], socket.socket]


def nameservers(text: str) -> list[str]:
    """The valid IP addresses on "nameserver" lines, without duplicates."""
    found = []
    for line in text.splitlines():
        words = line.split()
        if len(words) >= 2 and words[0] == "nameserver":
            try:
                ipaddress.ip_address(words[1])
            except ValueError:
                continue
            found.append(words[1])
    return list(dict.fromkeys(found))


def host_resolvers(path: Path, own: Collection[str]) -> list[str]:
    """The resolvers in a resolv.conf, which DHCP and VPNs rewrite at any time. `own` addresses would cause a loop."""
    try:
        text = path.read_text(errors="replace")
    except OSError:
        return []
    return [server for server in nameservers(text) if server not in own][:MAX_RESOLVERS]


@dataclass(slots=True)
class _CacheEntry:
    packet: bytes  # as received
    since: float
    until: float
    aged: bytes  # `packet` with `age` seconds subtracted from its TTLs
    age: int = 0


class Forwarder:
    """`resolvers` returns the current resolver addresses. `open_socket` creates the sockets to them."""

    def __init__(
        self,
        resolvers: Callable[[], list[str]],
        *,
        rng: random.Random,
        port: int = PORT,
        clock: Callable[[], float] = time.monotonic,
        open_socket: OpenSocket = socket.socket,
        caching: bool = True,
    ) -> None:
        self._resolvers = resolvers
        self._rng = rng
        self._port = port
        self._clock = clock
        self._open = open_socket
        self._caching = caching
        self._cache: dict[Key, _CacheEntry] = {}
        self._in_flight: dict[Key, asyncio.Task[bytes | None]] = {}
        self._timeouts: dict[str, tuple[int, float]] = {}  # resolver → (timeouts in a row, end of cooldown)

    async def close(self) -> None:
        """Cancel all queries in flight."""
        await end(*self._in_flight.values())

    def cached(self, data: bytes, *, stream: bool) -> bytes | None:
        """The cached answer to a query, or None."""
        key = (stream, data[2:])
        entry = self._cache.get(key)
        if entry is None:
            return None
        now = self._clock()
        if now >= entry.until:
            del self._cache[key]
            return None
        age = int(now - entry.since)
        if age != entry.age:
            entry.age, entry.aged = age, aged(entry.packet, age)
        return data[:2] + entry.aged[2:]

    async def ask(self, data: bytes, question: Question, *, stream: bool) -> bytes | int:
        """The answer to a query, or an rcode: NXDOMAIN if there are no resolvers, SERVFAIL if none answered in time or
        too many queries are in flight."""
        if (known := self.cached(data, stream=stream)) is not None:
            return known
        servers = self._resolvers()
        if not servers:
            return int(RCODE.NXDOMAIN)
        key = (stream, data[2:])
        task = self._in_flight.get(key)
        if task is None:
            if len(self._in_flight) >= MAX_IN_FLIGHT:
                return int(RCODE.SERVFAIL)
            task = asyncio.create_task(self._resolve(data, question, servers, key), name="dns-forward")
            self._in_flight[key] = task
            task.add_done_callback(lambda done: self._in_flight.pop(key, None))
        # Several clients share the task, so cancelling one of them must not cancel it.
        packet = await asyncio.shield(task)
        return int(RCODE.SERVFAIL) if packet is None else data[:2] + packet[2:]

    async def _resolve(self, data: bytes, question: Question, servers: list[str], key: Key) -> bytes | None:
        packet = await self._race(data, question, servers, stream=key[0])
        if packet is not None and self._caching and (seconds := _cache_seconds(packet)) > 0:
            while len(self._cache) >= MAX_CACHED:
                del self._cache[next(iter(self._cache))]
            now = self._clock()
            self._cache[key] = _CacheEntry(packet, now, now + seconds, packet)
        return packet

    # --- upstream queries --------------------------------------------------------------------------------------------

    def _suspect(self, server: str) -> bool:
        count, until = self._timeouts.get(server, (0, 0.0))
        return count >= SUSPECT and self._clock() < until

    async def _race(self, data: bytes, question: Question, servers: list[str], *, stream: bool) -> bytes | None:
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
                    ask = self._ask_tcp if stream else self._ask_udp
                    asked[asyncio.create_task(ask(server, data, question))] = (server, loop.time())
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
                    self._timeouts[server] = (count + 1, self._clock() + COOLDOWN)
            await asyncio.gather(*asked, return_exceptions=True)

    async def _ask_udp(self, server: str, data: bytes, question: Question) -> bytes:
        loop = asyncio.get_running_loop()
        own_id = self._rng.getrandbits(16).to_bytes(2, "big")
        with self._open(address_family(server), socket.SOCK_DGRAM) as link:
            link.setblocking(False)
            link.connect((server, self._port))
            link.send(own_id + data[2:])
            while True:
                packet = await loop.sock_recv(link, SIZE)
                if _answers(packet, own_id, question):
                    return packet

    async def _ask_tcp(self, server: str, data: bytes, question: Question) -> bytes:
        own_id = self._rng.getrandbits(16).to_bytes(2, "big")
        link = self._open(address_family(server), socket.SOCK_STREAM)
        try:
            link.setblocking(False)
            await asyncio.get_running_loop().sock_connect(link, (server, self._port))
            reader, writer = await asyncio.open_connection(sock=link)
        except BaseException:
            link.close()
            raise
        try:
            writer.write(struct.pack(">H", len(data)) + own_id + data[2:])
            packet = await reader.readexactly(int.from_bytes(await reader.readexactly(2), "big"))
        finally:
            writer.close()
        if not _answers(packet, own_id, question):
            raise MalformedMessage(f"resolver {server} answered another question")
        return packet


def _cache_seconds(packet: bytes) -> int:
    """How many seconds an answer may be cached."""
    rcode, answers, truncated = packet[3] & 15, int.from_bytes(packet[6:8], "big"), packet[2] & 2
    if rcode not in (RCODE.NOERROR, RCODE.NXDOMAIN) or truncated:
        return 0
    try:
        shortest = min(lifetimes(packet), default=0)
        if len(aged(packet, 0)) > len(packet):  # the re-encoded answer might exceed the client's size limit
            return 0
    except MalformedMessage:
        return 0
    negative = rcode == RCODE.NXDOMAIN or not answers
    return min(shortest, MAX_NEGATIVE_TTL if negative else MAX_TTL)


def _answers(packet: bytes, message_id: bytes, question: Question) -> bool:
    """Whether the packet answers our query. Rejects stray and forged packets."""
    if len(packet) < HEADER or packet[:2] != message_id or not packet[2] & 0x80:
        return False
    asked = packet[HEADER : HEADER + len(question.raw)]
    return asked.lower() == question.raw.lower() or (packet[4:6] == b"\0\0" and packet[3] & 15 != RCODE.NOERROR)


def address_family(address: str) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in address else socket.AF_INET
