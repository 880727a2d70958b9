"""The gossip node that the agent runs: sockets and clock around `core.GossipCore`.

The driver drains the UDP socket with add_reader and recvfrom, which is five times cheaper than asyncio's transport. It
also reads pending packets before any timer runs: a paused process must see the queued acks before it accuses a peer.
TCP on the same port carries anti-entropy, large rows and fallback pings.

    g = GossipNode("id", ("0.0.0.0", 7946), ("10.0.0.1", 7946), label="cluster id", keys=[key])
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
import random
import socket
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from msgspec.structs import replace

from swarm_agent.system.background import end, spawn

from .config import GossipConfig
from .context import GossipContext
from .core import GossipCore
from .messages import Alive, Malformed
from .seal import Keyring, Refused
from .streams import Guest, StreamServer, connect
from .types import Address, Changed, Member, MemberChanged, OpenExchange, Row, RowTooLarge, RowVersion, SendPacket

log = logging.getLogger("swarm.gossip")

DATAGRAM = 65_536  # recvfrom above 128 KiB makes CPython map and unmap memory each time
DRAIN = 256  # datagrams per wake-up, so that a flood cannot block the loop
RECEIVE_BUFFER = 4 * 1024 * 1024  # socket buffer, large enough to lose nothing in a pause of a second
STREAM_TIMEOUT = 10.0


class GossipNode:
    """Runs the gossip core on real sockets and timers.

    Port 0 in `bind` picks a free port. Port 0 in `advertise` means the bound port (for tests). `admit` decides whether
    an announced member belongs to the cluster. `guests`: other protocols on the TCP port; see streams.py."""

    def __init__(
        self,
        node_id: str,
        bind: Address,
        advertise: Address,
        label: str,
        keys: Sequence[bytes],
        *,
        meta: bytes = b"",
        config: GossipConfig | None = None,
        admit: Callable[[Alive], bool] = lambda fact: True,
        guests: Mapping[bytes, Guest] = {},
    ) -> None:
        self._bind = bind
        self._ring = Keyring(label.encode(), keys)
        epoch = int(time.time() * 1000)
        info = Alive(node_id, epoch, *advertise, epoch, meta)
        self._context = GossipContext(info, self._ring, config or GossipConfig(), random.Random(), time.monotonic())
        self.core = GossipCore(self._context, admit)
        self.streams = StreamServer(self._ring, self._serve, self._context.counters, guests)
        self._socket: socket.socket | None = None  # None: not started, or stopped
        self._server: asyncio.Server | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._exchanges: set[asyncio.Task[None]] = set()
        self._joins: dict[Address, bool | None] = {}  # whether each seed of the last join answered; None: not yet
        self._callbacks: list[Callable[[], None]] = []
        self._changed = False  # the callbacks are scheduled
        self._progress = asyncio.Event()  # wakes the callers of _wait_until

    async def start(self) -> None:
        """Bind UDP and TCP. Raises OSError that names the address when it is taken."""
        self._socket, listener = _bind(self._bind)
        # Serving starts in a separate step below. If that step is cancelled, stop() can still close the server.
        self._server = await asyncio.start_server(self.streams.handle, sock=listener, start_serving=False)
        me = self._context.me
        me.info = replace(me.info, port=me.info.port or self._socket.getsockname()[1])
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
        seeds = [address for address in dict.fromkeys(addresses) if address != self.address]
        self.set_seeds(seeds)
        self._joins = dict.fromkeys(seeds)
        with self._turn():
            for address in seeds:
                self.core.sync.begin(address)
        await self._wait_until(lambda: None not in self._joins.values(), timeout)
        return sum(answered is True for answered in self._joins.values())

    async def leave(self, timeout: float = 3.0) -> None:
        """Announce that this node leaves, so that peers do not declare it dead. Call stop() afterwards."""
        with self._turn():
            self.core.membership.leave()
        await self._wait_until(lambda: self.core.left, timeout)  # after a timeout, others find out by probing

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
        await end(*self._exchanges)
        self._progress.set()

    def set_keys(self, keys: Sequence[bytes]) -> None:
        """Replace the keyring. See `Keyring` for how to rotate keys without packet loss."""
        self._ring.replace(keys)

    def set_seeds(self, addresses: Iterable[Address]) -> None:
        """Set the seeds (the managers' addresses). Each is retried while no live member has that address."""
        self.core.sync.seeds = tuple(addresses)

    def set_meta(self, meta: bytes) -> None:
        """Set this node's meta and announce it. The limit is GossipConfig.meta_limit bytes."""
        limit = self._context.config.meta_limit
        if len(meta) > limit:
            raise RowTooLarge(f"meta has {len(meta)} bytes, the limit is {limit}")
        with self._turn():
            self._context.announce(meta=meta)

    @property
    def address(self) -> Address:
        """The address at which peers reach this node."""
        return self._context.me.address

    def members(self) -> list[Member]:
        return self.core.members()

    def member(self, id: str) -> Member | None:
        """One member by id, in constant time. None if it is unknown."""
        peer = self._context.member(id)
        return None if peer is None else self.core.public(peer)

    def publish(self, table: str, key: str, value: bytes | None) -> RowVersion:
        """Create or replace a row of this node. Raises RowTooLarge."""
        with self._turn():
            return self.core.rows.publish(table, key, value)

    def withdraw(self, table: str, key: str) -> RowVersion:
        """Remove a row of this node. Does nothing if the row does not exist."""
        return self.publish(table, key, None)

    def baseline(self) -> RowVersion:
        """Announce that this process has published all its initial rows.

        Peers keep the previous process's rows until then, so that endpoints do not disappear during a restart. Without
        this call, those rows expire after GossipConfig.takeover_grace.
        """
        with self._turn():
            return self.core.rows.baseline()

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
        with self._turn():
            self.core.acks.mark(token)

    async def wait_applied(self, version: RowVersion, timeout: float) -> set[str]:
        """Wait until all live members have applied this version of our rows. Return the ids of those that are late.

        Members that die or leave meanwhile do not count.
        """
        acks = self.core.acks
        with self._turn():
            acks.wait(version.sequence)
        try:
            await self._wait_until(lambda: not acks.missing(version.sequence), timeout)
        finally:
            acks.end_wait(version.sequence)
        return acks.missing(version.sequence)

    def has_applied(self, id: str, version: RowVersion) -> bool:
        """Whether a live member has acknowledged this version of our rows."""
        peer = self._context.members.get_live(id)
        return peer is not None and self.core.acks.acked(peer) >= version.sequence

    def stats(self) -> dict[str, int]:
        """Monotonic counters and gauges by name, for metrics and diagnostics."""
        return self.core.stats()

    # -- inner: loop and sockets

    @contextlib.contextmanager
    def _turn(self) -> Iterator[None]:
        """Wrap one input to the core. Update the time before it, and carry out its effects after it."""
        self.core.wake(time.monotonic())
        try:
            yield
        finally:
            self._pump()

    async def _wait_until(self, done: Callable[[], bool], timeout: float) -> None:
        """Wait until the condition holds, the node stops, or the timeout expires."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                while self._socket is not None and not done():
                    self._progress.clear()
                    await self._progress.wait()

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
                self._context.counters["receive_errors"] += 1  # ICMP from an earlier send; the next read works
                continue
            self.core.receive(time.monotonic(), address[:2], data)

    def _on_timer(self) -> None:
        self._timer = None
        self._update_wall_clock()
        self._drain()
        self.core.tick(time.monotonic())
        self._progress.set()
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
                        self._context.counters["send_errors"] += 1  # no route or a full buffer: like packet loss
                case OpenExchange():
                    spawn(self._exchanges, self._exchange(effect), "gossip stream")
                case Changed.ACKS:
                    self._progress.set()
                case Changed.ROWS | MemberChanged() if not self._changed:
                    self._changed = True
                    loop.call_soon(self._notify)
        deadline = self.core.next_deadline()
        if self._timer is None or self._timer.when() != deadline:
            if self._timer is not None:
                self._timer.cancel()
            self._timer = loop.call_at(deadline, self._on_timer)  # the loop's clock is time.monotonic()

    def _notify(self) -> None:
        self._changed = False
        self._progress.set()  # a caller may be waiting for a member that is now gone
        for callback in self._callbacks:
            try:
                callback()
            except Exception:
                log.exception("gossip: a callback failed")

    # -- inner: streams

    async def _exchange(self, request: OpenExchange) -> None:
        core, config = self.core, self._context.config
        timeout = config.probe_interval * config.awareness_max if request.kind == "ping" else STREAM_TIMEOUT
        answered = False
        try:
            async with connect(request.to, self._ring, timeout) as stream:
                with self._turn():
                    core.host_answered(request, accepted=True)
                reply = await stream.ask(request.request)
                with self._turn():
                    self._drain()
                    final = core.stream_reply(request, reply)
                answered = True
                await stream.send(final)
        except (OSError, EOFError, TimeoutError, Refused, Malformed) as error:
            log.debug("gossip: %s with %s:%d failed: %r", request.kind, *request.to, error)
            with self._turn():
                if isinstance(error, ConnectionRefusedError):
                    core.host_answered(request, accepted=False)
                if not answered:
                    core.stream_failed(request)
        if request.kind == "sync" and request.to in self._joins:
            self._joins[request.to] = self._joins[request.to] or answered
            self._progress.set()

    def _serve(self, payload: bytes) -> bytes:
        with self._turn():
            self._drain()
            return self.core.serve(payload)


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
