"""The protocol for transferring images between hosts: requests and responses over TLS. Blocking: use threads.

It shares the gossip port, which is open between all hosts. The client's first bytes (`GREETING`) distinguish it from
gossip. Each side presents its node certificate, and the client also presents a ticket that the leader signed for it. So
only members get images, and only the images that the leader allows.

    client → server   GREETING, then TLS: LayerRequest as one line of JSON, any number of times
    server → client   one byte, then TLS: Answer as one line of JSON, then the bytes

The server may send empty lines before a response to signal that it is still preparing the image.
"""

from __future__ import annotations

import socket
import ssl
import time
from collections.abc import Callable, Iterable, Iterator
from typing import IO

import msgspec

from swarm_agent.model.images import ImageTicket, LayerRequest
from swarm_agent.model.transfers import Answer
from swarm_agent.pki.authority import identity_of_der
from swarm_agent.pki.row_signatures import is_ticket

from .cache import LayerCache, SourceError
from .layers import CHUNK

GREETING = b"swarm-images-tls1"
WELCOME = b"+"

CONNECT_TIMEOUT = 3.0
READ_TIMEOUT = 10.0
"""Seconds without a byte after which another source is tried."""

ANSWER_TIMEOUT = 300.0
"""Seconds that a source may prepare an image before another one is tried."""

SLOW_SECONDS, SLOW_BYTES = 10.0, 10 * 1024 * 1024
"""A source that sends fewer bytes in this time is slow. The client then tries another source, if there is one."""

STEP = 1.0
"""Seconds after which a partly filled buffer is passed on."""

MAX_LINE = 16 * 1024 * 1024  # bytes; the contents of an image are sent as one answer


class LayerClient:
    """A connection to a host that has an image."""

    def __init__(self, address: tuple[str, int], context: ssl.SSLContext, ticket: ImageTicket) -> None:
        """Raises OSError."""
        self._ticket = ticket
        plain = socket.create_connection(address, CONNECT_TIMEOUT)
        try:
            plain.settimeout(READ_TIMEOUT)
            plain.sendall(GREETING)
            if plain.recv(1) != WELCOME:
                raise ConnectionError("its agent is too old to share images")
            self._socket = context.wrap_socket(plain)
        except BaseException:
            plain.close()
            raise

    def close(self) -> None:
        self._socket.close()

    def contents(self) -> bytes:
        """The encoded contents of the image. Raises OSError, SourceError."""
        return b"".join(map(bytes, self._ask(LayerRequest(self._ticket))))

    def layer(self, digest: str, offset: int, size: int) -> Iterator[memoryview]:
        """The bytes of a layer of this size from `offset` on. Each chunk is valid until the next one. Raises OSError,
        SourceError."""
        yield from self._ask(LayerRequest(self._ticket, digest, offset), size - offset)

    def _ask(self, request: LayerRequest, expected: int | None = None) -> Iterator[memoryview]:
        self._socket.sendall(msgspec.json.encode(request) + b"\n")
        answer = self._answer()
        if answer.error:
            raise SourceError(answer.error)
        if answer.size != expected if expected is not None else not 0 <= answer.size <= MAX_LINE:
            raise SourceError(f"it announced an unexpected size of {answer.size} bytes")
        left, buffer = answer.size, memoryview(bytearray(min(CHUNK, answer.size)))
        since, got = time.monotonic(), 0
        while left:
            count = self._receive(buffer[:left])
            left -= count
            got += count
            yield buffer[:count]
            if (now := time.monotonic()) - since > SLOW_SECONDS:
                if got < SLOW_BYTES and left:
                    raise SourceError(f"it sent only {got / 1e6:.1f} MB in {now - since:.0f} s")
                since, got = now, 0

    def _answer(self) -> Answer:
        line, deadline = b"", time.monotonic() + ANSWER_TIMEOUT
        while not line.endswith(b"\n"):  # byte by byte, because the layer follows the line
            if not (byte := self._socket.recv(1)) or len(line) > CHUNK:
                raise ConnectionError("it closed the connection")
            if time.monotonic() > deadline:
                raise SourceError(f"it did not prepare the image in {ANSWER_TIMEOUT:.0f} s")
            line = (line + byte).lstrip()  # empty lines: it is still preparing the image
        try:
            return msgspec.json.decode(line, type=Answer)
        except (ValueError, RecursionError) as error:
            raise SourceError(f"its answer is malformed: {error}") from error

    def _receive(self, buffer: memoryview) -> int:
        """Fill the buffer, or a part of it if that takes longer than `STEP`. One read gives at most 16 KiB (a TLS
        record), and chunks that small are too costly for callers to process."""
        count, end = 0, time.monotonic() + STEP
        while count < len(buffer) and (not count or time.monotonic() < end):
            got = self._socket.recv_into(buffer[count:])
            if not got:
                raise ConnectionError("it closed the connection")
            count += got
        return count


def serve(
    plain: socket.socket, context: ssl.SSLContext, key: str, cache: LayerCache, proven: Callable[[], None]
) -> None:
    """Answer the requests on a connection whose greeting was read. `key`: public key of the leader's signatures.
    `proven()` is called when the client has presented a valid ticket."""
    plain.settimeout(READ_TIMEOUT)
    plain.sendall(WELCOME)
    with context.wrap_socket(plain, server_side=True) as secure, secure.makefile("rb") as requests:
        certificate = secure.getpeercert(binary_form=True)
        if not certificate:
            return
        node_id = identity_of_der(certificate).node_id

        def send(size: int, chunks: Iterable[bytes]) -> None:
            secure.sendall(msgspec.json.encode(Answer(size=size)) + b"\n")
            for chunk in chunks:
                secure.sendall(chunk)

        while request := _next(requests):
            try:
                check_ticket(request.ticket, node_id, key, time.time())
                proven()
                for _ in cache.prepare(request.ticket.subject):
                    secure.sendall(b"\n")
                cache.serve(request, send)
            except SourceError as refusal:
                secure.sendall(msgspec.json.encode(Answer(error=str(refusal))) + b"\n")


def check_ticket(ticket: ImageTicket, node_id: str, key: str, now: float) -> None:
    """Raise SourceError unless the ticket is signed by the leader, belongs to this node and has not expired."""
    if not key or ticket.node_id != node_id or not is_ticket(key, ticket):
        raise SourceError(f"the leader did not let node {node_id} have this image")
    if ticket.expires < now:
        raise SourceError("the permission for this image has expired; check the clocks of the hosts")


def _next(requests: IO[bytes]) -> LayerRequest | None:
    line = requests.readline(CHUNK)
    try:
        return msgspec.json.decode(line, type=LayerRequest) if line else None
    except msgspec.DecodeError:
        return None
