"""The TCP side of the driver: sealed message exchanges, as client and as server.

    client → server   hello(17)            server → client   hello(17)
    then frames: length(4) | sealed bytes; several frames make one message

Other protocols share the port (`guests`). Their greeting has the same length, but a different first byte.

The server sends at most one reply per message. The client closes. An unauthenticated client can only get 17 random
bytes and hold a connection for a few seconds. If there are too many such connections, a new one replaces the oldest,
preferably of the same source. They cannot lock members out: a member authenticates in one round trip.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import cast

from swarm_agent.system.background import end

from .messages import Malformed
from .seal import FRAME_LIMIT, HELLO_SIZE, Keyring, Refused, StreamSealer
from .types import Address

CONNECT_TIMEOUT = 3.0
IDLE_TIMEOUT = 10.0

Guest = Callable[[asyncio.StreamWriter, Callable[[], object]], Awaitable[None]]
"""Serves a connection of another protocol. It calls the callback once the peer has authenticated as a member."""
PROOF_TIMEOUT = 5.0  # seconds allowed for the first authenticated message
MAX_UNAUTHENTICATED, MAX_OF_SOURCE = 128, 16  # unauthenticated connections, in total and per address


@dataclass(frozen=True, slots=True)
class SealedStream:
    """One end of a connection. Its methods raise OSError, EOFError and Refused."""

    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter
    sealer: StreamSealer

    async def ask(self, request: bytes) -> bytes:
        """As the client, exchange hellos, send the first message and return the reply."""
        self.writer.write(self.sealer.hello)
        self.sealer.greet(await self.reader.readexactly(HELLO_SIZE))
        await self.send(request)
        return await self.receive()

    async def send(self, message: bytes) -> None:
        """Send the message, unless it is empty."""
        if message:
            self.writer.write(self.sealer.seal(message))
            await self.writer.drain()

    async def receive(self) -> bytes:
        while True:
            size = int.from_bytes(await self.reader.readexactly(4), "big")
            if not 17 <= size <= FRAME_LIMIT:
                raise Refused("foreign")
            message = self.sealer.open(await self.reader.readexactly(size))
            if message is not None:
                return message


@contextlib.asynccontextmanager
async def connect(to: Address, ring: Keyring, timeout: float) -> AsyncIterator[SealedStream]:
    """Open a connection for at most `timeout` seconds. Raises OSError, TimeoutError."""
    async with asyncio.timeout(min(CONNECT_TIMEOUT, timeout)):
        reader, writer = await asyncio.open_connection(*to)
    with contextlib.closing(writer):
        async with asyncio.timeout(timeout):
            yield SealedStream(reader, writer, StreamSealer(ring, client=True))


@dataclass(eq=False)
class StreamServer:
    """Serves peers' exchanges. `serve` returns the reply to a message. Errors are counted in `counters`."""

    ring: Keyring
    serve: Callable[[bytes], bytes]
    counters: Counter[str]
    guests: Mapping[bytes, Guest] = field(default_factory=dict)  # by the first HELLO_SIZE bytes
    _open: set[asyncio.Task[None]] = field(default_factory=set)
    _unauthenticated: dict[asyncio.Task[None], str] = field(default_factory=dict)  # their sources, oldest first

    async def handle(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one connection. This is the callback for asyncio.start_server."""
        task = cast("asyncio.Task[None]", asyncio.current_task())
        source = str((writer.get_extra_info("peername") or ("",))[0])
        self._make_room(source)
        self._open.add(task)
        self._unauthenticated[task] = source
        stream = SealedStream(reader, writer, StreamSealer(self.ring, client=False))
        try:
            await self._serve_connection(stream, lambda: self._unauthenticated.pop(task, None))
        except Refused as refused:
            self.counters[f"streams_refused_{refused}"] += 1
        except Malformed:
            self.counters["streams_refused_malformed"] += 1
        except (OSError, EOFError, TimeoutError):
            self.counters["streams_broken"] += 1
        except asyncio.CancelledError:
            pass  # close(): asyncio's protocol would report a cancelled handler as a failure
        finally:
            self._open.discard(task)
            self._unauthenticated.pop(task, None)
            writer.close()

    def _make_room(self, source: str) -> None:
        """Close the oldest unauthenticated connection if there are too many."""
        same = [task for task, other in self._unauthenticated.items() if other == source]
        candidates = same if len(same) >= MAX_OF_SOURCE else list(self._unauthenticated)
        if len(same) >= MAX_OF_SOURCE or len(candidates) >= MAX_UNAUTHENTICATED:
            self.counters["streams_too_many"] += 1
            del self._unauthenticated[candidates[0]]
            candidates[0].cancel()

    async def _serve_connection(self, stream: SealedStream, authenticated: Callable[[], object]) -> None:
        timeout = PROOF_TIMEOUT
        async with asyncio.timeout(timeout):
            hello = await stream.reader.readexactly(HELLO_SIZE)
        if hello in self.guests:
            await self.guests[hello](stream.writer, authenticated)
            return
        stream.sealer.greet(hello)
        stream.writer.write(stream.sealer.hello)
        while True:
            try:
                async with asyncio.timeout(timeout):
                    message = await stream.receive()
            except asyncio.IncompleteReadError as error:
                if not error.partial:
                    return
                raise
            authenticated()
            timeout = IDLE_TIMEOUT
            async with asyncio.timeout(timeout):
                await stream.send(self.serve(message))

    async def close(self) -> None:
        await end(*self._open)
