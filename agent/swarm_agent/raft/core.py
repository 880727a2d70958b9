"""Raft without I/O: events come in as method calls, and all resulting work comes out as one `Ready`.

    tick() step(message) propose(data) …  →  ready() → Ready  →  the driver writes, sends, applies  →  advance(ready)

ready.py says what the driver must do with a `Ready`.

The core has no clock, socket, thread or randomness of its own. The same calls give the same results, so tests/sim can
simulate it. A member has one of three roles. A candidate has a `Candidacy`, a leader has a `Leadership` (leader.py), a
follower has neither.

Three rules beyond the paper keep a cluster stable (etcd has them too):

- PreVote: a candidate first asks whether it would win. So a member that comes back does not depose a leader.
- Members refuse votes while they receive messages from a leader.
- CheckQuorum: a leader that gets no replies from a majority steps down.

Pitfall: vote requests wait for the disk, like votes and acknowledgements. Otherwise a candidate could crash, lose its
term and unsynced entries, ask again in the same term with a shorter log, and win with votes for the longer one.
"""

from __future__ import annotations

import random
from dataclasses import InitVar, dataclass, field

from .errors import InvariantBroken, NotLeader
from .leader import Leadership
from .log import RaftLog
from .messages import (
    NOBODY,
    Append,
    AppendReply,
    FromLeader,
    HardState,
    HeartbeatReply,
    Message,
    RaftHeartbeat,
    ReadReply,
    ReadRequest,
    SnapshotChunk,
    SnapshotMeta,
    SnapshotReply,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from .progress import tally
from .ready import Ready

MAX_APPEND_BYTES = 512 * 1024
"""Bytes of entries in one append. Larger appends would delay the heartbeats behind them in the same stream."""

MAX_APPLY_BYTES = 1024 * 1024
"""Bytes of entries to apply per Ready, so that applying never blocks the event loop for long."""

MAX_UNDELIVERED = 4096
"""Outgoing messages queued for the driver. Older ones are dropped, as on a network. Raft resends what it needs."""


@dataclass(slots=True)
class Candidacy:
    """An election in progress, or a pre-vote if `pre` is set."""

    pre: bool
    votes: dict[int, bool] = field(default_factory=dict)


@dataclass(eq=False, repr=False)
class RaftCore:
    """One member. `log` and `hard_state` are as loaded from disk. An election timeout is 1-2 times `election_ticks`."""

    id: int
    log: RaftLog
    hard_state: InitVar[HardState]
    rng: random.Random
    election_ticks: int = 10
    heartbeat_ticks: int = 1
    max_append_bytes: int = MAX_APPEND_BYTES

    def __post_init__(self, hard_state: HardState) -> None:
        # A snapshot may be from a term whose hard state was never written. This member did not vote in that term.
        self.term = max(hard_state.term, self.log.last_term)
        self.vote = hard_state.vote if self.term == hard_state.term else NOBODY
        self.leader = NOBODY
        self.candidacy: Candidacy | None = None
        self.handover = (0, NOBODY)  # the last term that this member began on a leader's request, and that leader
        self.leadership: Leadership | None = None
        self._elapsed = 0
        self._timeout = 0
        self._handed_state = (hard_state.term, hard_state.vote)
        self._durable_term = hard_state.term
        self.next = Ready()  # collects the pending work
        self._reset_timer()

    # --- what a driver may ask ---------------------------------------------------------------------------------------

    @property
    def promotable(self) -> bool:
        """Whether this member may campaign: it votes, or its removal is not committed and may need its own vote."""
        return self.id in self.log.membership.voters or self.id in self.log.committed_membership.voters

    @property
    def leads(self) -> bool:
        """Whether this member leads and has applied all entries committed in earlier terms."""
        return self.leadership is not None and self.log.applied >= self.leadership.start

    # --- inputs ------------------------------------------------------------------------------------------------------

    def configure(self, election_ticks: int, heartbeat_ticks: int) -> None:
        """Apply new tick counts. Pick a new election timeout, because the current one may be too short for them."""
        if (election_ticks, heartbeat_ticks) != (self.election_ticks, self.heartbeat_ticks):
            self.election_ticks, self.heartbeat_ticks = election_ticks, heartbeat_ticks
            self._reset_timer()

    def tick(self) -> None:
        """A tick of the clock (100 ms in production)."""
        if self.leadership is not None:
            self.leadership.tick()
            return
        self._elapsed += 1
        if self._elapsed >= self._timeout and self.promotable:
            self.campaign()

    def campaign(self) -> None:
        """Try to become leader now. A single voter needs no PreVote."""
        if self.leadership is None and self.promotable:
            self._campaign(pre=self.log.membership.voters != (self.id,))

    def leading(self) -> Leadership:
        """Return the leader's state. Raises NotLeader."""
        if self.leadership is None:
            raise NotLeader(self.leader)
        return self.leadership

    def read(self, id_: int) -> None:
        """Ask for a linearizable read. The id must be new. Raises NotLeader if no leader is known."""
        request = ReadRequest(self.id, self.leader, self.term, id_)
        if self.leadership is not None:
            self.leadership.on_read_request(request)
        elif self.leader != NOBODY:
            self.send(request)
        else:
            raise NotLeader(NOBODY)

    def snapshot_ended(self, member: int, index: int) -> None:
        """Report the end of a snapshot transfer. `index`: the snapshot's index if it was delivered, else 0."""
        if self.leadership is not None:
            self.leadership.snapshot_ended(member, index)

    def install(self, meta: SnapshotMeta) -> bool:
        """Replace the log by a leader's snapshot, which is on disk. True: the driver must now use its state."""
        if meta.index <= self.log.committed or self.leadership is not None:
            return False
        if self.log.term(meta.index) == meta.term:
            self.log.commit_to(meta.index)  # the log has all of it, but did not know that it is committed
            return False
        self.log.restore(meta)
        self.next.snapshot = meta
        self._reply_append(self.leader, meta.index)
        return True

    def step(self, message: Message) -> None:
        if message.to != self.id:
            return
        if message.term > self.term:
            if not self._newer_term(message):
                return
        elif message.term < self.term:
            self._older_term(message)
            return
        match message:
            case AppendReply() | HeartbeatReply() | SnapshotReply() if self.leadership is not None:
                self.leadership.on_reply(message)
            case Append():
                self._on_append(message)
            case RaftHeartbeat():
                self._on_heartbeat(message)
            case ReadRequest() if self.leadership is not None:
                self.leadership.on_read_request(message)
            case ReadReply():
                self.next.reads.append((message.id, message.index))
            case SnapshotChunk():
                self._on_chunk(message)
            case VoteRequest():
                self._on_vote_request(message)
            case VoteReply():
                self._on_vote_reply(message)
            case TimeoutNow() if self.leadership is None and self.promotable:
                self.handover = (self.term + 1, message.sender)
                self._campaign(pre=False, transfer=True)

    # --- outputs -----------------------------------------------------------------------------------------------------

    def has_ready(self) -> bool:
        new = self.next
        return bool(
            new.messages
            or new.after_persist
            or new.snapshot
            or new.reads
            or new.snapshots_wanted
            or new.chunks
            or new.snapshot_replies
            or self.log.handed < self.log.last
            or (self.term, self.vote) != self._handed_state
            or self.log.applied < min(self.log.committed, self.log.stable)
        )

    def ready(self) -> Ready:
        ready, self.next = self.next, Ready(self.next.number + 1)
        ready.entries = self.log.hand_out(ready.number)
        if ready.entries or ready.snapshot or (self.term, self.vote) != self._handed_state:
            ready.hard_state = HardState(self.term, self.vote, self.log.committed)
            self._handed_state = (self.term, self.vote)
        ready.committed = self.log.take_committed(MAX_APPLY_BYTES)
        return ready

    def advance(self, ready: Ready) -> None:
        """Report that this Ready and all earlier ones are on disk. Call it in the order of the Readys."""
        self.log.written(ready.number)
        if ready.hard_state is not None:
            self._durable_term = ready.hard_state.term
        for message in ready.after_persist:
            if message.to == self.id:
                self.step(message)

    # --- used by the roles -------------------------------------------------------------------------------------------

    def send(self, message: Message) -> None:
        """Queue a message. Messages that depend on durable state wait for the disk. Others go out at once."""
        if self._needs_persistence(message):
            self.next.after_persist.append(message)
        else:
            messages = self.next.messages
            messages.append(message)
            if len(messages) > MAX_UNDELIVERED:
                del messages[: MAX_UNDELIVERED // 2]

    def _needs_persistence(self, message: Message) -> bool:
        """Whether a message asserts state that must survive a crash of the sender."""
        if isinstance(message, VoteRequest | VoteReply):
            return not message.pre
        if isinstance(message, HeartbeatReply):
            # The reply accepts the leader's term, so the term must be on disk. It does not wait for entries.
            return self.term != self._durable_term
        return isinstance(message, AppendReply)

    def become_follower(self, term: int, leader: int) -> None:
        if term != self.term:
            self.term, self.vote = term, NOBODY
        self.leader = leader
        self.candidacy = None
        self.leadership = None
        self._reset_timer()

    # --- terms -------------------------------------------------------------------------------------------------------

    def _newer_term(self, message: Message) -> bool:
        """Handle a message from a later term. False: ignore it."""
        if isinstance(message, VoteRequest):
            if not message.transfer and self._has_active_leader():
                return False
            if message.pre:
                return True  # a pre-vote request does not advance the term
        elif isinstance(message, VoteReply) and message.pre and message.granted:
            return True  # a granted pre-vote carries the requested term, not the sender's
        self.become_follower(message.term, message.sender if isinstance(message, FromLeader) else NOBODY)
        return True

    def _older_term(self, message: Message) -> None:
        if isinstance(message, Append | RaftHeartbeat | SnapshotChunk):
            # The sender was deposed, or this member advanced its term during a partition. Reply with the current term.
            self.send(AppendReply(self.id, message.sender, self.term, 0))
        elif isinstance(message, VoteRequest) and message.pre:
            self.send(VoteReply(self.id, message.sender, self.term, True, False))

    def _has_active_leader(self) -> bool:
        return self.leadership is not None or (self.leader != NOBODY and self._elapsed < self.election_ticks)

    # --- elections ---------------------------------------------------------------------------------------------------

    def _campaign(self, *, pre: bool, transfer: bool = False) -> None:
        self.leader = NOBODY
        self._reset_timer()
        self.candidacy = Candidacy(pre)
        term = self.term + 1
        if not pre:
            self.term, self.vote = term, self.id
        log = self.log
        voters = log.membership.voters
        for voter in voters:
            if voter != self.id:
                self.send(VoteRequest(self.id, voter, term, log.last, log.last_term, pre, transfer))
            elif not pre:
                self.send(VoteReply(self.id, self.id, term, False, True))  # counts once it is on disk
        if pre and self.id in voters:
            self._poll(self.candidacy, self.id, True)

    def _poll(self, candidacy: Candidacy, voter: int, granted: bool) -> None:
        candidacy.votes.setdefault(voter, granted)
        won = tally(self.log.membership.voters, candidacy.votes)
        if won and candidacy.pre:
            self._campaign(pre=False)
        elif won:
            self.candidacy = None
            self.leader = self.id
            self.leadership = Leadership(self)
        elif won is False:
            self.become_follower(self.term, NOBODY)

    def _on_vote_request(self, request: VoteRequest) -> None:
        free = (
            self.vote == request.sender
            or (self.vote == NOBODY and self.leader == NOBODY)
            or (request.pre and request.term > self.term)
        )
        granted = free and self.log.up_to_date(request.last_index, request.last_term)
        # A granted pre-vote carries the requested term, not this member's term.
        term = request.term if granted else self.term
        self.send(VoteReply(self.id, request.sender, term, request.pre, granted))
        if granted and not request.pre:
            self.vote = request.sender
            self._elapsed = 0

    def _on_vote_reply(self, reply: VoteReply) -> None:
        if self.candidacy is None or self.candidacy.pre != reply.pre:
            return
        if reply.pre and reply.granted and reply.term != self.term + 1:
            return
        self._poll(self.candidacy, reply.sender, reply.granted)

    # --- following ---------------------------------------------------------------------------------------------------

    def _follow(self, leader: int) -> None:
        """Follow the sender of a message that only this term's leader sends."""
        if self.leadership is not None:
            raise InvariantBroken(f"raft: member {leader:x} leads in term {self.term} and so does this member")
        if self.candidacy is not None or self.leader != leader:
            if self.leader not in (NOBODY, leader):
                raise InvariantBroken(f"raft: members {self.leader:x} and {leader:x} both lead in term {self.term}")
            self.become_follower(self.term, leader)
        self._elapsed = 0

    def _on_append(self, append: Append) -> None:
        self._follow(append.sender)
        log = self.log
        if append.prev_index < log.committed:
            self._reply_append(append.sender, log.committed)
        elif log.term(append.prev_index) == append.prev_term:
            log.merge(append.entries)
            agreed = append.prev_index + len(append.entries)
            log.commit_to(min(append.commit, agreed))
            self._reply_append(append.sender, agreed)
        else:
            hint_index, hint_term = log.find_conflict(append.prev_index, append.prev_term)
            self.send(AppendReply(self.id, append.sender, self.term, append.prev_index, True, hint_index, hint_term))

    def _on_heartbeat(self, heartbeat: RaftHeartbeat) -> None:
        self._follow(heartbeat.sender)
        self.log.commit_to(heartbeat.commit)
        self.send(HeartbeatReply(self.id, heartbeat.sender, self.term, heartbeat.round))

    def _on_chunk(self, chunk: SnapshotChunk) -> None:
        self._follow(chunk.sender)
        if chunk.meta.index <= self.log.committed:
            self.send(SnapshotReply(self.id, chunk.sender, self.term, chunk.meta.index, 0, True))
            self._reply_append(chunk.sender, self.log.committed)
        else:
            self.next.chunks.append(chunk)

    def _reply_append(self, to: int, index: int) -> None:
        if to != NOBODY:
            self.send(AppendReply(self.id, to, self.term, index))

    def _reset_timer(self) -> None:
        self._elapsed = 0
        self._timeout = self.election_ticks + self.rng.randrange(self.election_ticks)
