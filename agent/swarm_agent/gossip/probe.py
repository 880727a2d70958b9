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
from .timers import Routine, Timer
from .types import Address, State

MAX_SKIPS = 8  # members skipped in one round


@dataclass(slots=True, eq=False)
class Round:
    """One probe of one member."""

    timer: Timer
    nacks: int = 0


class Prober:
    """`accuse` is called for a member that did not answer."""

    def __init__(self, context: GossipContext, accuse: Callable[[m.Suspect], None]) -> None:
        self.context = context
        self._accuse = accuse
        self._rounds: dict[int, Round] = {}
        self._relays: dict[int, tuple[Address, int]] = {}  # relayed pings: (requester, its sequence number)
        self._urgent: list[str] = []

    def prefer(self, peer: Peer) -> None:
        """Probe this suspect next, with a probability chosen so that about five members probe it. They either confirm
        the suspicion or notify the suspect."""
        chance = 5 / max(1, self.context.members.live_count)
        if len(self._urgent) < 3 and peer.id not in self._urgent and self.context.rng.random() < chance:
            self._urgent.append(peer.id)

    def probe_members(self) -> Routine:
        """Start one round in each interval. Also ping dead members, so that a partition heals however long it lasts."""
        context, config = self.context, self.context.config
        reconnect_at = context.timers.now + config.reconnect_interval
        yield context.rng.random() * config.probe_interval  # nodes started together should not probe in step
        while not context.leaving:
            target = self._next_due()
            if target is not None:
                seq = context.next_seq()
                self._rounds[seq] = Round(context.timers.run(self._probe(target, seq)))
            if context.timers.now >= reconnect_at:  # a separate timer would wake an idle host
                reconnect_at = context.timers.now + config.reconnect_interval
                if dead := [peer for peer in context.members.gone() if peer.state == State.DEAD]:
                    self._ping(context.rng.choice(dead), context.next_seq())
            yield context.awareness.scale(config.probe_interval)

    def _next_due(self) -> Peer | None:
        """A preferred suspect, or the next member that has not sent us a packet recently. A node with a raised health
        score skips no member, because it needs acks to lower the score."""
        context = self.context
        while self._urgent:
            if suspect := context.members.get_live(self._urgent.pop(0)):
                return suspect
        others = context.members.live_count - 1
        recent = context.config.skip_heard * min(2, others) * context.config.probe_interval
        if context.awareness.score:
            recent = 0.0
        for _ in range(min(others, MAX_SKIPS)):
            target = context.members.next_target()
            if target is None or target.state != State.ALIVE or context.timers.now - target.last_contact >= recent:
                return target
        return None

    def _probe(self, target: Peer, seq: int) -> Routine:
        """One round. An ack cancels it."""
        context, config = self.context, self.context.config
        context.counters["probes"] += 1
        self._ping(target, seq)
        yield context.awareness.scale(config.probe_timeout)

        context.counters["probes_indirect"] += 1
        relays = context.members.pick(config.indirect_checks, exclude=target.id)
        for relay in relays:
            context.send_to(relay, m.PingReq(seq, target.id, *target.address))
        context.open_stream("ping", target.address, target.id, m.Ping(seq, target.id))
        yield context.awareness.scale(config.probe_interval - config.probe_timeout)

        context.counters["probes_failed"] += 1
        nacks = self._rounds.pop(seq).nacks
        context.awareness.add(max(0, len(relays) - nacks) if relays else 1)
        if target.live:
            self._accuse(m.Suspect(target.id, target.incarnation, context.me.id))

    def _ping(self, target: Peer, seq: int) -> None:
        """Ping a member by UDP. An accused member receives the accusation with the ping."""
        accusation = () if target.state == State.ALIVE else (target.fact(),)
        self.context.send_to(target, m.Ping(seq, target.id), *accusation)

    def last_check(self, peer: Peer) -> None:
        """Ping a suspect by UDP and TCP. The reply needs no round: any packet counts as a sign of life."""
        seq = self.context.next_seq()
        self._ping(peer, seq)
        self.context.open_stream("ping", peer.address, peer.id, m.Ping(seq, peer.id))

    def ack(self, seq: int, stream: bool = False) -> None:
        if seq in self._relays:
            requester, their_seq = self._relays.pop(seq)
            self.context.send(requester, m.Ack(their_seq))
        elif seq in self._rounds:
            self._rounds.pop(seq).timer.cancel()
            self.context.awareness.add(-1)
            if stream:
                self.context.counters["probes_tcp_only"] += 1

    def nack(self, seq: int) -> None:
        if seq in self._rounds:
            self._rounds[seq].nacks += 1

    def relay(self, request: m.PingReq, requester: Address) -> Routine:
        """Ping a member for the requester. Send a nack if it is silent. A late ack is still relayed for a while."""
        context = self.context
        if len(self._relays) >= context.config.relays_limit:
            context.counters["relays_refused"] += 1
            return
        seq = context.next_seq()
        self._relays[seq] = requester, request.seq
        context.send((request.host, request.port), m.Ping(seq, request.target))
        yield context.config.probe_timeout * 0.8
        if seq in self._relays:
            context.send(requester, m.Nack(request.seq))
            yield context.config.probe_interval * 2
            self._relays.pop(seq, None)
