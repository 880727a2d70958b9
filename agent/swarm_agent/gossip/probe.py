"""Failure detection: one round per interval against one member, in shuffled order (SWIM §4.3, Lifeguard §IV-A).

    0 ──────────── timeout ───────────────────── interval
    ping           relay pings and a TCP ping     no ack on any path: suspect
                   (a relay that gets no ack sends a nack)

All times stretch with our health score. Missing nacks raise that score: if the relays are silent too, the fault is
probably local. An ack over TCP alone means that UDP is broken on the path. That is counted but causes no suspicion. The
target's process must answer, not its kernel, so a frozen host is detected even if its TCP connections look alive.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from . import messages as m
from .context import GossipContext
from .members import Peer
from .timers import Timer
from .types import Address, State, StreamKind

MAX_SKIPS = 8  # members skipped in one round


@dataclass(slots=True, eq=False)
class Round:
    """One probe of one member."""

    target: Peer
    timer: Timer
    relays: int = 0
    nacks: int = 0


class Prober:
    """`suspect(id, incarnation, by)` is called for a member that did not answer."""

    def __init__(self, context: GossipContext, suspect: Callable[[str, int, str], None]) -> None:
        self.context = context
        self._suspect = suspect
        self._rounds: dict[int, Round] = {}
        self._relays: dict[int, tuple[Address, int]] = {}  # relayed pings: (requester, its sequence number)
        self._urgent: list[str] = []
        self._reconnect_at = context.timers.now + context.config.reconnect_interval

    def start(self) -> None:
        # Nodes started together should not probe in step.
        self.context.timers.after(self.context.rng.random() * self.context.config.probe_interval, self._next)

    def prefer(self, peer: Peer) -> None:
        """Probe this suspect next, with a probability that makes about five members do so. They either confirm the
        suspicion or notify the suspect."""
        chance = 5 / max(1, self.context.members.live_count)
        if len(self._urgent) < 3 and peer.id not in self._urgent and self.context.rng.random() < chance:
            self._urgent.append(peer.id)

    def _next(self) -> None:
        context = self.context
        if context.leaving:
            return
        target = None
        while self._urgent and target is None:
            target = context.members.get_live(self._urgent.pop(0))
        target = target or self._next_due()
        if target is not None:
            self._begin(target)
        if context.timers.now >= self._reconnect_at:  # a separate timer would wake an idle host
            self._reconnect()
        context.timers.after(context.awareness.scale(context.config.probe_interval), self._next)

    def _next_due(self) -> Peer | None:
        """The next member that has not sent us a packet recently. A node with a raised health score skips no member,
        because it needs acks to lower the score."""
        context = self.context
        others = context.members.live_count - 1
        recent = context.config.skip_heard * min(2, others) * context.config.probe_interval
        if context.awareness.score:
            recent = 0.0
        for _ in range(min(others, MAX_SKIPS)):
            target = context.members.next_target()
            if target is None or target.state != State.ALIVE or context.timers.now - target.last_contact >= recent:
                return target
        return None

    def _begin(self, target: Peer) -> None:
        context = self.context
        seq = context.next_seq()
        context.counters["probes"] += 1
        self._ping(target, seq)
        timer = context.timers.after(context.awareness.scale(context.config.probe_timeout), self._indirect, seq)
        self._rounds[seq] = Round(target, timer)

    def _ping(self, target: Peer, seq: int) -> None:
        messages: list[m.Message] = [m.Ping(seq, target.id)]
        if target.state != State.ALIVE:
            messages.append(target.fact())  # the accused member receives the accusation with the ping
        self.context.send_to(target, *messages)

    def _indirect(self, seq: int) -> None:
        context = self.context
        config = context.config
        round = self._rounds[seq]
        target = round.target
        context.counters["probes_indirect"] += 1
        relays = context.members.pick(config.indirect_checks, {target.id})
        round.relays = len(relays)
        for relay in relays:
            context.send_to(relay, m.PingReq(seq, target.id, target.host, target.port))
        context.open_stream(StreamKind.PING, target.address, target.id, [m.Ping(seq, target.id)])
        rest = context.awareness.scale(config.probe_interval - config.probe_timeout)
        round.timer = context.timers.after(rest, self._end, seq)

    def _end(self, seq: int) -> None:
        context = self.context
        round = self._rounds.pop(seq)
        context.counters["probes_failed"] += 1
        context.awareness.add(max(0, round.relays - round.nacks) if round.relays else 1)
        if round.target.live:
            self._suspect(round.target.id, round.target.incarnation, context.me.id)

    def _reconnect(self) -> None:
        """Ping one dead member, so that a partition heals from both sides however long it lasted."""
        context = self.context
        self._reconnect_at = context.timers.now + context.config.reconnect_interval
        dead = [peer for peer in context.members.gone() if peer.state == State.DEAD]
        if dead:
            self.ping_accused(context.rng.choice(dead), stream=False)

    def ping_accused(self, peer: Peer, *, stream: bool) -> None:
        """Ping a suspect or dead member directly. The reply needs no round: any packet counts as a sign of life."""
        context = self.context
        seq = context.next_seq()
        self._ping(peer, seq)
        if stream:
            context.open_stream(StreamKind.PING, peer.address, peer.id, [m.Ping(seq, peer.id)])

    def ack(self, seq: int, stream: bool = False) -> None:
        context = self.context
        relay = self._relays.pop(seq, None)
        if relay is not None:
            context.send(relay[0], m.Ack(relay[1]))
            return
        round = self._rounds.pop(seq, None)
        if round is None:
            return
        round.timer.cancel()
        context.awareness.add(-1)
        if stream:
            context.counters["probes_tcp_only"] += 1

    def nack(self, seq: int) -> None:
        round = self._rounds.get(seq)
        if round is not None and round.nacks < round.relays:
            round.nacks += 1

    def relay(self, request: m.PingReq, requester: Address) -> None:
        context = self.context
        if len(self._relays) >= context.config.relays_limit:
            context.counters["relays_refused"] += 1
            return
        seq = context.next_seq()
        self._relays[seq] = requester, request.seq
        context.send((request.host, request.port), m.Ping(seq, request.target))
        context.timers.after(context.config.probe_timeout * 0.8, self._send_nack, seq)

    def _send_nack(self, seq: int) -> None:
        """Send a nack to the requester. A late ack is still relayed for a while."""
        if seq in self._relays:
            requester, their_seq = self._relays[seq]
            self.context.send(requester, m.Nack(their_seq))
            self.context.timers.after(self.context.config.probe_interval * 2, self._relays.pop, seq, None)
