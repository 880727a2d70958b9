"""The leader's role: replicate, commit, confirm reads, transfer leadership. The state lasts while the member leads.

- An entry is committed when a majority of voters has it on disk *and* it is of this leader's term. Earlier entries are
  committed with it (Raft §5.4.2: counting copies of an old entry proves nothing).
- The leader acknowledges entries to itself after its own disk write. So it can send entries to followers while it is
  still writing them.
- CheckQuorum: once per election timeout the leader counts the voters that have replied. Without a majority it steps
  down, so callers do not wait forever for a partitioned leader.

Linearizable reads need no write to the log (Raft thesis §6.4). The leader records its commit index and proves that it
still leads. That index is then safe to read at. The proof is a *round*: a number that is sent with heartbeats. When a
majority has echoed it, or a later one, all reads of that round are confirmed. Reads that arrive while a round is open
wait for the next one. So any number of reads costs one round at a time.

Pitfall: a read must not join a round whose number was already sent. Late echoes would confirm it with a proof that is
older than the read (etcd #20418: stale reads after a pause). So round numbers only increase.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Protocol

from .errors import ChangeRefused, ProposalDropped
from .log import RaftLog, entry_size
from .messages import (
    NOBODY,
    Append,
    AppendReply,
    EntryKind,
    HeartbeatReply,
    LogEntry,
    Message,
    RaftHeartbeat,
    RaftMembership,
    ReadReply,
    ReadRequest,
    SnapshotReply,
    TimeoutNow,
    encode_membership,
)
from .progress import Progress, SendState, agreed, majority
from .ready import Ready

MAX_UNCOMMITTED_BYTES = 16 * 1024 * 1024
"""Proposals beyond this size are dropped. Otherwise a leader without a quorum would fill its memory."""

MAX_READS = 10_000
"""Maximum number of reads queued at the leader. Further reads are dropped, and their callers retry."""


@dataclass(slots=True)
class Reads:
    """The leader's reads of one term. `round`: number of the newest round, 0 before the first."""

    round: int = 0
    index: int = 0
    waiting: list[ReadRequest] = field(default_factory=list)
    opened: list[ReadRequest] = field(default_factory=list)
    echoed: dict[int, int] = field(default_factory=dict)

    def add(self, read: ReadRequest) -> None:
        if len(self.waiting) < MAX_READS:
            self.waiting.append(read)

    def begin(self, commit: int) -> bool:
        """Open a round for the waiting reads, unless one is open. If True, the caller must broadcast its number."""
        if self.opened or not self.waiting:
            return False
        self.round += 1
        self.index = commit
        self.opened, self.waiting = self.waiting, []
        return True

    def echo(self, member: int, number: int) -> None:
        self.echoed[member] = max(number, self.echoed.get(member, 0))

    def confirmed(self, leader: int, voters: Iterable[int]) -> list[ReadRequest]:
        """The reads of the open round if a majority, the leader included, has echoed it. They are safe at `index`."""
        if not self.opened or agreed(voters, {**self.echoed, leader: self.round}) < self.round:
            return []
        done, self.opened = self.opened, []
        return done


class LeadingMember(Protocol):
    """The part of `RaftCore` that a leader uses. A leader never touches votes or election timers."""

    id: int
    term: int
    log: RaftLog
    next: Ready
    leadership: Leadership | None
    election_ticks: int
    heartbeat_ticks: int
    max_append_bytes: int

    def send(self, message: Message) -> None: ...
    def become_follower(self, term: int, leader: int) -> None: ...


class Leadership:
    """The leader's state for one term. `start`: index of its first entry, an empty one."""

    def __init__(self, core: LeadingMember) -> None:
        """Append the first entry of the term: older entries can only be committed with it."""
        self._core = core
        self._heartbeat_elapsed = 0
        self._quorum_elapsed = 0
        self.transferee = NOBODY
        self._reads = Reads()
        self.progress: dict[int, Progress] = {}
        self.start = core.log.last + 1
        self._sync_progress()
        for progress in self.progress.values():
            progress.active_ticks = 0  # members added later start as active; the current ones must reply first
        self._append(EntryKind.DATA, b"")

    @property
    def established(self) -> bool:
        """Whether an entry of this term is committed. From then on the commit index covers all earlier terms."""
        return self._core.log.committed >= self.start

    def propose(self, data: bytes) -> int:
        """Append an entry, send it to all, and return its index. Raises ProposalDropped."""
        if self.transferee:
            raise ProposalDropped("raft: leadership is being handed over; try again")
        log = self._core.log
        uncommitted = sum(map(entry_size, log.slice(log.committed + 1, log.last)))
        if uncommitted and uncommitted + len(data) > MAX_UNCOMMITTED_BYTES:
            raise ProposalDropped("raft: too much data is waiting to be committed; try again")
        return self._append(EntryKind.DATA, data)

    def propose_membership(self, membership: RaftMembership) -> int:
        """Append a change of membership. Raises ChangeRefused.

        The last change and an entry of this term must be committed. Otherwise two majorities might not overlap
        (Ongaro, raft-dev 2015).
        """
        log = self._core.log
        if self.transferee:
            raise ChangeRefused("raft: leadership is being handed over; try again")
        if not self.established or log.membership_index > log.committed:
            raise ChangeRefused("raft: another membership change is in progress; try again")
        before, after = set(log.membership.voters), set(membership.voters)
        if not after or len(before ^ after) > 1:
            raise ChangeRefused("raft: members can only be changed one at a time, and one voter must remain")
        return self._append(EntryKind.MEMBERSHIP, encode_membership(membership))

    def transfer(self, to: int) -> None:
        """Transfer leadership to a voter once its log is up to date. Give up after an election timeout."""
        if to not in self._core.log.membership.voters or to == self._core.id:
            raise ChangeRefused(f"raft: leadership can only be handed to another voter, not to member {to:x}")
        self.transferee = to
        self._quorum_elapsed = 0  # the next quorum check ends the transfer
        if self.progress[to].match == self._core.log.last:
            self._core.send(TimeoutNow(self._core.id, to, self._core.term))
        else:
            self._send_append(to, empty=True)

    def tick(self) -> None:
        self._heartbeat_elapsed += 1
        self._quorum_elapsed += 1
        if self._quorum_elapsed >= self._core.election_ticks:
            self._quorum_elapsed = 0
            self.transferee = NOBODY
            if not self._quorum_active():
                self._core.become_follower(self._core.term, NOBODY)
                return
        for progress in self.progress.values():
            progress.active_ticks -= 1
        if self._heartbeat_elapsed >= self._core.heartbeat_ticks:
            self._heartbeat()

    def _quorum_active(self) -> bool:
        voters = self._core.log.membership.voters
        active = sum(1 for id_ in voters if id_ == self._core.id or self.progress[id_].active)
        # A leader that is removing itself is not a voter and does not count.
        return active >= majority(len(voters))

    def _heartbeat(self) -> None:
        self._heartbeat_elapsed = 0
        core = self._core
        for to, progress in self._others():
            # Cap the commit index at the member's match index: beyond that, its log may hold other entries.
            commit = min(progress.match, core.log.committed)
            core.send(RaftHeartbeat(core.id, to, core.term, commit, self._reads.round))

    def on_reply(self, reply: AppendReply | HeartbeatReply | SnapshotReply) -> None:
        """Handle a member's reply. Any reply shows that the member is active."""
        progress = self.progress.get(reply.sender)
        if progress is None:
            return
        progress.active_ticks = self._core.election_ticks
        if isinstance(reply, AppendReply):
            self._on_append_reply(reply, progress)
        elif isinstance(reply, HeartbeatReply):
            self._on_heartbeat_reply(reply, progress)
        else:
            self._core.next.snapshot_replies.append(reply)

    def _on_append_reply(self, reply: AppendReply, progress: Progress) -> None:
        core = self._core
        if reply.rejected:
            hint = reply.hint_index
            if reply.hint_term:
                hint = core.log.find_conflict(reply.hint_index, reply.hint_term)[0]
            if progress.rejected(reply.index, hint):
                self._send_append(reply.sender, empty=True)
            return
        if reply.index > core.log.last:
            return  # the member's log diverges; its next rejection shows where
        was_paused = progress.paused
        advanced = progress.accepted(reply.index)
        if progress.state is SendState.SNAPSHOT and reply.index + 1 >= core.log.first:
            progress.become_probe()
        if advanced:
            if self._commit():
                if core.leadership is not self:
                    return
                self._advance_reads()
                self._broadcast()
            elif was_paused and reply.sender != core.id:
                self._send_append(reply.sender, empty=True)
        while reply.sender != core.id and self._send_append(reply.sender, empty=False):
            pass
        if reply.sender == self.transferee and progress.match == core.log.last:
            core.send(TimeoutNow(core.id, reply.sender, core.term))

    def _on_heartbeat_reply(self, reply: HeartbeatReply, progress: Progress) -> None:
        progress.probing = False
        if progress.match < self._core.log.last:
            # An append may have been lost. An empty append detects that, even when the window is full.
            self._send_append(reply.sender, empty=True, probe=True)
        self._reads.echo(reply.sender, reply.round)
        self._advance_reads()

    def on_read_request(self, request: ReadRequest) -> None:
        """Start confirming a read. The result is a `ReadReply`, or an item of `Ready.reads` for a local read."""
        self._reads.add(request)
        self._advance_reads()

    def snapshot_ended(self, member: int, index: int) -> None:
        """Probe a member's log from `index` after its snapshot transfer has ended."""
        progress = self.progress.get(member)
        if progress is not None and progress.state is SendState.SNAPSHOT:
            progress.become_probe(index)
            self._send_append(member, empty=True)

    def _others(self) -> list[tuple[int, Progress]]:
        return [(id_, progress) for id_, progress in self.progress.items() if id_ != self._core.id]

    def _append(self, kind: EntryKind, data: bytes) -> int:
        core = self._core
        entry = LogEntry(core.log.last + 1, core.term, kind, data)
        core.log.append(entry)
        if kind is EntryKind.MEMBERSHIP:
            self._sync_progress()
        # This acknowledgement is delivered, and counts, after the entry is on this member's disk.
        core.send(AppendReply(core.id, core.id, core.term, entry.index))
        self._broadcast()
        return entry.index

    def _sync_progress(self) -> None:
        log = self._core.log
        # Members that a change removes still get entries until it is committed, so that they learn of it.
        members = (*log.membership.members, *log.committed_membership.members)
        wanted = {self._core.id, *(member.id for member in members)}
        self.progress = {
            id_: self.progress.get(id_) or Progress(next=log.last + 1, active_ticks=self._core.election_ticks)
            for id_ in sorted(wanted)
        }

    def _commit(self) -> bool:
        core = self._core
        matches = {id_: progress.match for id_, progress in self.progress.items()}
        index = agreed(core.log.membership.voters, matches)
        before = core.log.committed
        if index <= before or not self._may_commit(index):
            return False
        core.log.commit_to(index)
        if before < core.log.membership_index <= index:
            self._membership_committed()
        return True

    def _may_commit(self, index: int) -> bool:
        return self._core.log.term(index) == self._core.term

    def _membership_committed(self) -> None:
        core = self._core
        members = {member.id for member in core.log.membership.members}
        for id_ in sorted(self.progress.keys() - members - {core.id}):
            # The last message to a removed member must contain the change, even if an earlier append is unanswered.
            self.progress[id_].probing = False
            self._send_append(id_, empty=True, probe=True)
        if core.id not in core.log.membership.voters:
            self._broadcast()
            core.become_follower(core.term, NOBODY)
            return
        self._sync_progress()
        if self.transferee not in core.log.membership.voters:
            self.transferee = NOBODY

    def _broadcast(self) -> None:
        for id_, _ in self._others():
            self._send_append(id_, empty=True)

    def _send_append(self, to: int, *, empty: bool, probe: bool = False) -> bool:
        """Send the entries that the member lacks, as far as its window allows. Return whether something was sent.

        `empty`: send also when there is only the commit index. `probe`: send to a paused member too, without entries.
        """
        core = self._core
        progress = self.progress[to]
        paused = progress.paused
        if paused and not (probe and progress.state is not SendState.SNAPSHOT):
            return False
        previous = progress.next - 1
        term = core.log.term(previous)
        if term is None:
            if progress.active:
                progress.become(SendState.SNAPSHOT)
                core.next.snapshots_wanted.append(to)
            return False
        entries = [] if paused else core.log.slice(progress.next, core.log.last, core.max_append_bytes)
        if not entries and not empty:
            return False
        core.send(Append(core.id, to, core.term, previous, term, entries, core.log.committed))
        progress.sent(previous + len(entries), sum(map(entry_size, entries)))
        return True

    def _advance_reads(self) -> None:
        """Open a round if none is open, and answer confirmed reads. A single voter confirms its rounds at once."""
        core = self._core
        if not self.established:
            return
        if self._reads.begin(core.log.committed):
            self._heartbeat()
        confirmed = self._reads.confirmed(core.id, core.log.membership.voters)
        for read in confirmed:
            if read.sender == core.id:
                core.next.reads.append((read.id, self._reads.index))
            else:
                core.send(ReadReply(core.id, read.sender, core.term, read.id, self._reads.index))
        if confirmed:
            self._advance_reads()
