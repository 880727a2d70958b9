"""DNS sockets on one address. UDP is read in batches, and TCP has limits. A `Responder` answers each client.

IP_FREEBIND keeps the sockets usable when their bridge is deleted and recreated. systemd keeps them open while the agent
restarts, so queries wait for the next process. A responder caches answers by the query's bytes, so a typical query
costs one lookup and one send.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Callable
from functools import lru_cache

from dnslib import RCODE

from swarm_agent.system import activation
from swarm_agent.system.background import end, spawn
from swarm_agent.system.netlink import family_of

from .answers import ZoneView
from .forward import Forwarder, framed
from .messages import Answer, Question, make_answer, read_question

IP_FREEBIND = 15  # <linux/in.h>; the socket module has no name for it
LARGEST_QUESTION = 4096
DRAIN = 64  # datagrams per wake-up
RECEIVE_BUFFER = 1 << 20
MAX_ANSWERS = 4096  # cached per responder
MAX_CLIENTS = 4096  # clients cached per listener
MAX_FORWARDED = 512  # queries per listener that wait for upstream resolvers
MAX_STREAMS = 128
IDLE_STREAM = 5.0  # seconds
KEPT = "dns/"  # the names of our sockets in systemd's store start with this


class Responder:
    """Answers clients that see the same zones. Without a `forwarder`, it refuses names outside these zones."""

    def __init__(self, view: ZoneView, forwarder: Forwarder | None = None) -> None:
        self._view = view
        self._forwarder = forwarder
        self._cache: tuple[dict[bytes, Answer], dict[bytes, Answer]] = ({}, {})  # for UDP and for TCP

    def answer(self, data: bytes, *, stream: bool) -> bytes | tuple[Forwarder, Question] | None:
        """The answer, or the forwarder that must be asked, or None to drop the query."""
        cache = self._cache[stream]
        if (found := cache.get(data[2:])) is None:
            if (question := read_question(data, stream)) is None:
                return None
            found = self._view.answer(question)
            if found is None and self._forwarder is not None:
                return self._forwarder.cached(question) or (self._forwarder, question)
            if len(cache) >= MAX_ANSWERS:
                cache.clear()
            cache[data[2:]] = found = found or make_answer(question, rcode=RCODE.REFUSED)
        return found.packet(data)


class Listener:
    """Serves DNS on one address and port. `responder_for(source address)` is cached until `forget` is called.
    With `lasting`, the sockets outlive the process until `give_up` is called."""

    def __init__(
        self, address: str, port: int, responder_for: Callable[[str], Responder], *, lasting: bool = False
    ) -> None:
        self._lasting = lasting
        self.address = address
        self.port = port
        self._responder = lru_cache(MAX_CLIENTS)(responder_for)
        self._packets: socket.socket | None = None
        self._server: asyncio.Server | None = None
        self._forwarding: set[asyncio.Task[None]] = set()
        self._streams: set[asyncio.Task[None]] = set()

    async def start(self) -> None:
        """Bind the UDP and TCP sockets. Raises an OSError that names the address."""
        try:
            self._packets = self._socket(socket.SOCK_DGRAM)
            streams = self._socket(socket.SOCK_STREAM)
        except OSError as error:
            await self.give_up()
            raise OSError(error.errno, f"{self.address} port {self.port}: {error.strerror}") from None
        asyncio.get_running_loop().add_reader(self._packets, self._readable, self._packets)
        # Start serving in a separate step, so that `stop` can close the server if that step is cancelled.
        self._server = await asyncio.start_server(
            self._accept, sock=streams, limit=LARGEST_QUESTION * 2, start_serving=False
        )
        await self._server.start_serving()

    async def stop(self) -> None:
        if self._packets is not None:
            asyncio.get_running_loop().remove_reader(self._packets)
            self._packets.close()
            self._packets = None
        if self._server is not None:
            self._server.close()
        await end(*self._forwarding, *self._streams)

    async def give_up(self) -> None:
        """Stop, and free the address."""
        await self.stop()
        for kind in (socket.SOCK_DGRAM, socket.SOCK_STREAM) if self._lasting else ():
            activation.drop(self._name(kind))

    def _socket(self, kind: socket.SocketKind) -> socket.socket:
        """The socket of the previous process, or a new one."""
        if not self._lasting:
            return _bound(self.address, self.port, kind)
        if (sock := activation.take(self._name(kind))) is None:
            # systemd may still hold a socket that this process closed, for example when the host's address changed.
            sock = _bound(self.address, self.port, kind, shared=True)
            activation.keep(self._name(kind), sock)
        return sock

    def _name(self, kind: socket.SocketKind) -> str:
        return f"{KEPT}{'tcp' if kind is socket.SOCK_STREAM else 'udp'}/{self.address}/{self.port}"

    def forget(self) -> None:
        """Discard the cached responder of each client. Call this when the zones change."""
        self._responder.cache_clear()

    # --- UDP ---------------------------------------------------------------------------------------------------------

    def _readable(self, packets: socket.socket) -> None:
        for _ in range(DRAIN):
            try:
                data, peer = packets.recvfrom(LARGEST_QUESTION)
            except BlockingIOError:
                return
            except OSError:
                continue  # a delayed ICMP error for an earlier answer
            answer = self._responder(peer[0]).answer(data, stream=False)
            if isinstance(answer, bytes):
                self._send(answer, peer)
            elif answer is not None and len(self._forwarding) < MAX_FORWARDED:
                spawn(self._forwarding, self._forward(*answer, peer), "dns-forward")

    def _send(self, packet: bytes, peer: tuple[str, int]) -> None:
        if self._packets is not None:
            with contextlib.suppress(OSError):  # the client is gone or the send buffer is full; clients retry
                self._packets.sendto(packet, peer)

    async def _forward(self, forwarder: Forwarder, question: Question, peer: tuple[str, int]) -> None:
        self._send(await forwarder.ask(question), peer)

    # --- TCP ---------------------------------------------------------------------------------------------------------

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if len(self._streams) < MAX_STREAMS:
            task = spawn(self._streams, self._stream(reader, writer), "dns-stream")
            task.add_done_callback(lambda _: writer.close())
        else:
            writer.close()

    async def _stream(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError, EOFError, TimeoutError):  # the client left, is idle or stopped reading
            source = writer.get_extra_info("peername")[0]
            while (packet := await self._next_answer(reader, source)) is not None:
                writer.write(framed(packet))
                async with asyncio.timeout(IDLE_STREAM):
                    await writer.drain()

    async def _next_answer(self, reader: asyncio.StreamReader, source: str) -> bytes | None:
        async with asyncio.timeout(IDLE_STREAM):
            length = int.from_bytes(await reader.readexactly(2), "big")
            if length > LARGEST_QUESTION:
                return None
            data = await reader.readexactly(length)
        answer = self._responder(source).answer(data, stream=True)
        if not isinstance(answer, tuple):
            return answer
        forwarder, question = answer
        return await forwarder.ask(question)


def _bound(address: str, port: int, kind: socket.SocketKind, *, shared: bool = False) -> socket.socket:
    bound = socket.socket(family_of(address), kind | socket.SOCK_NONBLOCK)
    try:
        bound.setsockopt(socket.IPPROTO_IP, IP_FREEBIND, 1)
        bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, shared)
        if kind is socket.SOCK_STREAM:
            bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        else:
            bound.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER)
        bound.bind((address, port))
    except OSError:
        bound.close()
        raise
    return bound
