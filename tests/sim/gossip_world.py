"""A seeded simulation of real gossip cores.

It has one event heap, a faulty network, and processes that pause, starve, die and restart. Every packet consists of the
sealed bytes that a socket would carry. The world checks the protocol's invariants on a node after each of its events.
`settle()` checks convergence: after the faults end, all nodes agree.
"""

from __future__ import annotations

import heapq
import random
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from swarm_agent.gossip.config import GossipConfig
from swarm_agent.gossip.context import GossipContext
from swarm_agent.gossip.core import GossipCore
from swarm_agent.gossip.members import Peer
from swarm_agent.gossip.messages import Alive
from swarm_agent.gossip.seal import Keyring, Refused, StreamSealer
from swarm_agent.gossip.types import Address, Changed, MemberChanged, OpenExchange, SendPacket, State

from .gossip_rules import Touched, check, check_complete, own_records, witness
from .gossip_shared import Common

KEY = bytes(range(32))
EPOCH_MS = 1_000_000
EPOCH_BEHIND = 1000  # the epoch of a host whose clock is a day behind
CONNECT_TIMEOUT = 3.0
MANY = 250


class Node:
    """One host, with its current process and the member changes that it reported."""

    def __init__(self, id: str, address: Address) -> None:
        self.id = id
        self.address = address
        self.core: GossipCore
        self.touched: Touched
        self.ring = Keyring(b"world", [KEY])
        self.epoch = 0
        self.up = False
        self.powered = False  # without its process, a host refuses connections; without power, it is silent
        self.generation = 0
        self.paused = False
        self.frozen = False  # the whole host is paused and accepts no connections
        self.inbox: list[tuple[Callable[..., None], tuple[Any, ...]]] = []
        self.lag = 0.0  # starvation: packets are read up to this many seconds late, but timers run on time
        self.tick_at: float | None = None
        self.auto_apply = True
        self.dirty = False
        self.events: list[tuple[float, str, State | None, State]] = []
        self.highest: dict[str, int] = {}  # member: incarnation last stored
        self.bytes_out = 0
        self.packets_out = 0

    def state(self, id: str) -> State | None:
        peer = self.core.context.members.get(id)
        return None if peer is None else peer.state

    def peers(self) -> Iterable[Peer]:
        return self.core.context.members.live()

    def live(self) -> set[str]:
        return {self.id, *(peer.id for peer in self.peers())}

    def sequence_of(self, owner: str) -> int:
        """The sequence number up to which this node has all changes of the owner's rows."""
        log = self.core.rows.log(owner)
        return 0 if log is None else log.watermark

    def rows(self, table: str = "t") -> dict[tuple[str, str], bytes]:
        return {(row.owner, row.key): row.value for row in self.core.rows.rows(table)}


class _Stream(NamedTuple):
    """One TCP exchange between two processes, with the sealers of both ends."""

    source: Node
    source_generation: int
    target: Node
    target_generation: int
    request: OpenExchange
    client: StreamSealer
    server: StreamSealer

    @property
    def source_up(self) -> bool:
        return self.source.up and self.source.generation == self.source_generation

    @property
    def target_up(self) -> bool:
        return self.target.up and self.target.generation == self.target_generation


def read_frames(sealer: StreamSealer, sealed: bytes) -> bytes:
    """The message in these frames."""
    at = 0
    while True:
        size = int.from_bytes(sealed[at : at + 4], "big")
        message = sealer.open(sealed[at + 4 : at + 4 + size])
        at += 4 + size
        if message is not None:
            return message


class World:
    def __init__(
        self,
        seed: int | str = 0,
        *,
        config: GossipConfig | None = None,
        core: type[GossipCore] = GossipCore,
        loss: float = 0.0,
        delay: tuple[float, float] = (0.0002, 0.002),
        duplicate: float = 0.0,
        check: bool = True,
    ) -> None:
        self.seed = seed
        self.config = config or GossipConfig()
        self.core_type = core
        self.loss = loss
        self.delay = delay
        self.duplicate = duplicate
        self.check = check
        self.now = 0.0
        self.nodes: dict[str, Node] = {}
        self.common: Common | None = None
        self.by_address: dict[Address, Node] = {}
        self.cuts: set[tuple[str, str]] = set()  # (from, to)
        self._sides: dict[str, int] = {}
        self.tamper: Callable[[Node, Node, bytes], bytes | None] | None = None
        self._net = random.Random(f"{seed}/net")
        self._heap: list[tuple[float, int, Callable[..., None], tuple[Any, ...]]] = []
        self._order = 0
        self.events = 0
        # The ground truth for the invariants.
        self.true_incarnation: dict[str, int] = {}
        self.accused: dict[str, int] = {}
        self.said_farewell: set[str] = set()
        self.history: dict[str, dict[tuple[int, int], tuple[str, str, bytes | None]]] = {}
        self.deaths: list[tuple[float, str, str]] = []  # (time, observer, subject)
        self.verdicts: dict[tuple[str, int], float] = {}  # (subject, incarnation): when it was first declared dead

    # -- building

    def start(
        self, id: str, *, incarnation: int | None = None, address: Address | None = None, meta: bytes = b""
    ) -> Node:
        """Start a process for the node, for the first time or after kill()."""
        node = self.nodes.get(id)
        if node is None:
            number = len(self.nodes) + 1
            node = self.nodes[id] = Node(id, address or (f"10.0.{number // 250}.{number % 250 + 1}", 7946))
        elif address is not None:
            self.by_address.pop(node.address, None)
            node.address = address
        assert not node.up
        self.by_address[node.address] = node
        node.generation += 1
        node.powered = True
        node.up, node.paused, node.frozen, node.lag = True, False, False, 0.0
        node.inbox, node.highest, node.tick_at, node.dirty = [], {}, None, False
        epoch = EPOCH_MS + int(self.now * 1000) if incarnation is None else incarnation
        info, rng = Alive(id, epoch, *node.address, epoch, meta), random.Random(f"{self.seed}/{id}/{node.generation}")
        node.core = self.core_type(GossipContext(info, node.ring, self.config, rng, self.now))
        node.epoch = node.core.context.me.info.epoch
        node.touched = Touched(node.core)
        node.core.start(self.now)
        self._after(node)
        return node

    def cluster(self, count: int, settle: bool = True) -> list[Node]:
        """Start nodes n0, n1, ... and join them to n0. With `settle`, run until they agree."""
        nodes = [self.start(f"n{i}") for i in range(count)]
        for node in nodes[1:]:
            self.join(node.id, nodes[0].id)
        if settle:
            self.settle()
        return nodes

    def formed(self, count: int) -> list[Node]:
        """Start nodes n0, n1, ... that already know each other.

        A running large cluster is cheap to simulate. Forming it is not, because the joins cost N² facts.
        """
        nodes = [self.start(f"n{i}") for i in range(count)]
        self.common = Common([node.core for node in nodes], self.now)
        for node in nodes:
            node.core.context.queue.cancel_member(node.id)
            node.core.sync.seeds = (nodes[0].address,)
            self.common.give(node.core)
            node.touched = Touched(node.core)
        return nodes

    def join(self, id: str, seed: str) -> None:
        node = self.nodes[id]
        node.core.sync.seeds = (self.nodes[seed].address,)
        self.do(id, lambda core: core.sync.begin(self.nodes[seed].address))

    def do(self, id: str, call: Callable[[GossipCore], Any]) -> Any:
        """Call the core of that node as its driver would."""
        node = self.nodes[id]
        node.core.wake(self.now)
        result = call(node.core)
        self._after(node)
        return result

    def publish(self, id: str, key: str, value: bytes | None, table: str = "t") -> int:
        node = self.nodes[id]
        before = node.core.rows.own.watermark
        node.core.context.timers.wake(self.now)
        version = node.core.rows.publish(table, key, value)
        if node.core.rows.own.watermark > before:
            self.history.setdefault(id, {})[version] = (table, key, value)
        self._after(node)
        return version.sequence

    # -- faults

    def kill(self, id: str) -> None:
        """Power off the host. It sends nothing more, not even a leave message."""
        self.end(id)
        self.nodes[id].powered = False

    def end(self, id: str) -> None:
        """End the process without a leave message. Its host stays on."""
        node = self.nodes[id]
        node.up = False
        node.generation += 1
        node.inbox = []

    def leave(self, id: str) -> None:
        self.said_farewell.add(id)
        self.do(id, lambda core: core.membership.leave())

    def pause(self, id: str, seconds: float, frozen: bool = False) -> None:
        """Pause the process. Incoming packets wait in its socket. With `frozen`, its kernel pauses too."""
        node = self.nodes[id]
        node.paused, node.frozen = True, frozen
        self.at(seconds, self._resume, node, node.generation)

    def _resume(self, node: Node, generation: int) -> None:
        if not node.up or node.generation != generation:
            return
        node.paused = node.frozen = False
        waiting, node.inbox = node.inbox, []
        for call, args in waiting:  # the driver drains the socket before it runs timers
            call(*args)
        node.core.tick(self.now)
        self._after(node)

    def partition(self, *groups: Iterable[str]) -> None:
        sides = {id: number for number, group in enumerate(groups) for id in group}
        self._sides = {id: sides.get(id, -1) for id in self.nodes}

    def cut(self, a: str, b: str, both: bool = True) -> None:
        self.cuts.add((a, b))
        if both:
            self.cuts.add((b, a))

    def heal(self) -> None:
        self.cuts.clear()
        self._sides = {}
        self.loss = 0.0
        self.duplicate = 0.0
        for node in self.nodes.values():
            node.lag = 0.0

    # -- time

    def at(self, seconds: float, call: Callable[..., None], *args: Any) -> None:
        self._order += 1
        heapq.heappush(self._heap, (self.now + seconds, self._order, call, args))

    def run(self, seconds: float) -> None:
        self.run_until(lambda: False, seconds)

    def run_until(self, fact: Callable[[], bool], limit: float, step: float = 0.0) -> bool:
        """Run until `fact` holds or `limit` seconds pass. Checks it after each event, or once per `step`."""
        end = self.now + limit
        look = self.now
        if fact():
            return True
        while self._heap and self._heap[0][0] <= end:
            self.now, _, call, args = heapq.heappop(self._heap)
            self.events += 1
            call(*args)
            if self.now >= look:
                look = self.now + step
                if fact():
                    return True
        self.now = end
        return fact()

    # -- running a node

    def _after(self, node: Node) -> None:
        core = node.core
        if core.context.me.info.epoch != node.epoch:  # restamped: the same history under a later epoch
            told = self.history.get(node.id, {})
            told.update({(core.context.me.info.epoch, n): row for (e, n), row in told.items() if e == node.epoch})
            node.epoch = core.context.me.info.epoch
        for effect in core.take():
            match effect:
                case SendPacket(to, data):
                    self._send(node, to, data)
                case OpenExchange():
                    self._open(node, effect)
                case MemberChanged(member, old):
                    node.events.append((self.now, member.id, old, member.state))
                    witness(self, node, member.id, old, member.state)
                    self._apply_soon(node)
                case Changed.ROWS:
                    self._apply_soon(node)
        deadline = core.next_deadline()
        if node.tick_at is None or deadline < node.tick_at:
            node.tick_at = deadline
            self.at(max(0.0, deadline - self.now), self._tick, node, node.generation, deadline)
        if self.check:
            check(self, node)

    def _tick(self, node: Node, generation: int, planned: float) -> None:
        if node.generation != generation or not node.up or node.tick_at != planned:
            return
        node.tick_at = None
        if node.paused:
            return  # _resume ticks
        deadline = node.core.next_deadline()
        if deadline <= self.now + 1e-6:
            node.core.tick(self.now)
        self._after(node)

    def _apply_soon(self, node: Node) -> None:
        if node.auto_apply and not node.dirty:
            node.dirty = True
            self.at(0.005, self._apply, node, node.generation)

    def _apply(self, node: Node, generation: int) -> None:
        if node.generation == generation and node.up:
            node.dirty = False
            if not node.paused:
                node.core.acks.mark(node.core.rows.snapshot())
                self._after(node)

    # -- datagrams

    def _blocked(self, source: Node, target: Node) -> bool:
        sides = self._sides
        if sides and source.id in sides and target.id in sides and sides[source.id] != sides[target.id]:
            return True
        return (source.id, target.id) in self.cuts

    def _send(self, source: Node, to: Address, data: bytes) -> None:
        if self.check:
            assert len(data) <= self.config.packet_size, f"a packet of {len(data)} bytes"
        source.bytes_out += len(data)
        source.packets_out += 1
        target = self.by_address.get(to)
        if target is None:
            return
        for _ in range(1 + (self._net.random() < self.duplicate)):
            if self._blocked(source, target) or self._net.random() < self.loss:
                continue
            packet: bytes | None = data
            if self.tamper is not None:
                packet = self.tamper(source, target, data)
                if packet is None:
                    continue
            self.at(self._net.uniform(*self.delay), self._arrive, target, target.generation, source.address, packet)

    def _arrive(self, target: Node, generation: int, source: Address, data: bytes) -> None:
        if target.generation != generation or not target.up:
            return
        if target.lag:
            self.at(self._net.uniform(0, target.lag), self._read, target, generation, source, data)
        else:
            self._read(target, generation, source, data)

    def _read(self, target: Node, generation: int, source: Address, data: bytes) -> None:
        if target.generation != generation or not target.up:
            return
        if target.paused:
            target.inbox.append((self._read, (target, generation, source, data)))
            return
        target.core.receive(self.now, source, data)
        self._after(target)

    # -- streams: request, answer, final message. TCP retransmits, so loss becomes delay.

    def _hop(self) -> float:
        delay = self._net.uniform(*self.delay)
        while self._net.random() < self.loss:
            delay += 0.2
        return delay

    def _connected(self, a: Node, b: Node) -> bool:
        return not self._blocked(a, b) and not self._blocked(b, a)

    def _open(self, source: Node, request: OpenExchange) -> None:
        target = self.by_address.get(request.to)
        if target is not None and target.powered and not target.up and self._connected(source, target):
            self.at(2 * self._hop(), self._stream_refused, source, source.generation, request)
            return
        if target is None or not target.up or target.frozen or not self._connected(source, target):
            self.at(CONNECT_TIMEOUT, self._stream_fails, source, source.generation, request)
            return
        client = StreamSealer(source.ring, client=True)
        server = StreamSealer(target.ring, client=False)
        client.greet(server.hello)
        server.greet(client.hello)
        sealed = client.seal(request.request)
        stream = _Stream(source, source.generation, target, target.generation, request, client, server)
        hop = self._hop()
        self.at(2 * hop, self._stream_connected, stream)
        self.at(3 * hop, self._stream_serve, stream, sealed)

    def _stream_connected(self, stream: _Stream) -> None:
        source = stream.source
        if not stream.source_up:
            return
        if source.paused:
            source.inbox.append((self._stream_connected, (stream,)))
            return
        source.core.wake(self.now)
        source.core.host_answered(stream.request, accepted=True)
        self._after(source)

    def _stream_refused(self, source: Node, generation: int, request: OpenExchange) -> None:
        if source.generation != generation or not source.up:
            return
        if source.paused:
            source.inbox.append((self._stream_refused, (source, generation, request)))
            return
        source.core.wake(self.now)
        source.core.host_answered(request, accepted=False)
        self._stream_fails(source, generation, request)

    def _stream_fails(self, source: Node, generation: int, request: OpenExchange) -> None:
        if source.generation == generation and source.up:
            if source.paused:
                source.inbox.append((self._stream_fails, (source, generation, request)))
                return
            source.core.wake(self.now)
            source.core.stream_failed(request)
            self._after(source)

    def _stream_serve(self, stream: _Stream, sealed: bytes) -> None:
        source, target = stream.source, stream.target
        if not stream.target_up or not self._connected(source, target):
            self.at(CONNECT_TIMEOUT, self._stream_fails, source, stream.source_generation, stream.request)
            return
        if target.paused:
            target.inbox.append((self._stream_serve, (stream, sealed)))
            return
        try:
            message = read_frames(stream.server, sealed)
        except Refused:
            self._stream_fails(source, stream.source_generation, stream.request)
            return
        target.core.wake(self.now)
        answer = target.core.serve(message)
        self._after(target)
        if not answer:
            self._stream_fails(source, stream.source_generation, stream.request)
            return
        lag = self._net.uniform(0, source.lag) if source.lag else 0.0
        self.at(self._hop() + lag, self._stream_answer, stream, stream.server.seal(answer))

    def _stream_answer(self, stream: _Stream, sealed: bytes) -> None:
        source = stream.source
        if not stream.source_up:
            return
        if source.paused:
            source.inbox.append((self._stream_answer, (stream, sealed)))
            return
        source.core.wake(self.now)
        final = source.core.stream_reply(stream.request, read_frames(stream.client, sealed))
        self._after(source)
        if final:
            self.at(self._hop(), self._stream_final, stream, stream.client.seal(final))

    def _stream_final(self, stream: _Stream, sealed: bytes) -> None:
        target = stream.target
        if not stream.target_up:
            return
        if target.paused:
            target.inbox.append((self._stream_final, (stream, sealed)))
            return
        target.core.wake(self.now)
        target.core.serve(read_frames(stream.server, sealed))
        self._after(target)

    # -- agreement

    def agreed(self) -> bool:
        """Whether all running nodes see exactly each other and the same rows.

        All nodes must have the same digest, the same member count and no suspects. The member lists and rows are
        compared on a sample of at most MANY nodes.
        """
        up = [node for node in self.nodes.values() if node.up and not node.core.context.leaving]
        if len({(node.core.context.digest.value, node.core.context.members.live_count) for node in up}) > 1:
            return False
        if any(peer.state is State.SUSPECT for node in up for peer in own_records(node)):
            return False
        ids = {node.id for node in up}
        sample = up if len(up) <= MANY else random.Random(self.events).sample(up, MANY)
        if any(node.live() != ids for node in sample):
            return False
        truth = up[0].rows() if up else {}
        own = {(n.id, r.key): r.value for n in up for r in n.core.rows.own.rows("t")}
        return truth == own and all(node.rows() == truth for node in sample)

    def settle(self, limit: float = 60.0) -> float:
        """Run until all nodes agree and return the time taken. On timeout, the error lists each node's view."""
        start = self.now
        if not self.run_until(self.agreed, limit, step=0.05):
            views = {
                node.id: (sorted(node.live()), node.core.context.digest.value, len(node.rows()))
                for node in self.nodes.values()
                if node.up
            }
            raise AssertionError(f"seed {self.seed}: no agreement after {limit} s: {views}")
        for node in self.nodes.values():
            if node.up:
                check_complete(self, node)
        if self.common is not None:
            self.common.check()
        return self.now - start
