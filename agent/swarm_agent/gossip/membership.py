"""Membership: the rules of SWIM with Lifeguard's suspicion.

    alive    needs a higher incarnation than any accepted fact → ALIVE
    suspect  needs at least that incarnation → SUSPECT with a deadline; more accusers shorten it
    dead     needs at least that incarnation → DEAD; sent by the member itself → LEFT

Only the member itself raises its incarnation, to refute. These rules go beyond the papers, each because of a bug that
other implementations had:

- The stored incarnation never decreases, so an old `alive` cannot revive a dead member.
- A suspicion at a higher incarnation gets a new deadline, because the member has refuted in between.
- When a packet comes from a member that we list as suspect, dead or at a higher incarnation, we notify it at once.
- When we are accused below our incarnation, we announce the current one again: our refutation was lost.
- A death counts only as a suspicion if anti-entropy reports it, or if the member has just sent us a packet.
- A member that was falsely accused recently gets more time (flap damping).
- A member that pauses occasionally announces the length of its pauses, and gets that much time to answer.
- Before we declare a death, we ping the member again by UDP and TCP. Any message from it restarts the suspicion.
"""

from __future__ import annotations

import logging

from msgspec.structs import replace

from . import messages as m
from .context import GossipContext
from .members import Peer
from .probe import Prober
from .rows import Rows
from .suspicion import Suspicion, allowance, minimum
from .sync import AntiEntropy
from .timers import Timer
from .types import Address, MemberChanged, State

log = logging.getLogger("swarm.gossip")

CORRECTION_GAP = 0.1  # seconds between corrections of one peer


class MembershipRules:
    """Applies facts to context.members and spreads them."""

    def __init__(self, context: GossipContext, rows: Rows, sync: AntiEntropy) -> None:
        self.context = context
        self.prober = Prober(context, self.accuse)
        self._rows = rows
        self._sync = sync
        self._announced = -1e9
        self._stall_over = Timer(self._end_stall)

    def alive(self, fact: m.Alive) -> None:
        """Apply a member's announcement."""
        context = self.context
        peer = context.members.get(fact.id)
        if fact.id == context.me.id:
            self._alive_self(fact)
        elif peer is None:
            peer = Peer(fact, fact.incarnation, context.timers.now)
            context.members.add(peer)
            context.spread(fact)
            self._rows.on_new_epoch(peer)
            self._changed(peer, None)
        elif fact.incarnation > peer.incarnation:
            if fact.epoch == peer.info.epoch:
                self._note_flap(peer)
            moved = self._take_info(peer, fact)
            old = self._settle(peer, State.ALIVE, fact)
            if old != State.ALIVE or moved:
                self._changed(peer, old)
            else:
                self._rows.update_digest(peer.id)
        elif fact.incarnation == peer.incarnation and _is_newer(fact, peer.info):
            # An accusation with this incarnation arrived before the member's Alive, or a process whose clock is behind
            # reuses it. Accept the address, epoch and meta, but keep the state.
            self._take_info(peer, fact)
            self.extend_suspicion(peer)
            context.spread(fact)
            self._changed(peer, peer.state)

    def accuse(self, fact: m.Suspect | m.Dead, sender: str = "", hearsay: bool = False) -> None:
        """Apply an accusation, or a member's announcement that it leaves. `hearsay`: it came from anti-entropy."""
        context = self.context
        peer = context.members.get(fact.id)
        leaves = isinstance(fact, m.Dead) and fact.by == fact.id
        if fact.id == context.me.id:
            self._accused(fact.incarnation)  # it may also be the leave announcement of our previous process
        elif peer is None:
            if not leaves:
                self._sync.unknown(sender)
        elif fact.incarnation < peer.incarnation:
            return
        elif leaves and peer.state != State.LEFT:
            self._mark_gone(peer, fact.incarnation, fact.by)
        elif not peer.live:
            peer.incarnation = fact.incarnation
        elif hearsay or isinstance(fact, m.Suspect):
            self._suspect(peer, fact.incarnation, "" if hearsay else fact.by)
        elif context.timers.now - peer.last_contact < context.config.contradiction:
            context.counters["deaths_doubted"] += 1
            self._suspect(peer, fact.incarnation, fact.by)
        else:
            self._mark_gone(peer, fact.incarnation, fact.by)

    def _suspect(self, peer: Peer, incarnation: int, by: str) -> None:
        """Start a suspicion, or confirm the one that runs for this incarnation."""
        context = self.context
        now = context.timers.now
        if peer.suspicion is not None and incarnation == peer.incarnation:
            if peer.suspicion.confirm(by):
                self._schedule(peer, peer.suspicion)
                context.spread(m.Suspect(peer.id, incarnation, by))
            return
        peer.incarnation = incarnation
        size = context.members.live_count
        low = minimum(context.config, size)
        low *= (1 + context.awareness.score / 2) * (1 + peer.flapping(now, context.config.flap_memory))
        wanted = context.config.confirmations if size - 2 >= context.config.confirmations else 0
        high = low * context.config.suspicion_max_mult
        low = max(low, self._min_suspicion(peer))
        peer.suspicion = Suspicion(now, low, max(low, high), wanted, {by} if by else set())
        old = context.members.set_state(peer, State.SUSPECT, now)
        context.counters["suspicions"] += 1
        self._schedule(peer, peer.suspicion)
        context.spread(m.Suspect(peer.id, incarnation, by))
        if old != State.SUSPECT:
            self._changed(peer, old)
        self.prober.prefer(peer)

    def merge(self, messages: list[m.Message], sender: str) -> None:
        """Apply the facts and rows that a peer sent over a stream."""
        deaths = {fact.id: fact for fact in messages if isinstance(fact, m.Dead)}
        for message in messages:
            if isinstance(message, m.Alive):
                death = deaths.get(message.id)
                known = self.context.member(message.id) is not None
                if known or death is None or death.incarnation < message.incarnation:
                    self.alive(message)
                else:
                    self._learn_dead(message, death)
            elif isinstance(message, m.Suspect | m.Dead):
                self.accuse(message, sender, hearsay=True)
            elif isinstance(message, m.Delta):
                self._rows.on_delta(message)

    def _learn_dead(self, fact: m.Alive, death: m.Dead) -> None:
        """Record a previously unknown member that is dead or has left. Do not broadcast it."""
        state = State.LEFT if death.by == death.id else State.DEAD
        peer = Peer(fact, death.incarnation, self.context.timers.now, state)
        self.context.members.add(peer)
        self.context.effects.append(MemberChanged(peer.public(), None))

    def _alive_self(self, fact: m.Alive) -> None:
        me = self.context.me
        if self.context.leaving:
            return
        if fact.epoch > me.info.epoch:  # a peer remembers a later process of ours
            me.incarnation = max(me.incarnation, fact.incarnation)
            self._rows.restamp(fact.epoch + 1)
        same = (fact.host, fact.port, fact.meta) == (*me.address, me.info.meta)
        if fact.incarnation > me.incarnation or (fact.incarnation == me.incarnation and not same):
            if not same:
                self.context.counters["identity_conflicts"] += 1
                log.warning(
                    f"gossip: {fact.host}:{fact.port} is known as node {me.id}, which is this node at "
                    f"{me.info.host}:{me.info.port}; if this message repeats, two hosts run with the same node id"
                )
            self._refute(fact.incarnation)

    def _accused(self, incarnation: int) -> None:
        if self.context.leaving:
            return
        if incarnation >= self.context.me.incarnation:
            self._refute(incarnation)
        elif self.context.timers.now - self._announced > CORRECTION_GAP:
            self._announced = self.context.timers.now
            self.context.spread(self.context.me.info)

    def _refute(self, incarnation: int) -> None:
        context = self.context
        context.awareness.add(1)
        context.counters["refutations"] += 1
        self._announced = context.timers.now
        context.announce(incarnation)

    def stalled(self, seconds: float) -> None:
        """Announce a pause of this process, so that peers wait that long next time."""
        context, config = self.context, self.context.config
        if not config.stall_min <= seconds <= config.stall_max or context.leaving:
            return
        self._stall_over.cancel()
        self._stall_over = context.timers.after(config.stall_memory, self._end_stall)
        if seconds * 10 > context.me.info.stall * 1.1:
            context.announce(stall=round(seconds * 10))

    def _end_stall(self) -> None:
        if not self.context.leaving:
            self.context.announce(stall=0)

    def leave(self) -> None:
        context = self.context
        context.leaving = True
        context.queue.cancel_member(context.me.id)
        context.spread(m.Dead(context.me.id, context.me.incarnation, context.me.id))

    def on_header(self, header: m.Header, address: Address | None) -> Peer | None:
        """Record a packet's sender. If its header disagrees with our state, correct it or request its Alive."""
        context = self.context
        now = context.timers.now
        peer = context.members.get(header.sender)
        if peer is None:
            if address is not None and not context.leaving:
                context.send(address, m.Who())
            return None
        peer.last_contact = now
        if now - peer.last_corrected < CORRECTION_GAP or context.leaving:
            return peer
        reply: m.Message
        if _is_newer(header, peer.info) and header.incarnation >= peer.incarnation:
            reply = m.Who()
        elif header.epoch < peer.info.epoch:
            reply = peer.info
        elif header.incarnation < peer.incarnation or peer.state in (State.SUSPECT, State.DEAD):
            reply = peer.fact()
        else:
            return peer
        peer.last_corrected = now
        context.send(address or peer.address, reply)
        return peer

    def _schedule(self, peer: Peer, suspicion: Suspicion) -> None:
        """Set or reset the suspicion's timer: first the last check, then the verdict."""
        context = self.context
        if suspicion.timer is not None:
            suspicion.timer.cancel()
        deadline = suspicion.deadline
        if context.me.id not in suspicion.accusers and context.members.live_count > 3:
            # We are not an accuser. Let the accusers go first, and add jitter so a large group does not check at once.
            deadline += context.config.probe_interval * (1 + context.rng.random())
        if not suspicion.asked:
            deadline = max(context.timers.now, deadline - context.awareness.scale(context.config.probe_timeout))
        suspicion.timer = context.timers.at(deadline, self._on_timeout, peer, suspicion)

    def _min_suspicion(self, peer: Peer) -> float:
        """Minimum suspicion of this member, in seconds, given its known pauses and restarts."""
        context = self.context
        low = allowance(peer.info.stall / 10)
        recently = context.timers.now - context.awareness.scale(context.config.probe_interval)
        if peer.last_accepted >= recently:
            low = max(low, context.config.suspicion_unresponsive)
        if peer.last_refused >= recently:
            lasted = context.timers.now - peer.suspicion.start if peer.suspicion is not None else 0.0
            low = max(low, min(lasted + context.config.suspicion_unresponsive, context.config.suspicion_away))
        return low

    def extend_suspicion(self, peer: Peer) -> None:
        """Extend a running suspicion if the member's minimum has grown."""
        low, suspicion = self._min_suspicion(peer), peer.suspicion
        if suspicion is not None and low > suspicion.low:
            suspicion.low = low
            suspicion.high = max(suspicion.high, low)
            suspicion.asked = False
            self._schedule(peer, suspicion)

    def _on_timeout(self, peer: Peer, suspicion: Suspicion) -> None:
        """The first timeout starts the last check. The second is the verdict."""
        context = self.context
        if peer.suspicion is not suspicion:
            return
        if peer.last_contact > suspicion.start:
            self._renew(peer, suspicion)
        elif suspicion.asked:
            self._mark_gone(peer, peer.incarnation, context.me.id)
        else:
            suspicion.asked = True
            self.prober.last_check(peer)
            wait = max(suspicion.deadline - context.timers.now, context.awareness.scale(context.config.probe_timeout))
            suspicion.timer = context.timers.after(wait, self._on_timeout, peer, suspicion)

    def _renew(self, peer: Peer, suspicion: Suspicion) -> None:
        """Resend the accusation and restart the suspicion: the member sent us a packet but no refutation."""
        context = self.context
        context.counters["deaths_averted"] += 1
        suspicion.start = context.timers.now
        suspicion.asked = False
        suspicion.accusers &= {context.me.id}
        context.send_to(peer, peer.fact())
        self._schedule(peer, suspicion)

    def _note_flap(self, peer: Peer) -> None:
        """Count a flap if the refuting process was declared dead, or nearly so."""
        config, now = self.context.config, self.context.timers.now
        nearly = peer.suspicion is not None and now - peer.suspicion.start > peer.suspicion.low / 2
        if nearly or peer.state is State.DEAD:
            peer.flaps = min(config.flap_max, peer.flapping(now, config.flap_memory) + (0.5 if nearly else 1.0))
            peer.flapped = now

    def _mark_gone(self, peer: Peer, incarnation: int, by: str) -> None:
        """Record that the member is dead, or that it left if `by` is the member itself."""
        fact = m.Dead(peer.id, incarnation, by)
        old = self._settle(peer, State.LEFT if by == peer.id else State.DEAD, fact)
        if peer.state == State.DEAD:
            self.context.counters["deaths"] += 1
            self.context.send_to(peer, fact)  # if it is alive, it can refute at once
        self._changed(peer, old)

    def _settle(self, peer: Peer, state: State, fact: m.Alive | m.Dead) -> State:
        """Set a state that ends any suspicion, and spread its fact instead of older ones. Return the old state."""
        context = self.context
        peer.incarnation, peer.suspicion = fact.incarnation, None
        old = context.members.set_state(peer, state, context.timers.now)
        context.queue.cancel_member(peer.id)
        context.spread(fact)
        return old

    def _take_info(self, peer: Peer, fact: m.Alive) -> bool:
        """Store a member's announcement. Return whether its address, meta or epoch changed."""
        old = peer.info
        peer.info = replace(fact, epoch=max(fact.epoch, old.epoch))
        if fact.epoch > old.epoch:
            self._rows.on_new_epoch(peer)
        return fact.epoch > old.epoch or (fact.host, fact.port, fact.meta) != (old.host, old.port, old.meta)

    def _changed(self, peer: Peer, old: State | None) -> None:
        self._rows.update_digest(peer.id)
        self.context.effects.append(MemberChanged(peer.public(), old))


def _is_newer(one: m.Alive | m.Header, other: m.Alive) -> bool:
    return (one.incarnation, one.epoch) > (other.incarnation, other.epoch)
