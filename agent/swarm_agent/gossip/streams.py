"""The TCP side of the driver: sealed message exchanges, as client and as server.

    client → server   hello(17)            server → client   hello(17)
    then frames: length(4) | sealed bytes; several frames make one message

Other protocols share the port (`guests`). Their greeting has as many bytes, and another first byte.

The server sends at most one reply per message. The client closes. An unauthenticated client can only get 17 random
bytes and hold a connection for a few seconds. If there are too many such connections, a new one replaces the oldest,
preferably of the same source. They cannot lock members out: a member authenticates in one round trip.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable

from swarm_agent.background import end

from .messages import Malformed
from .seal import FRAME_LIMIT, HELLO_SIZE, Keyring, Refused, StreamSealer
from .types import Address

CONNECT_TIMEOUT = 3.0
IDLE_TIMEOUT = 10.0

Guest = Callable[[asyncio.StreamWriter, Callable[[], None]], Awaitable[None]]
"""Serves a connection of another protocol. It calls the callback once the peer has authenticated as a member."""
PROOF_TIMEOUT = 5.0  # seconds allowed for the first authenticated message
MAX_UNAUTHENTICATED, MAX_OF_SOURCE = 128, 16  # unauthenticated connections, in total and per address


async def exchange(
    to: Address,
    label: bytes,
    ring: Keyring,
    request: bytes,
    on_connected: Callable[[], None],
    on_reply: Callable[[bytes], bytes],
    timeout: float,
) -> None:
    """Send a request, pass the reply to on_reply, and send its result.

    Raises OSError, EOFError, TimeoutError, Refused, Malformed.
    """
    async with asyncio.timeout(min(CONNECT_TIMEOUT, timeout)):
        reader, writer = await asyncio.open_connection(*to)
    on_connected()
    try:
        async with asyncio.timeout(timeout):
            sealer = StreamSealer(label, ring, True, os.urandom(HELLO_SIZE - 1))
            writer.write(sealer.hello)
            sealer.greet(await reader.readexactly(HELLO_SIZE))
            writer.write(sealer.seal(request))
            await writer.drain()
            final = on_reply(await _message(reader, sealer))
            if final:
                writer.write(sealer.seal(final))
                await writer.drain()
            writer.write_eof()
    finally:
        writer.close()


class StreamServer:
    """Serves peers' exchanges. `serve` returns the reply to a message. `count` increments an error counter by name."""

    def __init__(
        self, label: bytes, ring: Keyring, serve: Callable[[bytes], bytes], count: Callable[[str], None]
    ) -> None:
        self._label = label
        self._ring = ring
        self._serve = serve
        self._count = count
        self.guests: dict[bytes, Guest] = {}  # by the first HELLO_SIZE bytes
        self._open: set[asyncio.Task[None]] = set()
        self._unauthenticated: dict[asyncio.Task[None], str] = {}  # source address of each, oldest first

    async def handle(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one connection. This is the callback for asyncio.start_server."""
        task = asyncio.current_task()
        assert task is not None
        source = str((writer.get_extra_info("peername") or ("",))[0])
        self._make_room(source)
        self._open.add(task)
        self._unauthenticated[task] = source
        try:
            await self._serve_connection(reader, writer, lambda: self._authenticated(task))
        except Refused as refused:
            self._count(f"streams_refused_{refused}")
        except Malformed:
            self._count("streams_refused_malformed")
        except (OSError, EOFError, TimeoutError):
            self._count("streams_broken")
        except asyncio.CancelledError:
            pass  # close(): asyncio's protocol would report a cancelled handler as a failure
        finally:
            self._open.discard(task)
            self._unauthenticated.pop(task, None)
            writer.close()

    def _authenticated(self, task: asyncio.Task[None]) -> None:
        self._unauthenticated.pop(task, None)

    def _make_room(self, source: str) -> None:
        """Close the oldest unauthenticated connection if there are too many."""
        same = [task for task, other in self._unauthenticated.items() if other == source]
        candidates = same if len(same) >= MAX_OF_SOURCE else list(self._unauthenticated)
        if len(same) >= MAX_OF_SOURCE or len(candidates) >= MAX_UNAUTHENTICATED:
            self._count("streams_too_many")
            del self._unauthenticated[candidates[0]]
            candidates[0].cancel()

    async def _serve_connection(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, authenticated: Callable[[], None]
    ) -> None:
        sealer = StreamSealer(self._label, self._ring, False, os.urandom(HELLO_SIZE - 1))
        timeout = PROOF_TIMEOUT
        async with asyncio.timeout(timeout):
            hello = await reader.readexactly(HELLO_SIZE)
        if hello in self.guests:
            await self.guests[hello](writer, authenticated)
            return
        sealer.greet(hello)
        writer.write(sealer.hello)
        while True:
            async with asyncio.timeout(timeout):
                try:
                    message = await _message(reader, sealer)
                except asyncio.IncompleteReadError as error:
                    if not error.partial:
                        return
                    raise
            authenticated()
            timeout = IDLE_TIMEOUT
            answer = self._serve(message)
            if answer:
                writer.write(sealer.seal(answer))
                async with asyncio.timeout(IDLE_TIMEOUT):
                    await writer.drain()

    async def close(self) -> None:
        await end(*self._open)


async def _message(reader: asyncio.StreamReader, sealer: StreamSealer) -> bytes:
    while True:
        size = int.from_bytes(await reader.readexactly(4), "big")
        if not 17 <= size <= FRAME_LIMIT:
            raise Refused("foreign")
        message = sealer.open(await reader.readexactly(size))
        if message is not None:
            return message
