"""One gossip node without I/O: datagrams, stream messages, time and commands in, effects out.

`start`, `receive` and `tick` take the time. Before any other input, the caller calls `wake`. It carries out the effects
that `take()` returns (types.Effect). It must drain the socket and then call `tick` at `next_deadline()`. The same
inputs and seed give the same messages, so the simulator (tests/sim) runs many cores in one thread.

Parts: context (shared state, sending), rows and acks (endpoint tables), sync (anti-entropy), membership (facts), probe
(failure detection). This file connects them, dispatches messages and forgets old members.
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from . import messages as m
from .acks import Acks
from .context import GossipContext
from .members import Peer
from .membership import MembershipRules
from .rows import Rows
from .seal import Refused, ReplayGuard
from .sync import AntiEntropy
from .timers import Routine
from .types import Address, Effect, Member, OpenExchange, State

HOUSEKEEPING = 5.0  # seconds
CLOCKS_DIFFER = 24 * 3600 * 1000  # milliseconds by which hosts' clocks may be apart


class GossipCore:
    """`admit`: decides whether to accept an announced member at that address."""

    def __init__(self, context: GossipContext, admit: Callable[[m.Alive], bool] = lambda fact: True) -> None:
        self.context = context
        self.rows = Rows(context)
        self.acks = Acks(context, self.rows)
        self.sync = AntiEntropy(context, self.rows)
        self.membership = MembershipRules(context, self.rows, self.sync)
        self.prober = self.membership.prober
        self._admit = admit
        self._guard = ReplayGuard()
        # (message, sender's id, its address). Stream-only messages are handled in serve() and stream_reply().
        self._handlers: dict[type, Callable[..., object]] = {
            m.Ping: self._on_ping,
            m.PingReq: lambda msg, sender, addr: context.timers.run(self.prober.relay(msg, addr)),
            m.Ack: lambda msg, sender, addr: self.prober.ack(msg.seq),
            m.Nack: lambda msg, sender, addr: self.prober.nack(msg.seq),
            m.Alive: lambda msg, sender, addr: self.membership.alive(msg),
            m.Suspect: lambda msg, sender, addr: self.membership.accuse(msg, sender),
            m.Dead: lambda msg, sender, addr: self.membership.accuse(msg, sender),
            m.Record: lambda msg, sender, addr: self.rows.on_record(msg, sender),
            m.Applied: lambda msg, sender, addr: self.acks.on_applied(msg, sender),
            m.AskApplied: self.acks.on_ask,
            m.Pull: lambda msg, sender, addr: self.rows.on_pull(msg, addr),
            m.Delta: lambda msg, sender, addr: self.rows.on_delta(msg),
            m.TooBig: lambda msg, sender, addr: self.rows.on_too_big(msg.owner, sender),
            m.Who: lambda msg, sender, addr: context.send(addr, context.me.info),
        }

    def start(self, now: float) -> None:
        timers = self.context.timers
        timers.wake(now)
        timers.run(self.prober.probe_members())
        timers.run(self.sync.sync_periodically())
        timers.run(self.sync.contact_seeds())
        timers.run(self._forget_members())
        self.context.spread(self.context.me.info)

    def next_deadline(self) -> float:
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
        """Update the time. Without this, an input sets its timers in the past."""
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
        if peer is None:
            return
        # Compare the header with our state only now, because the messages may have removed the difference.
        if header.epoch >= peer.info.epoch:
            self.rows.note_version(header.sender, header.epoch, header.sequence)
            self.rows.correct(peer, header.epoch)
        if peer.live:
            self.sync.note_digest(peer, header.digest)

    def _unpack(self, payload: bytes, frame: int = m.PACKET_FRAME) -> tuple[m.Header, list[m.Message]]:
        """Decode a payload and drop the members that are not admitted. Raises Malformed."""
        header, messages, skipped = m.unpack(payload, frame, self.context.latest)
        admitted = [message for message in messages if not isinstance(message, m.Alive) or self._admit(message)]
        self.context.counters["messages_skipped"] += skipped
        self.context.counters["unsigned_members"] += len(messages) - len(admitted)
        return header, admitted

    def _on_ping(self, ping: m.Ping, sender: str, address: Address) -> None:
        if ping.target == self.context.me.id:
            self.context.send(address, m.Ack(ping.seq), peer=self.context.members.get_live(sender))
        else:
            self.context.counters["pings_misaddressed"] += 1

    # -- streams

    def serve(self, payload: bytes) -> bytes:
        """Handle one message of a TCP connection that a peer opened. Returns the answer or b"". Raises Malformed."""
        header, messages = self._unpack(payload, m.STREAM_FRAME)
        answer: list[m.Message] = []
        for message in messages:
            if isinstance(message, m.Ping) and message.target == self.context.me.id:
                answer.append(m.Ack(message.seq))
            elif isinstance(message, m.Pull):
                answer += self.rows.deltas_for(message)
        self.membership.merge(messages, header.sender)
        for message in messages:
            if isinstance(message, m.Sync):
                answer += self.sync.answer(message)
        peer = self.membership.on_header(header, None)
        if peer is not None and header.epoch >= peer.info.epoch:
            self.rows.note_version(header.sender, header.epoch, header.sequence)
        return self.context.stream_payload(answer)

    def stream_reply(self, request: OpenExchange, payload: bytes) -> bytes:
        """Handle the answer to a stream that we opened. Returns what to write before closing, or b""."""
        header, messages = self._unpack(payload, m.STREAM_FRAME)
        final: list[m.Message] = []
        more = False
        self.membership.merge(messages, header.sender)
        for message in messages:
            if isinstance(message, m.Ack) and request.kind == "ping":
                self.prober.ack(message.seq, stream=True)
            elif isinstance(message, m.Want):
                final += self.sync.closing(message)
                more = message.more
        self._stream_ended(request, True, more)
        self.membership.on_header(header, None)
        return self.context.stream_payload(final)

    def host_answered(self, request: OpenExchange, *, accepted: bool) -> None:
        """The peer's kernel accepted or refused the connection, so its host is up. Its agent may be slow or absent."""
        peer = self.context.members.get_live(request.peer)
        if peer is None or request.kind != "ping":
            return
        if accepted:
            peer.last_accepted = self.context.timers.now
        else:
            peer.last_refused = self.context.timers.now
        self.membership.extend_suspicion(peer)

    def stream_failed(self, request: OpenExchange) -> None:
        self.context.counters["streams_failed"] += 1
        self._stream_ended(request, False, False)

    def _stream_ended(self, request: OpenExchange, ok: bool, more: bool) -> None:
        if request.kind == "sync":
            self.sync.ended(request, ok, more)
        elif request.kind == "pull":
            self.rows.pulling.discard(request.owner)

    # -- state

    @property
    def left(self) -> bool:
        """Whether the leave announcement has been sent often enough."""
        return self.context.leaving and (self.context.me.id, None) not in self.context.queue

    def members(self) -> list[Member]:
        """All known members, this one first."""
        peers = sorted(self.context.members, key=lambda peer: peer.id)
        return [self.public(peer) for peer in (self.context.me, *peers)]

    def public(self, peer: Peer) -> Member:
        """The member as callers see it."""
        leaves = peer is self.context.me and self.context.leaving
        return replace(peer.public(), state=State.LEFT) if leaves else peer.public()

    def stats(self) -> dict[str, int]:
        """Counters since the start and current gauges, by name."""
        context = self.context
        gauges = {
            "health": context.awareness.score,
            **{f"queue_{rank}": length for rank, length in context.queue.lengths().items()},
            "queue_dropped": context.queue.dropped,
            "packets_secondary_key": context.sealer.secondary,
            **self.rows.held(),
        }
        for state in State:
            gauges[f"members_{state.name.lower()}"] = sum(peer.state == state for peer in context.members)
        return {**context.counters, **gauges}

    def _forget_members(self) -> Routine:
        """Forget the members that have been gone for a long time, and their rows."""
        context, config = self.context, self.context.config
        while True:
            yield HOUSEKEEPING
            for peer in context.members.gone():
                keep = config.left_retention if peer.state == State.LEFT else config.dead_retention
                if context.timers.now - peer.since > keep:
                    context.members.remove(peer.id)
            self.rows.forget_orphans()
