"""Checks the invariants of a running raft cluster from outside. The oracle sees all state and changes none.

Names follow figure 3 of the Raft paper. Log matching is checked by its inductive step: (index, term) identifies an
entry, so all copies of it have the same data and the same term in the preceding entry.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Sequence

from swarm_agent.raft.core import RaftCore
from swarm_agent.raft.log import RaftLog
from swarm_agent.raft.messages import (
    AppendReply,
    EntryKind,
    HardState,
    HeartbeatReply,
    LogEntry,
    Message,
    SnapshotMeta,
    VoteReply,
    VoteRequest,
)
from swarm_agent.raft.wal import WriteBatch


class Violation(AssertionError):
    """A guarantee of raft was broken."""


def _require(fact: bool, text: str) -> None:
    if not fact:
        raise Violation(text)


class DiskShadow:
    """The state that a member's disk must hold after its completed syncs. Independent of the core and log code."""

    def __init__(self) -> None:
        self.hard_state = HardState()
        self.terms: dict[int, int] = {}
        self.snapshot = SnapshotMeta()

    def synced(self, batches: Iterable[WriteBatch]) -> None:
        for batch in batches:
            if batch.hard_state is not None:
                self.hard_state = batch.hard_state
            if batch.snapshot is not None:
                self.terms.clear()
                self.snapshot = batch.snapshot
            if batch.entries:
                first = batch.entries[0].index
                self.terms = {index: term for index, term in self.terms.items() if index < first}
                self.terms.update((entry.index, entry.term) for entry in batch.entries)

    def holds(self, index: int, term: int | None) -> bool:
        return index <= self.snapshot.index or (index in self.terms and self.terms[index] == term)


class Oracle:
    """The ground truth of one simulated cluster."""

    def __init__(self) -> None:
        self.leaders: dict[int, int] = {}
        self.votes: dict[tuple[int, int], int] = {}
        self.entries: dict[tuple[int, int], tuple[bytes, int]] = {}
        self.committed: dict[int, int] = {}
        self.commit_term: dict[int, int] = {}
        self.highest_committed = 0
        self.chains: dict[int, bytes] = {}
        self.acknowledged: dict[int, str] = {}
        self.highest_acknowledged = 0
        self.highest_read = 0
        self.elections = 0
        self.reads = 0

    # --- logs --------------------------------------------------------------------------------------------------------

    def wrote(self, log: RaftLog, entries: Sequence[LogEntry]) -> None:
        """Check log matching for entries that a member writes to its disk."""
        for entry in entries:
            before = log.term(entry.index - 1)
            if before is None:
                continue
            key = (entry.index, entry.term)
            known = self.entries.setdefault(key, (entry.data, before))
            _require(known == (entry.data, before), f"log matching: entry {key} is {known} and {(entry.data, before)}")

    def observe(self, member: int, core: RaftCore, checked: int) -> int:
        """Check a member after an event. `checked` is its previous commit index. Returns the current one."""
        if core.leadership is not None:
            self._leads(member, core)
        log = core.log
        for index in range(checked + 1, log.committed + 1):
            term = log.term(index)
            if term is None:
                continue
            known = self.committed.setdefault(index, term)
            _require(
                known == term, f"state machine safety: entry {index} committed with term {known}, on {member} {term}"
            )
            self.commit_term.setdefault(index, core.term)
            self.highest_committed = max(self.highest_committed, index)
        uncommitted = [
            entry
            for entry in log.slice(log.committed + 1, log.last, 1 << 40)
            if core.leadership is not None and entry.term == core.term and entry.kind is EntryKind.MEMBERSHIP
        ]
        _require(len(uncommitted) <= 1, f"two changes of membership are under way on leader {member}")
        return log.committed

    def _leads(self, member: int, core: RaftCore) -> None:
        known = self.leaders.get(core.term)
        if known is None:
            self.leaders[core.term] = member
            self.elections += 1
            for index, term in self.committed.items():
                if index < core.log.first or self.commit_term[index] > core.term:
                    continue
                has = core.log.term(index)
                _require(
                    has == term,
                    f"leader completeness: {member} leads term {core.term} with term {has} at {index}, "
                    f"where term {term} is committed",
                )
        else:
            _require(known == member, f"election safety: {known} and {member} both lead in term {core.term}")

    # --- promises ----------------------------------------------------------------------------------------------------

    def sends(self, core: RaftCore, message: Message, disk: DiskShadow) -> None:
        """Check that a message's promise is on the sender's disk and contradicts no earlier promise."""
        durable = disk.hard_state
        who = f"member {core.id} sends {message} with {durable} on disk"
        if isinstance(message, VoteRequest) and not message.pre:
            _require(durable.term >= message.term, f"candidate's term is not durable: {who}")
        if isinstance(message, VoteReply) and message.granted and not message.pre:
            _require(
                durable.term > message.term or (durable.term == message.term and durable.vote == message.to),
                f"vote is not durable: {who}",
            )
            voted = self.votes.setdefault((message.term, core.id), message.to)
            _require(voted == message.to, f"two votes in term {message.term}: for {voted} and {message.to}")
        if isinstance(message, HeartbeatReply):
            _require(durable.term >= message.term, f"follower's term is not durable: {who}")
        if isinstance(message, AppendReply) and not message.rejected and message.term == core.term and message.index:
            _require(durable.term >= message.term, f"follower's term is not durable: {who}")
            if message.index >= core.log.first:
                term = core.log.term(message.index)
                _require(disk.holds(message.index, term), f"acknowledged entry is not durable: {who}, log term {term}")

    # --- the state machine and clients -------------------------------------------------------------------------------

    def applies(self, member: int, entry: LogEntry, disk: DiskShadow) -> None:
        """A member applies only entries that would survive its crash."""
        _require(disk.holds(entry.index, entry.term), f"member {member} applies entry {entry.index}, not on its disk")

    def applied(self, member: int, index: int, chain: bytes) -> None:
        """All members pass through the same states."""
        known = self.chains.setdefault(index, chain)
        _require(known == chain, f"member {member} is in another state than others after entry {index}")

    def acknowledge(self, index: int, value: str) -> None:
        """Record that a write was acknowledged to a client."""
        self.acknowledged[index] = value
        self.highest_acknowledged = max(self.highest_acknowledged, index)

    def read_begins(self) -> int:
        """Return the lowest index that a read may see if it begins now."""
        return max(self.highest_acknowledged, self.highest_read)

    def read_ends(self, member: int, at_least: int, index: int) -> None:
        """Check a read that returned the state at `index`."""
        self.reads += 1
        _require(index >= at_least, f"stale read on member {member}: state {index}, while {at_least} was known before")
        self.highest_read = max(self.highest_read, index)


def chain(before: bytes, index: int, data: bytes) -> bytes:
    """The fingerprint of a history."""
    return hashlib.blake2b(before + index.to_bytes(8, "big") + data, digest_size=16).digest()
