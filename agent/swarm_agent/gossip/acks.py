"""Acknowledgement: which members have applied which version of our rows to their kernel and DNS.

A host calls mark() after it applies rows. That sends the version to each owner in one small packet. The packet may be
lost, so a waiting owner asks the late members: directly, and from the third round on also through another member. The
request names the version, so a host that lacks rows starts a repair at once. The cost per change is linear in the
number of hosts. Broadcasting the acknowledgements would make it quadratic.
"""

from __future__ import annotations

from . import messages as m
from .context import GossipContext
from .types import AckChanged, Address, RowVersion

MAX_ASKED = 64  # members asked per round


class Acks:
    def __init__(self, context: GossipContext) -> None:
        self.context = context
        self._own = context.own_rows
        self._acked: dict[str, int] = {}  # member: the sequence of our rows that it applied, in our current epoch
        self._applied: dict[str, RowVersion] = {}  # owner: what this host has applied
        self._waits: list[int] = []
        self._asking = False

    def missing(self, sequence: int) -> set[str]:
        """Live members that have not applied this change of ours."""
        return {peer.id for peer in self.context.members.live() if self._acked.get(peer.id, 0) < sequence}

    def acked(self, id: str) -> int:
        """The sequence up to which that member has applied all our changes."""
        return self._acked.get(id, 0)

    def wait(self, sequence: int) -> None:
        """Ask late members to acknowledge this sequence until end_wait() is called."""
        self._waits.append(sequence)
        if not self._asking:
            self._asking = True
            self.context.timers.after(self.context.config.ask_interval, self._ask, 1)

    def end_wait(self, sequence: int) -> None:
        self._waits.remove(sequence)

    def _ask(self, attempt: int) -> None:
        context = self.context
        if not self._waits:
            self._asking = False
            return
        wanted = max(self._waits)
        late = sorted(self.missing(wanted))
        if len(late) > MAX_ASKED:
            late = context.rng.sample(late, MAX_ASKED)
        for id in late:
            peer = context.members.get(id)
            if peer is None:
                continue
            request = m.AskApplied(id, self._own.owner, self._own.epoch, wanted)
            context.send_to(peer, request)
            if attempt >= 3:
                for relay in context.members.pick(1, {id}):
                    context.send_to(relay, request)
        context.timers.after(context.config.ask_interval, self._ask, attempt + 1)

    def on_applied(self, ack: m.Applied, sender: str) -> None:
        """Record an acknowledgement, or forward it to the owner. One hop at most, so wrong addresses cause no loop."""
        context = self.context
        if ack.owner != self._own.owner:
            owner = context.members.get_live(ack.owner)
            if owner is not None and sender == ack.node:
                context.send_to(owner, ack)
            return
        if ack.epoch != self._own.epoch or ack.seq > self._own.watermark or context.members.get(ack.node) is None:
            return
        if ack.seq > self._acked.get(ack.node, 0):
            self._acked[ack.node] = ack.seq
            context.effects.append(AckChanged())

    def forget_peer(self, id: str) -> None:
        """Forget a restarted member's acknowledgement: we no longer know what its host has applied."""
        self._acked.pop(id, None)

    def members_changed(self) -> None:
        if self._waits:
            self.context.effects.append(AckChanged())

    def reset(self) -> None:
        self._acked.clear()

    def applied(self, owner: str) -> RowVersion | None:
        return self._applied.get(owner)

    def mark(self, versions: dict[str, RowVersion]) -> None:
        """Record that this host applied these versions, and acknowledge the new ones to their owners."""
        context = self.context
        for owner, version in versions.items():
            old = self._applied.get(owner)
            if version.sequence == 0 or (old is not None and old >= version):
                continue
            self._applied[owner] = version
            peer = context.members.get_live(owner)
            if peer is not None:
                context.send_to(peer, m.Applied(context.me.id, owner, *version))

    def on_ask(self, request: m.AskApplied, sender: str, address: Address) -> bool:
        """Answer the request, or forward it (one hop at most). Return whether it was for this node."""
        context = self.context
        if request.target != context.me.id:
            target = context.members.get_live(request.target)
            if target is not None and sender == request.owner:
                context.send_to(target, request)
            return False
        done = self._applied.get(request.owner)
        if done is not None and done >= (request.epoch, request.seq):
            context.send(address, m.Applied(context.me.id, request.owner, *done))
        return True

    def forget_owner(self, id: str) -> None:
        self._applied.pop(id, None)
        self._acked.pop(id, None)
