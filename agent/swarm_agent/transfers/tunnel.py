"""A mutual TLS connection between two hosts that carries messages and the standard streams of a program.

It starts like every transfer (connection.py). Then both sides send frames: a length of 4 bytes, and that many bytes.
A message is one frame of JSON. A stream is any number of frames, and an empty one ends it. So messages can follow a
stream, and a broken connection never looks like its end. There is no ticket: each side checks `peer`.

The work is done in threads. A cancelled call breaks the connection, which ends its thread.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import select
import socket
import ssl
import struct
from collections.abc import AsyncIterator, Callable
from typing import TypeVar

import msgspec

from swarm_agent.pki.authority import identity_of_der

from .connection import CONNECT_TIMEOUT, READ_TIMEOUT, WELCOME
from .threads import run_blocking

T = TypeVar("T")

LENGTH = struct.Struct("!I")
MAX_FRAME = 256 * 1024  # bytes; also the most that waits in each direction
SILENCE = 60  # seconds without an acknowledgement of TCP after which the peer counts as gone
KEEPALIVE = 10  # seconds between the probes of an idle connection; a program may compute for long without a word


class Tunnel:
    """One side of the connection. All methods raise OSError."""

    def __init__(self, plain: socket.socket) -> None:
        self.peer = ""  # the node id in the other side's certificate
        self.received = 0  # bytes of streams
        self._plain = plain
        self._tls: ssl.SSLSocket

    @classmethod
    @contextlib.asynccontextmanager
    async def dial(cls, greeting: bytes, address: tuple[str, int], context: ssl.SSLContext) -> AsyncIterator[Tunnel]:
        loop = asyncio.get_running_loop()
        with socket.socket(socket.AF_INET6 if ":" in address[0] else socket.AF_INET) as plain:
            plain.setblocking(False)
            async with asyncio.timeout(CONNECT_TIMEOUT + READ_TIMEOUT):
                await loop.sock_connect(plain, address)
                await loop.sock_sendall(plain, greeting)
                if await loop.sock_recv(plain, 1) != WELCOME:
                    raise ConnectionError("it did not accept the connection")
            async with cls(plain)._secured(context, server=False) as tunnel:
                yield tunnel

    @classmethod
    @contextlib.asynccontextmanager
    async def accept(cls, writer: asyncio.StreamWriter, context: ssl.SSLContext) -> AsyncIterator[Tunnel]:
        """Take over a connection whose greeting has been read."""
        with writer.get_extra_info("socket").dup() as plain:
            writer.transport.abort()  # closes only the event loop's descriptor
            plain.send(WELCOME)
            async with cls(plain)._secured(context, server=True) as tunnel:
                yield tunnel

    @contextlib.asynccontextmanager
    async def _secured(self, context: ssl.SSLContext, *, server: bool) -> AsyncIterator[Tunnel]:
        self._plain.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        self._plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, KEEPALIVE)
        self._plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, KEEPALIVE)
        self._plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, SILENCE * 1000)
        with context.wrap_socket(self._plain.dup(), server_side=server, do_handshake_on_connect=False) as self._tls:
            self._tls.settimeout(READ_TIMEOUT)
            await self._run(self._tls.do_handshake)
            certificate = self._tls.getpeercert(binary_form=True)
            if not certificate:
                raise ConnectionError("it has no node certificate")
            self.peer = identity_of_der(certificate).node_id
            yield self

    async def _run(self, work: Callable[[], T]) -> T:
        thread = run_blocking(work)
        try:
            return await asyncio.shield(thread)
        except asyncio.CancelledError:
            with contextlib.suppress(OSError):
                self._plain.shutdown(socket.SHUT_RDWR)
            await asyncio.gather(thread, return_exceptions=True)  # it must not use a descriptor that was closed
            raise

    async def send(self, message: msgspec.Struct) -> None:
        data = msgspec.json.encode(message)
        self._tls.settimeout(READ_TIMEOUT)
        await self._run(lambda: self._tls.sendall(LENGTH.pack(len(data)) + data))

    async def receive(self, kind: type[T], timeout: float | None = READ_TIMEOUT) -> T:
        self._tls.settimeout(timeout)
        data = await self._run(lambda: self._exactly(_length(self._exactly(LENGTH.size))))
        try:
            return msgspec.json.decode(data, type=kind)
        except (ValueError, RecursionError) as error:
            raise ConnectionError(f"its message is malformed: {error}") from error

    def _exactly(self, count: int) -> bytes:
        data = b""
        while len(data) < count:
            data += _not_empty(self._tls.recv(count - len(data)))
        return data

    async def send_bytes(self, size: int, read: Callable[[int], bytes]) -> None:
        """Send bytes whose number a message has announced. `read` runs in a thread."""
        self._tls.settimeout(SILENCE)
        await self._run(lambda: _pass_on(size, read, self._tls.sendall))

    async def receive_bytes(self, size: int, write: Callable[[bytes], object]) -> None:
        """The counterpart of `send_bytes`."""
        self._tls.settimeout(SILENCE)
        await self._run(lambda: _pass_on(size, self._tls.recv, write))

    async def carry(self, output: int, input_: int) -> None:
        """Send a program's output, and give it the peer's stream, until both have ended. Closes both descriptors."""
        self._tls.setblocking(False)
        await self._run(_Relay(self._tls, output, input_, self._count).run)

    def _count(self, size: int) -> None:
        self.received += size


class _Relay:
    """Both directions in one thread, because a TLS connection does not allow two. Neither direction blocks the other:
    programs such as rsync read only after they have written."""

    def __init__(self, tls: ssl.SSLSocket, output: int, input_: int, count: Callable[[int], None]) -> None:
        self._tls, self._count = tls, count
        self._output: int | None = output  # None after its end
        self._input: int | None = input_  # None after the end of the peer's stream
        self._outbound = memoryview(b"")
        self._inbound = bytearray()
        self._header = b""
        self._left = 0  # bytes of the current inbound frame
        os.set_blocking(output, False)
        os.set_blocking(input_, False)

    def run(self) -> None:
        try:
            while True:
                waits = [wait for wait in (self._send(), self._receive()) if wait is not None]
                if not waits:
                    return
                self._wait(waits)
        finally:
            for descriptor in (self._output, self._input):
                if descriptor is not None:
                    os.close(descriptor)

    def _wait(self, waits: list[tuple[int, int]]) -> None:
        wanted = {self._tls.fileno(): 0}  # a hang-up is always reported
        for descriptor, events in waits:
            wanted[descriptor] = wanted.get(descriptor, 0) | events
        poller = select.poll()
        for descriptor, events in wanted.items():
            poller.register(descriptor, events)
        if dict(poller.poll()).get(self._tls.fileno(), 0) & (select.POLLHUP | select.POLLERR):
            raise ConnectionError("the connection broke")

    def _send(self) -> tuple[int, int] | None:
        """Send one frame. Returns the descriptor and the events to wait for, or None at the end."""
        if not self._outbound and self._output is not None:
            try:
                data = os.read(self._output, MAX_FRAME)
            except BlockingIOError:
                return self._output, select.POLLIN
            except ConnectionResetError:
                data = b""
            self._outbound = memoryview(LENGTH.pack(len(data)) + data)
            if not data:
                os.close(self._output)
                self._output = None
        try:
            while self._outbound:
                self._outbound = self._outbound[self._tls.send(self._outbound) :]
        except (ssl.SSLWantReadError, ssl.SSLWantWriteError) as blocked:
            return self._blocked(blocked)
        return None if self._output is None else (self._output, select.POLLIN)

    def _receive(self) -> tuple[int, int] | None:
        """Pass on frames while they flow. Returns like `_send`."""
        while self._input is not None:
            if self._inbound and not self._left:
                try:
                    del self._inbound[: os.write(self._input, self._inbound)]
                except BlockingIOError:
                    return self._input, select.POLLOUT
                except (BrokenPipeError, ConnectionResetError):  # the program has ended, and its status says why
                    self._inbound.clear()
                continue
            try:
                self._read(self._input)
            except (ssl.SSLWantReadError, ssl.SSLWantWriteError) as blocked:
                return self._blocked(blocked)
        return None

    def _read(self, input_: int) -> None:
        if self._left:
            data = _not_empty(self._tls.recv(self._left))
            self._inbound += data
            self._left -= len(data)
            self._count(len(data))
            return
        self._header += _not_empty(self._tls.recv(LENGTH.size - len(self._header)))
        if len(self._header) == LENGTH.size:
            self._left, self._header = _length(self._header), b""
            if not self._left:
                os.close(input_)
                self._input = None

    def _blocked(self, error: ssl.SSLError) -> tuple[int, int]:
        return self._tls.fileno(), select.POLLIN if isinstance(error, ssl.SSLWantReadError) else select.POLLOUT


def _pass_on(size: int, read: Callable[[int], bytes], write: Callable[[bytes], object]) -> None:
    while size > 0:
        data = _not_empty(read(min(size, MAX_FRAME)))
        write(data)
        size -= len(data)


def _length(header: bytes) -> int:
    length: int = LENGTH.unpack(header)[0]
    if length > MAX_FRAME:
        raise ConnectionError(f"it announced a frame of {length} bytes")
    return length


def _not_empty(data: bytes) -> bytes:
    if not data:
        raise ConnectionError("it closed the connection")
    return data
