"""The protocol of transfers between hosts: requests and responses over TLS. Blocking, except for `accept`.

It shares the gossip port, which is open between all hosts. The client's first bytes, the greeting, tell it from gossip
and say what kind of thing is wanted. Each side presents its node certificate, and each request has a ticket that the
leader signed for the client. So only members get data, and only the data that the leader allows.

    client → server   the greeting, then TLS: a request as one line of JSON, any number of times
    server → client   one byte, then TLS: an AnswerHeader as one line of JSON, then the bytes

The server may send empty lines before a response to signal that it is still preparing the data.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
import ssl
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import IO, Generic, TypeVar

import msgspec

from swarm_agent.model.transfers import AnswerHeader, Ticket
from swarm_agent.pki.authority import identity_of_der
from swarm_client.rules.words import format_size

from . import tickets
from .threads import run_blocking, threadsafe
from .tickets import SourceError

log = logging.getLogger(__name__)

WELCOME = b"+"
CHUNK = 1024 * 1024  # bytes of a buffer, and the most of a request or an AnswerHeader

CONNECT_TIMEOUT = 3.0
READ_TIMEOUT = 10.0
"""Seconds without a byte after which another source is tried."""

ANSWER_TIMEOUT = 300.0
"""Seconds that a source may prepare the data before another one is tried."""

SLOW_SECONDS, SLOW_BYTES = 10.0, 10 * 1024 * 1024
"""A source that sends fewer bytes in this time is slow. The client then tries another source, if there is one."""

STEP = 1.0
"""Seconds after which a partly filled buffer is passed on."""


class TransferRequest(msgspec.Struct, frozen=True):
    """The base of requests. Each kind adds the fields that say which part it wants."""

    ticket: Ticket


R = TypeVar("R", bound=TransferRequest)


@dataclass(frozen=True, slots=True)
class TransferKind(Generic[R]):
    """A kind of thing that hosts transfer. `name` is the kind of its tickets. `greeting` must be as long as gossip's
    hello and start with another byte (gossip/streams.py)."""

    name: str
    greeting: bytes
    request: type[R]


class TransferClient(Generic[R]):
    """A connection to a host that has the data."""

    def __init__(self, kind: TransferKind[R], address: tuple[str, int], context: ssl.SSLContext) -> None:
        """Raises OSError."""
        self._kind = kind
        plain = socket.create_connection(address, CONNECT_TIMEOUT)
        try:
            plain.settimeout(READ_TIMEOUT)
            plain.sendall(kind.greeting)
            if plain.recv(1) != WELCOME:
                raise ConnectionError(f"the source host's agent does not share {kind.name}s")
            self._socket = context.wrap_socket(plain)
        except BaseException:
            plain.close()
            raise

    def close(self) -> None:
        self._socket.close()

    def ask(self, request: R, sizes: range) -> Iterator[memoryview]:
        """The bytes of the response, whose size must be in `sizes`. Each chunk is valid until the next one. Raises
        OSError, SourceError."""
        self._socket.sendall(msgspec.json.encode(request) + b"\n")
        answer = self._answer()
        if answer.error:
            raise SourceError(answer.error)
        if answer.size not in sizes:
            raise SourceError(f"the source host announced an unexpected size of {answer.size} bytes")
        left, buffer = answer.size, memoryview(bytearray(min(CHUNK, answer.size)))
        since, got = time.monotonic(), 0
        while left:
            count = self._receive(buffer[:left])
            left -= count
            got += count
            yield buffer[:count]
            if (now := time.monotonic()) - since > SLOW_SECONDS:
                if got < SLOW_BYTES and left:
                    raise SourceError(f"the source host sent only {format_size(got)} in {now - since:.0f} s")
                since, got = now, 0

    def _answer(self) -> AnswerHeader:
        line, deadline = b"", time.monotonic() + ANSWER_TIMEOUT
        while not line.endswith(b"\n"):  # byte by byte, because the data follows the line
            if not (byte := self._socket.recv(1)) or len(line) > CHUNK:
                raise ConnectionError("the source host closed the connection")
            if time.monotonic() > deadline:
                raise SourceError(f"the source host did not prepare the {self._kind.name} in {ANSWER_TIMEOUT:.0f} s")
            line = (line + byte).lstrip()  # empty lines: it is still preparing the data
        try:
            return msgspec.json.decode(line, type=AnswerHeader)
        except (ValueError, RecursionError) as error:
            raise SourceError(f"the source host's response is malformed: {error}") from error

    def _receive(self, buffer: memoryview) -> int:
        """Fill the buffer, or a part of it if that takes longer than `STEP`. One read gives at most 16 KiB (a TLS
        record), and chunks that small are too costly for callers to process."""
        count, end = 0, time.monotonic() + STEP
        while count < len(buffer) and (not count or time.monotonic() < end):
            got = self._socket.recv_into(buffer[count:])
            if not got:
                raise ConnectionError("the source host closed the connection")
            count += got
        return count


@dataclass(frozen=True, slots=True)
class TransferReply:
    """The server's side of a connection."""

    _socket: ssl.SSLSocket

    def preparing(self) -> None:
        """Tell the client to wait. Call it more often than every `READ_TIMEOUT` seconds."""
        self._socket.sendall(b"\n")

    def send(self, size: int, chunks: Iterable[bytes]) -> None:
        self._socket.sendall(msgspec.json.encode(AnswerHeader(size=size)) + b"\n")
        for chunk in chunks:
            self._socket.sendall(chunk)

    def refuse(self, reason: str) -> None:
        self._socket.sendall(msgspec.json.encode(AnswerHeader(error=reason)) + b"\n")


@dataclass(frozen=True, slots=True)
class TransferServer(Generic[R]):
    """Serves one kind. `key`: the public key of the leader's signatures. `respond` gets each request that has a valid
    ticket, in a thread, and may raise SourceError."""

    kind: TransferKind[R]
    context: ssl.SSLContext
    key: str
    respond: Callable[[R, TransferReply], None]

    async def accept(self, writer: asyncio.StreamWriter, proven: Callable[[], object]) -> None:
        """Take over a connection whose greeting has been read. `proven()` is called at each valid ticket."""
        with writer.get_extra_info("socket").dup() as connection:
            writer.transport.abort()  # closes only the event loop's descriptor
            try:
                # The thread gets its own duplicate, because TLS takes over the socket that it wraps.
                await run_blocking(partial(self._serve, connection.dup(), threadsafe(proven)))
            except OSError as error:
                log.debug("a host disconnected during the transfer of its %s: %s", self.kind.name, error)
            except asyncio.CancelledError:
                with contextlib.suppress(OSError):
                    connection.shutdown(socket.SHUT_RDWR)  # this ends the thread
                raise

    def _serve(self, plain: socket.socket, proven: Callable[[], object]) -> None:
        plain.settimeout(READ_TIMEOUT)
        plain.sendall(WELCOME)
        with self.context.wrap_socket(plain, server_side=True) as secure, secure.makefile("rb") as requests:
            certificate = secure.getpeercert(binary_form=True)
            if not certificate:
                return
            node_id, reply = identity_of_der(certificate).node_id, TransferReply(secure)
            while request := self._next(requests):
                try:
                    tickets.check(self.key, request.ticket, node_id, self.kind.name, time.time())
                    proven()
                    self.respond(request, reply)
                except SourceError as refusal:
                    reply.refuse(str(refusal))

    def _next(self, requests: IO[bytes]) -> R | None:
        line = requests.readline(CHUNK)
        try:
            return msgspec.json.decode(line, type=self.kind.request) if line else None
        except msgspec.DecodeError:
            return None
