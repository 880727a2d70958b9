"""One gossip node without I/O: datagrams, stream messages, time and commands in, effects out.

The caller passes the time with each call and carries out the effects that `take()` returns (types.Effect). It must
drain the socket and then call `tick` at `next_deadline()`. The same inputs and seed give the same outputs, so the
simulator (tests/sim) runs many cores in one thread.

Parts: context (shared state, sending), rows and acks (endpoint tables), sync (anti-entropy), membership (facts), probe
(failure detection). This file connects them, dispatches messages, contacts seeds and forgets old members.
"""

from __future__ import annotations

import random
from collections.abc import Callable

from . import messages as m
from .config import GossipConfig
from .context import GossipContext
from .members import Peer
from .membership import MembershipRules
from .rows import Rows
from .seal import Keyring, Refused, ReplayGuard
from .sync import AntiEntropy
from .types import Address, Effect, Member, OpenExchange, State, StreamKind

HOUSEKEEPING = 5.0  # seconds
CLOCKS_DIFFER = 24 * 3600 * 1000  # milliseconds by which hosts' clocks may be apart


class GossipCore:
    """`incarnation`: wall-clock milliseconds at start, so that a restarted process is ahead of its predecessor.

    `admit`: decides whether to accept an announced member at that address.
    `session`: seal.SESSION_SIZE random bytes, unique to this process. Packet keys are derived from it.
    """

    def __init__(
        self,
        id: str,
        host: str,
        port: int,
        *,
        label: bytes,
        ring: Keyring,
        rng: random.Random,
        now: float,
        incarnation: int,
        session: bytes,
        meta: bytes = b"",
        config: GossipConfig | None = None,
        admit: Callable[[m.Alive], bool] = lambda fact: True,
    ) -> None:
        me = Peer(id, host, port, incarnation, incarnation, meta, now)
        self._admit = admit
        self.context = GossipContext(me, config or GossipConfig(), rng, ring, label, session, now)
        self.rows = Rows(self.context)
        self.sync = AntiEntropy(self.context, self.rows)
        self.membership = MembershipRules(self.context, self.rows, self.sync)
        self.prober = self.membership.prober
        self.seeds: tuple[Address, ...] = ()
        self._guard = ReplayGuard()
        # (message, sender's id, its address). Stream-only messages are handled in serve() and stream_reply().
        self._handlers: dict[type, Callable[..., object]] = {
            m.Ping: self._on_ping,
            m.PingReq: lambda msg, sender, addr: self.prober.relay(msg, addr),
            m.Ack: lambda msg, sender, addr: self.prober.ack(msg.seq),
            m.Nack: lambda msg, sender, addr: self.prober.nack(msg.seq),
            m.Alive: lambda msg, sender, addr: self.membership.alive(msg),
            m.Suspect: lambda msg, sender, addr: self.membership.suspect(msg.id, msg.incarnation, msg.by, sender),
            m.Dead: lambda msg, sender, addr: self.membership.dead(msg.id, msg.incarnation, msg.by, sender),
            m.Record: lambda msg, sender, addr: self.rows.on_record(msg, sender),
            m.Applied: lambda msg, sender, addr: self.rows.acks.on_applied(msg, sender),
            m.AskApplied: self._on_ask,
            m.Pull: lambda msg, sender, addr: self.rows.on_pull(msg, addr),
            m.Delta: lambda msg, sender, addr: self.rows.on_delta(msg),
            m.TooBig: lambda msg, sender, addr: self.rows.on_too_big(msg.owner, sender),
            m.Who: lambda msg, sender, addr: self.context.send(addr, me.alive()),
        }
        self.context.update_own_digest()

    def start(self, now: float) -> None:
        context = self.context
        context.timers.wake(now)
        self.prober.start()
        self.sync.start()
        context.timers.after(context.config.seed_interval, self._contact_seed)
        context.timers.after(HOUSEKEEPING, self._housekeeping)
        self.context.announce()

    def next_deadline(self) -> float | None:
        return self.context.timers.next()

    def tick(self, now: float) -> None:
        self.wake(now)
        self.context.timers.fire()

    def set_wall_clock(self, milliseconds: int) -> None:
        """Set the wall clock, in milliseconds since 1970. Facts more than a day ahead are rejected as forged."""
        self.context.latest = milliseconds + CLOCKS_DIFFER

    def take(self) -> list[Effect]:
        """Return and clear the pending effects."""
        effects, self.context.effects = self.context.effects, []
        return effects

    def wake(self, now: float) -> None:
        """Update the time. Call this before a command that takes no time, or its timers are set in the past."""
        pause = self.context.timers.wake(now)
        if pause:
            self.context.counters["pauses"] += 1
            self.context.awareness.add(1)
            self.membership.stalled(pause)

    # -- datagrams

    def receive(self, now: float, address: Address, datagram: bytes) -> None:
        """Handle one datagram. Never raises. Unusable ones are counted."""
        self.wake(now)
        context = self.context
        counters = context.counters
        counters["packets_received"] += 1
        counters["bytes_received"] += len(datagram)
        try:
            session, sequence, payload = context.sealer.open(datagram)
            header, messages = self._unpack(payload)
            if header.sender == context.me.id:
                raise Refused("own_id")
            self._guard.check(session, sequence, header.sender)
        except Refused as refused:
            counters[f"refused_{refused}"] += 1
            return
        except m.Malformed:
            counters["refused_malformed"] += 1
            return
        peer = self.membership.on_header(header, address)
        for message in messages:
            handler = self._handlers.get(type(message))
            if handler is not None:
                handler(message, header.sender, address)
        if peer is not None:
            self._after_header(header, peer)

    def _unpack(self, payload: bytes, frame: int = m.PACKET_FRAME) -> tuple[m.Header, list[m.Message]]:
        """Decode a payload and drop the members that are not admitted. Raises Malformed."""
        header, messages, skipped = m.unpack(payload, frame, self.context.latest)
        admitted = [message for message in messages if not isinstance(message, m.Alive) or self._admit(message)]
        self.context.counters["messages_skipped"] += skipped
        self.context.counters["members_refused"] += len(messages) - len(admitted)
        return header, admitted

    def _after_header(self, header: m.Header, peer: Peer) -> None:
        """Compare the header with our state. This runs after the messages, which may have removed the difference."""
        if header.epoch >= peer.epoch:
            self.rows.note_version(header.sender, header.epoch, header.sequence)
            self.rows.correct(peer, header.epoch)
        if peer.live:
            self.sync.note_digest(peer, header.digest)

    def _on_ping(self, ping: m.Ping, sender: str, address: Address) -> None:
        if ping.target == self.context.me.id:
            self.context.send(address, m.Ack(ping.seq), peer=self.context.members.get_live(sender))
        else:
            self.context.counters["pings_misaddressed"] += 1

    def _on_ask(self, request: m.AskApplied, sender: str, address: Address) -> None:
        if self.rows.acks.on_ask(request, sender, address):
            self.rows.note_version(request.owner, request.epoch, request.seq)

    # -- streams

    def serve(self, now: float, payload: bytes) -> bytes:
        """Handle one message of a TCP connection that a peer opened. Returns the answer or b"". Raises Malformed."""
        self.wake(now)
        header, messages = self._unpack(payload, m.STREAM_FRAME)
        answer: list[m.Message] = []
        for message in messages:
            if isinstance(message, m.Ping) and message.target == self.context.me.id:
                answer.append(m.Ack(message.seq))
            elif isinstance(message, m.Pull):
                answer += self.rows.on_pull(message, None)
        self.membership.merge(messages, header.sender)
        for message in messages:
            if isinstance(message, m.Sync):
                answer += self.sync.answer(message)
        peer = self.membership.on_header(header, None)
        if peer is not None and header.epoch >= peer.epoch:
            self.rows.note_version(header.sender, header.epoch, header.sequence)
        return self.context.stream_payload(answer) if answer else b""

    def stream_reply(self, now: float, request: OpenExchange, payload: bytes) -> bytes:
        """Handle the answer to a stream that we opened. Returns what to write before closing, or b""."""
        self.wake(now)
        header, messages = self._unpack(payload, m.STREAM_FRAME)
        final: list[m.Message] = []
        if request.kind is StreamKind.PING:
            for message in messages:
                if isinstance(message, m.Ack):
                    self.prober.ack(message.seq, stream=True)
        self.membership.merge(messages, header.sender)
        more = False
        for message in messages:
            if isinstance(message, m.Want):
                final += self.sync.closing(message)
                more = message.more
        self._stream_ended(request, True, more)
        self.membership.on_header(header, None)
        return self.context.stream_payload(final) if final else b""

    def stream_connected(self, now: float, request: OpenExchange) -> None:
        """The peer's host accepted the connection. Its process may still be unresponsive."""
        self.wake(now)
        peer = self.context.members.get_live(request.peer)
        if peer is not None and request.kind is StreamKind.PING:
            peer.last_accepted = self.context.timers.now
            self.membership.extend_suspicion(peer)

    def stream_refused(self, now: float, request: OpenExchange) -> None:
        """The peer's host refused the connection: its agent is not running. Call stream_failed() next."""
        self.wake(now)
        peer = self.context.members.get_live(request.peer)
        if peer is not None and request.kind is StreamKind.PING:
            peer.last_refused = self.context.timers.now
            self.membership.extend_suspicion(peer)

    def stream_failed(self, now: float, request: OpenExchange) -> None:
        self.wake(now)
        self.context.counters["streams_failed"] += 1
        self._stream_ended(request, False, False)

    def _stream_ended(self, request: OpenExchange, ok: bool, more: bool) -> None:
        if request.kind is StreamKind.SYNC:
            self.sync.ended(request, ok, more)
        elif request.kind is StreamKind.PULL:
            self.rows.pull_ended(request.request)

    def join(self, now: float, address: Address) -> None:
        """Start a full exchange with the node at that address."""
        self.wake(now)
        if address != self.context.me.address:
            self.sync.begin(address)

    def leave(self, now: float) -> None:
        self.wake(now)
        self.membership.leave()

    @property
    def left(self) -> bool:
        """Whether the leave announcement has been sent often enough."""
        return self.context.leaving and ("state", self.context.me.id) not in self.context.queue

    def members(self) -> list[Member]:
        """All known members, this one first."""
        return [self._own(), *(peer.public() for peer in sorted(self.context.members, key=lambda peer: peer.id))]

    def member(self, id: str) -> Member | None:
        """One member by id, including this node. None if it is unknown."""
        if id == self.context.me.id:
            return self._own()
        peer = self.context.members.get(id)
        return None if peer is None else peer.public()

    def _own(self) -> Member:
        me = self.context.me
        state = State.LEFT if self.context.leaving else State.ALIVE
        return Member(me.id, me.host, me.port, state, me.incarnation, me.meta)

    def stats(self) -> dict[str, int]:
        """Counters since the start and current gauges, by name."""
        context = self.context
        membership, own, relayed = context.queue.lengths()
        gauges = {
            "health": context.awareness.score,
            "queue_membership": membership,
            "queue_own": own,
            "queue_relayed": relayed,
            "queue_dropped": context.queue.dropped,
            "packets_secondary_key": context.sealer.secondary,
            **self.rows.held(),
        }
        for state in State:
            gauges[f"members_{state.name.lower()}"] = sum(peer.state == state for peer in context.members)
        return {**context.counters, **gauges}

    def _contact_seed(self) -> None:
        context = self.context
        if context.leaving:
            return
        absent = [seed for seed in self.seeds if seed != context.me.address and context.members.at(seed) is None]
        if absent:
            self.sync.begin(context.rng.choice(absent))
        context.timers.after(context.config.seed_interval, self._contact_seed)

    def _housekeeping(self) -> None:
        context = self.context
        config = context.config
        now = context.timers.now
        for peer in context.members.gone():
            keep = config.left_retention if peer.state == State.LEFT else config.dead_retention
            if now - peer.since > keep:
                context.members.remove(peer.id)
                self.rows.forget(peer.id)
        self.rows.forget_orphans()
        context.timers.after(HOUSEKEEPING, self._housekeeping)
