"""The gossip node that the agent runs: sockets and clock around `core.GossipCore`.

The driver drains the UDP socket with add_reader and recvfrom, which is five times cheaper than asyncio's transport. It
also reads pending packets before any timer runs: a paused process must see the queued acks before it accuses a peer.
TCP on the same port carries anti-entropy, large rows and fallback pings.

    g = GossipNode("id", ("0.0.0.0", 7946), ("10.0.0.1", 7946), label=b"cluster id", keys=[key])
    await g.start()
    await g.join([("10.0.0.2", 7946)])
    version = g.publish("endpoints", "task id", b"...")
    late = await g.wait_applied(version, 2.0)

Call all methods from the event loop that ran start(). Callbacks run there too, in batches, after the changes.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import random
import socket
import time
from collections.abc import Callable, Iterable, Sequence

from swarm_agent.background import end, spawn

from .config import GossipConfig
from .core import GossipCore
from .messages import Alive, Malformed
from .seal import SESSION_SIZE, Keyring, Refused
from .streams import StreamServer, exchange
from .types import (
    AckChanged,
    Address,
    GossipError,
    Member,
    MemberChanged,
    Notice,
    OpenExchange,
    Row,
    RowsChanged,
    RowVersion,
    SendPacket,
    StreamKind,
)

log = logging.getLogger("swarm.gossip")

DATAGRAM = 65_536  # recvfrom above 128 KiB makes CPython map and unmap memory each time
DRAIN = 256  # datagrams per wake-up, so that a flood cannot block the loop
RECEIVE_BUFFER = 4 * 1024 * 1024  # socket buffer, large enough to lose nothing in a pause of a second
STREAM_TIMEOUT = 10.0


class GossipNode:
    """Runs the gossip core on real sockets and timers.

    Port 0 in `bind` picks a free port. Port 0 in `advertise` means the bound port (for tests). `admit` decides whether
    an announced member belongs to the cluster."""

    def __init__(
        self,
        node_id: str,
        bind: Address,
        advertise: Address,
        label: bytes | str,
        keys: Sequence[bytes],
        *,
        meta: bytes = b"",
        config: GossipConfig | None = None,
        admit: Callable[[Alive], bool] = lambda fact: True,
    ) -> None:
        self._bind = bind
        self._label = label.encode() if isinstance(label, str) else label
        self._ring = Keyring(keys)
        self.core = GossipCore(
            node_id,
            *advertise,
            label=self._label,
            ring=self._ring,
            rng=random.Random(),
            now=time.monotonic(),
            incarnation=int(time.time() * 1000),
            session=os.urandom(SESSION_SIZE),
            meta=meta,
            config=config,
            admit=admit,
        )
        self._socket: socket.socket | None = None  # None: not started, or stopped
        self._server: asyncio.Server | None = None
        self.streams = StreamServer(self._label, self._ring, self._serve, self._count)
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = 0.0
        self._tasks: set[asyncio.Task[None]] = set()
        self._callbacks: list[Callable[[], None]] = []
        self._changed = False  # the callbacks are scheduled
        self._acked = asyncio.Event()  # set, and replaced, with each acknowledgement
        self._joins: dict[Address, asyncio.Future[bool]] = {}
        self._ticked = asyncio.Event()

    async def start(self) -> None:
        """Bind UDP and TCP. Raises OSError that names the address when it is taken."""
        self._socket, listener = _bind(self._bind)
        # Serving starts in a separate step below. If that step is cancelled, stop() can still close the server.
        self._server = await asyncio.start_server(self.streams.handle, sock=listener, start_serving=False)
        me = self.core.context.me
        me.port = me.port or self._socket.getsockname()[1]
        self._update_wall_clock()
        await self._server.start_serving()
        asyncio.get_running_loop().add_reader(self._socket, self._readable)
        self.core.start(time.monotonic())
        self._pump()

    async def join(self, addresses: Iterable[Address], timeout: float = 5.0) -> int:
        """Run a full exchange with the nodes at these addresses. Return how many answered.

        The addresses are kept as seeds. A seed is retried while no live member has its address, so the cluster merges
        again after a partition or a full restart.
        """
        loop = asyncio.get_running_loop()
        self.core.seeds = tuple(address for address in dict.fromkeys(addresses) if address != self.address)
        futures = [self._joins.setdefault(address, loop.create_future()) for address in self.core.seeds]
        for address in self.core.seeds:
            self.core.join(time.monotonic(), address)
        self._pump()
        if not futures:
            return 0
        done, _ = await asyncio.wait(futures, timeout=timeout)
        return sum(future.result() for future in done)

    async def leave(self, timeout: float = 3.0) -> None:
        """Announce that this node leaves, so that peers do not declare it dead. Call stop() afterwards."""
        self.core.leave(time.monotonic())
        self._pump()
        with contextlib.suppress(TimeoutError):  # others will find out by probing
            async with asyncio.timeout(timeout):
                while not self.core.left:
                    self._ticked.clear()
                    await self._ticked.wait()

    async def stop(self) -> None:
        """Close everything at once. Without a prior leave(), peers declare this node dead."""
        if self._socket is None:
            return
        if self._timer is not None:
            self._timer.cancel()
        asyncio.get_running_loop().remove_reader(self._socket)
        self._socket.close()
        self._socket = None
        if self._server is not None:
            self._server.close()
        await self.streams.close()
        await end(*self._tasks)
        self._acked.set()

    def set_keys(self, keys: Sequence[bytes]) -> None:
        """Replace the keyring. See `Keyring` for how to rotate keys without packet loss."""
        self._ring.replace(keys)

    def set_seeds(self, addresses: Iterable[Address]) -> None:
        """Set the seeds (the managers' addresses). Each is retried while no live member has that address."""
        self.core.seeds = tuple(addresses)

    def set_meta(self, meta: bytes) -> None:
        """Set this node's meta and announce it. The limit is GossipConfig.meta_limit bytes."""
        limit = self.core.context.config.meta_limit
        if len(meta) > limit:
            raise GossipError(f"meta has {len(meta)} bytes, the limit is {limit}")
        self.core.wake(time.monotonic())
        self.core.membership.set_meta(meta)
        self._pump()

    @property
    def address(self) -> Address:
        """The address at which peers reach this node."""
        return self.core.context.me.address

    def members(self) -> list[Member]:
        return self.core.members()

    def member(self, id: str) -> Member | None:
        """One member by id, in constant time. None if it is unknown."""
        return self.core.member(id)

    def publish(self, table: str, key: str, value: bytes | None) -> RowVersion:
        """Create or replace a row of this node. Raises RowTooLarge."""
        self.core.wake(time.monotonic())
        version = self.core.rows.publish(table, key, value)
        self._pump()
        return version

    def withdraw(self, table: str, key: str) -> RowVersion:
        """Remove a row of this node. Does nothing if the row does not exist."""
        return self.publish(table, key, None)

    def baseline(self) -> RowVersion:
        """Announce that this process has published all its initial rows.

        Peers keep the previous process's rows until then, so that endpoints do not disappear during a restart. Without
        this call, those rows expire after GossipConfig.takeover_grace.
        """
        self.core.wake(time.monotonic())
        version = self.core.rows.baseline()
        self._pump()
        return version

    def rows(self, table: str) -> list[Row]:
        """Rows of all live owners, by owner and key. Rows of dead ones are hidden until they return."""
        return self.core.rows.rows(table)

    def on_change(self, callback: Callable[[], None]) -> None:
        """Register a callback for changes of members or rows. It should use snapshot(), then mark_applied()."""
        self._callbacks.append(callback)

    def snapshot(self) -> dict[str, RowVersion]:
        """The row versions received so far. Pass them to mark_applied() when the host has applied them."""
        return self.core.rows.snapshot()

    def mark_applied(self, token: dict[str, RowVersion]) -> None:
        """Notify the rows' owners that this host's kernel and DNS have applied that snapshot."""
        self.core.wake(time.monotonic())
        self.core.rows.acks.mark(token)
        self._pump()

    async def wait_applied(self, version: RowVersion, timeout: float) -> set[str]:
        """Wait until all live members have applied this version of our rows. Return the ids of those that are late.

        Members that die or leave meanwhile do not count.
        """
        self.core.wake(time.monotonic())
        acks = self.core.rows.acks
        acks.wait(version.sequence)
        self._pump()
        try:
            async with asyncio.timeout(timeout):
                while acks.missing(version.sequence) and self._socket is not None:
                    await self._acked.wait()
        except TimeoutError:
            pass
        finally:
            acks.end_wait(version.sequence)
        return acks.missing(version.sequence)

    def stats(self) -> dict[str, int]:
        """Monotonic counters and gauges by name, for metrics and diagnostics."""
        return self.core.stats()

    # -- inner: loop and sockets

    def _readable(self) -> None:
        self._drain()
        self._pump()

    def _drain(self) -> None:
        if self._socket is None:
            return
        for _ in range(DRAIN):
            try:
                data, address = self._socket.recvfrom(DATAGRAM)
            except (BlockingIOError, InterruptedError):
                return
            except OSError:
                self._count("receive_errors")  # an ICMP error from an earlier send; the next read still works
                continue
            self.core.receive(time.monotonic(), address[:2], data)

    def _on_timer(self) -> None:
        self._timer = None
        self._update_wall_clock()
        self._drain()
        self.core.tick(time.monotonic())
        self._ticked.set()
        self._pump()

    def _update_wall_clock(self) -> None:
        self.core.set_wall_clock(int(time.time() * 1000))

    def _pump(self) -> None:
        """Carry out the core's effects and reschedule the timer."""
        if self._socket is None:
            return
        loop = asyncio.get_running_loop()
        for effect in self.core.take():
            match effect:
                case SendPacket(to, data):
                    try:
                        self._socket.sendto(data, to)
                    except OSError:
                        self._count("send_errors")  # no route or a full buffer: the same as packet loss
                case OpenExchange():
                    spawn(self._tasks, self._stream(effect), "gossip stream")
                case RowsChanged() | MemberChanged() if not self._changed:
                    self._changed = True
                    loop.call_soon(self._notify)
                case AckChanged():
                    self._acked.set()
                    self._acked = asyncio.Event()
                case Notice(text):
                    log.warning("gossip: %s", text)
        deadline = self.core.next_deadline()
        if self._timer is not None:
            if deadline == self._timer_at:
                return
            self._timer.cancel()
            self._timer = None
        if deadline is not None:
            self._timer_at = deadline
            self._timer = loop.call_later(max(0.0, deadline - time.monotonic()), self._on_timer)

    def _notify(self) -> None:
        self._changed = False
        for callback in self._callbacks:
            try:
                callback()
            except Exception:
                log.exception("gossip: a callback failed")

    # -- inner: streams

    async def _stream(self, request: OpenExchange) -> None:
        core, is_ping = self.core, request.kind is StreamKind.PING
        timeout = core.context.config.probe_interval * core.context.config.awareness_max if is_ping else STREAM_TIMEOUT
        answered = False

        def on_connected() -> None:
            if is_ping:
                self._drain()
                core.stream_connected(time.monotonic(), request)
                self._pump()

        def on_reply(payload: bytes) -> bytes:
            nonlocal answered
            self._drain()
            final = core.stream_reply(time.monotonic(), request, payload)
            answered = True
            self._joined(request, True)
            self._pump()
            return final

        try:
            await exchange(request.to, self._label, self._ring, request.request, on_connected, on_reply, timeout)
        except (OSError, EOFError, TimeoutError, Refused, Malformed) as error:
            log.debug("gossip: %s with %s:%d failed: %r", request.kind.value, *request.to, error)
            if isinstance(error, ConnectionRefusedError) and is_ping:
                self._drain()
                core.stream_refused(time.monotonic(), request)
            if not answered:
                core.stream_failed(time.monotonic(), request)
                self._joined(request, False)
                self._pump()

    def _joined(self, request: OpenExchange, ok: bool) -> None:
        future = self._joins.pop(request.to, None) if request.kind is StreamKind.SYNC else None
        if future is not None:
            future.set_result(ok)

    def _serve(self, payload: bytes) -> bytes:
        self._drain()
        answer = self.core.serve(time.monotonic(), payload)
        self._pump()
        return answer

    def _count(self, name: str) -> None:
        self.core.context.counters[name] += 1


def _bind(address: Address) -> tuple[socket.socket, socket.socket]:
    """A UDP and a listening TCP socket on the same port."""
    host, port = address
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    for _ in range(32 if port == 0 else 1):
        datagram = socket.socket(family, socket.SOCK_DGRAM)
        listener = socket.socket(family, socket.SOCK_STREAM)
        try:
            datagram.setblocking(False)
            datagram.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER)
            datagram.bind((host, port))
            chosen = datagram.getsockname()[1]
            listener.setblocking(False)
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            listener.bind((host, chosen))
            return datagram, listener
        except OSError as error:
            datagram.close()
            listener.close()
            last = OSError(error.errno, f"gossip cannot bind {host}:{port}, UDP and TCP: {error.strerror}")
    raise last
