"""Acknowledgement: which members have applied which version of our rows to their kernel and DNS.

A host calls mark() after it applies rows. That sends the version to each owner in one small packet. The packet may be
lost, so a waiting owner asks the late members: directly, and from the third round on also through another member. The
request names the version, so a host that lacks rows starts a repair at once. The cost per change is linear in the
number of hosts. Broadcasting the acknowledgements would make it quadratic.
"""

from __future__ import annotations

import itertools
from dataclasses import dataclass, field

from . import messages as m
from .context import GossipContext
from .members import Peer
from .rows import Rows
from .timers import Routine
from .types import Address, Changed, RowVersion

MAX_ASKED = 64  # members asked per round


@dataclass(eq=False)
class Acks:
    """Keeps `Peer.acked` for our rows, and `RowLog.applied` for those of other members."""

    context: GossipContext
    rows: Rows
    _waits: list[int] = field(default_factory=list)
    _asking: bool = False

    def missing(self, sequence: int) -> set[str]:
        """Live members that have not applied this change of ours."""
        wanted = (self.rows.own.epoch, sequence)
        return {peer.id for peer in self.context.members.live() if sequence and peer.acked < wanted}

    def acked(self, peer: Peer) -> int:
        """The sequence up to which that member has applied all our changes."""
        return peer.acked.sequence if peer.acked.epoch == self.rows.own.epoch else 0

    def wait(self, sequence: int) -> None:
        """Ask late members to acknowledge this sequence until end_wait() is called."""
        self._waits.append(sequence)
        if not self._asking:
            self.context.timers.run(self._ask())

    def end_wait(self, sequence: int) -> None:
        self._waits.remove(sequence)

    def _ask(self) -> Routine:
        context, own = self.context, self.rows.own
        self._asking = True
        for attempt in itertools.count(1):
            yield context.config.ask_interval
            if not self._waits:
                break
            wanted = max(self._waits)
            late = sorted(self.missing(wanted))
            for id in context.rng.sample(late, MAX_ASKED) if len(late) > MAX_ASKED else late:
                request = m.AskApplied(id, own.owner, own.epoch, wanted)
                self._send(id, request)
                for relay in context.members.pick(1, exclude=id) if attempt >= 3 else ():
                    context.send_to(relay, request)
        self._asking = False

    def on_applied(self, ack: m.Applied, sender: str) -> None:
        """Record an acknowledgement, or forward it to the owner. One hop at most, so wrong addresses cause no loop."""
        own, peer = self.rows.own, self.context.members.get(ack.node)
        if ack.owner != own.owner:
            if sender == ack.node:
                self._send(ack.owner, ack)
        elif peer is not None and ack.epoch == own.epoch and self.acked(peer) < ack.seq <= own.watermark:
            peer.acked = RowVersion(ack.epoch, ack.seq)
            self.context.effects.append(Changed.ACKS)

    def mark(self, versions: dict[str, RowVersion]) -> None:
        """Record that this host applied these versions, and acknowledge the new ones to their owners."""
        for owner, version in versions.items():
            log = self.rows.log(owner)
            if log is not None and version.sequence and version > log.applied:
                log.applied = version
                self._send(owner, m.Applied(self.context.me.id, owner, *version))

    def on_ask(self, request: m.AskApplied, sender: str, address: Address) -> None:
        """Answer the request, or forward it (one hop at most)."""
        if request.target != self.context.me.id:
            if sender == request.owner:
                self._send(request.target, request)
            return
        log = self.rows.log(request.owner)
        if log is not None and log.applied >= (request.epoch, request.seq):
            self.context.send(address, m.Applied(request.target, request.owner, *log.applied))
        self.rows.note_version(request.owner, request.epoch, request.seq)

    def _send(self, id: str, message: m.Message) -> None:
        """Send the message if that member is live."""
        if peer := self.context.members.get_live(id):
            self.context.send_to(peer, message)
