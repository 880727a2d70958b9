"""Anti-entropy: two nodes compare summaries of their state, then exchange exactly what each one lacks.

    A → B   Sync(all entries of A)
    B → A   facts and rows that A lacks; Want(entries in which A is ahead)
    A → B   facts and rows for those

An entry is (member, incarnation, incarnation of its address, state, version of its rows). So the exchange carries every
kind of fact, a member before its rows. It runs over TCP:

- on join, and with seeds that are not live members,
- when a peer's digest has differed from ours for a while, and ours has not changed in that time,
- each sync_interval as a backstop.

A death reported here is second-hand and causes a suspicion at most. This lets the sides of a healed partition merge.
"""

from __future__ import annotations

import math
from collections.abc import Iterable

from . import messages as m
from .context import GossipContext
from .members import Peer
from .rows import Rows
from .timers import Routine
from .types import Address, OpenExchange, State


class AntiEntropy:
    def __init__(self, context: GossipContext, rows: Rows) -> None:
        self.context = context
        self.rows = rows
        self.seeds: tuple[Address, ...] = ()
        self._running = 0
        self._last = context.timers.now - context.config.sync_gap

    def note_digest(self, peer: Peer, digest: int) -> None:
        """Compare a live peer's digest with ours. Start an exchange if the difference persists."""
        context = self.context
        own = context.digest.value
        if digest == own:
            peer.differs = None
            return
        now = context.timers.now
        if peer.differs is None or peer.differs[0] != own:
            peer.differs = (own, now)
        elif now - peer.differs[1] >= context.config.sync_patience and self._free():
            peer.differs = None
            context.counters["digest_syncs"] += 1
            self.begin(peer.address, peer.id)

    def unknown(self, sender: str) -> None:
        """Start an exchange with a sender that mentioned an unknown member."""
        peer = self.context.members.get_live(sender)
        if peer is not None and self._free():
            self.begin(peer.address, peer.id)

    def _free(self) -> bool:
        return self._running == 0 and self.context.timers.now - self._last >= self.context.config.sync_gap

    def sync_periodically(self) -> Routine:
        context, interval = self.context, self.context.config.sync_interval
        yield interval * (0.5 + context.rng.random() / 2)
        while not context.leaving:
            for peer in context.members.pick(1):
                self.begin(peer.address, peer.id)
            yield interval * (1 + max(0, math.ceil(math.log2(context.members.live_count) - 5)))

    def contact_seeds(self) -> Routine:
        """Retry the seeds whose address has no live member, one seed at a time."""
        context = self.context
        yield context.config.seed_interval
        while not context.leaving:
            absent = [seed for seed in self.seeds if seed != context.me.address and context.members.at(seed) is None]
            if absent:
                self.begin(context.rng.choice(absent))
            yield context.config.seed_interval

    def begin(self, to: Address, peer: str = "") -> None:
        """Start a full exchange with the node at that address."""
        self._running += 1
        self._last = self.context.timers.now
        self.context.open_stream("sync", to, peer, self.context.me.info, m.Sync(tuple(self._entries())))

    def answer(self, sync: m.Sync) -> list[m.Message]:
        """The reply to a Sync: updates for the sender, then what we want from it."""
        theirs = {entry.id: entry for entry in sync.entries}
        updates, more = self._updates(theirs, [self.context.me, *self.context.members])
        wants = tuple(entry for entry in self._entries() if self._ahead(theirs.get(entry.id), entry))
        unknown = tuple(
            m.SyncEntry(entry.id, 0, 0, 0, 0, 0)
            for entry in sync.entries
            if self.context.member(entry.id) is None and entry.state != State.LEFT
        )
        return [*updates, m.Want(wants + unknown, more)]

    def closing(self, want: m.Want) -> list[m.Message]:
        """The last message of an exchange: the facts and rows that the peer asked for."""
        asked = {entry.id: entry for entry in want.entries}
        updates, _ = self._updates(asked, [member for id in asked if (member := self.context.member(id)) is not None])
        return updates

    def ended(self, request: OpenExchange, ok: bool, more: bool) -> None:
        self._running = max(0, self._running - 1)
        if not ok:
            self.context.counters["syncs_failed"] += 1
        elif more:
            self.begin(request.to, request.peer)

    def _entry(self, member: Peer) -> m.SyncEntry:
        log = self.rows.log(member.id)
        epoch, sequence = log.version if log is not None else (member.info.epoch, 0)
        return m.SyncEntry(member.id, member.incarnation, member.info.incarnation, int(member.state), epoch, sequence)

    def _entries(self) -> list[m.SyncEntry]:
        return [self._entry(member) for member in (self.context.me, *self.context.members)][: m.MAX_ENTRIES]

    @staticmethod
    def _ahead(theirs: m.SyncEntry | None, ours: m.SyncEntry) -> bool:
        """Whether the peer's entry for this member is newer than ours in any field."""
        return theirs is not None and (
            (theirs.incarnation, theirs.state) > (ours.incarnation, ours.state)
            or theirs.info > ours.info
            or (theirs.epoch, theirs.seq) > (ours.epoch, ours.seq)
        )

    def _updates(self, theirs: dict[str, m.SyncEntry], members: Iterable[Peer]) -> tuple[list[m.Message], bool]:
        """The facts and rows that a node with these entries lacks, and whether the size limit left rows out."""
        if (ours := theirs.get(self.context.me.id)) is not None:
            self.rows.bump_epoch_if_behind(ours.epoch, ours.seq)  # the peer may hold forged rows in our name
        facts: list[m.Message] = []
        rows: list[m.Message] = []
        left = self.context.config.sync_bytes
        more = False
        for member in members:
            entry = theirs.get(member.id)
            facts += self._facts(member, entry)
            log = self.rows.log(member.id) if member.state != State.LEFT else None
            epoch, sequence = (entry.epoch, entry.seq) if entry is not None else (0, 0)
            if log is not None and log.watermark > 0 and log.version > (epoch, sequence):
                if left <= 0:
                    more = True
                    continue
                rows.append(log.delta_since(epoch, sequence))
                left -= log.size
        return [*facts, *rows], more

    @staticmethod
    def _facts(member: Peer, entry: m.SyncEntry | None) -> list[m.Message]:
        if entry is None and member.state == State.LEFT:
            return []
        facts: list[m.Message] = []
        if entry is None or entry.info < member.info.incarnation:
            facts.append(member.info)
        known = (entry.incarnation, entry.state) if entry is not None else (-1, 0)
        if member.state != State.ALIVE and (member.incarnation, int(member.state)) > known:
            facts.append(member.fact())
        return facts
