"""Log entries and the messages between members. They are msgpack on the wire and on disk.

Every message has `sender`, `to` and `term`. core.py has the rules for messages of other terms. Tags and the order of
fields are the wire format: only append to them.
"""

from __future__ import annotations

import enum
from collections.abc import Callable

import msgspec

NOBODY = 0
"""Not a member id: no vote given, no leader known."""


class EntryKind(enum.IntEnum):
    """DATA belongs to the state machine, and is empty in the first entry of a term. MEMBERSHIP holds a membership."""

    DATA = 0
    MEMBERSHIP = 1


class LogEntry(msgspec.Struct, frozen=True, array_like=True):
    """One entry of the log. Two entries with the same index and term are the same entry (Raft §5.3)."""

    index: int
    term: int
    kind: EntryKind
    data: bytes


class HardState(msgspec.Struct, frozen=True, array_like=True):
    """State that must be on disk before the member acts on it. `commit` may lag: it only saves work on restart."""

    term: int = 0
    vote: int = NOBODY
    commit: int = 0


class RaftMember(msgspec.Struct, frozen=True, array_like=True):
    """A member of the cluster. The transport uses `address`. Ids are never reused."""

    id: int
    address: str = ""
    voter: bool = True


class RaftMembership(msgspec.Struct, frozen=True, array_like=True):
    """The members as of some log entry, sorted by id. Learners receive the log but do not vote."""

    members: tuple[RaftMember, ...] = ()

    @property
    def voters(self) -> tuple[int, ...]:
        """Ids of the members whose votes and acknowledgements count."""
        return tuple(member.id for member in self.members if member.voter)

    def get(self, id_: int) -> RaftMember | None:
        return next((member for member in self.members if member.id == id_), None)


class SnapshotMeta(msgspec.Struct, frozen=True, array_like=True):
    """A snapshot's metadata: the index and term of its last entry, and the membership at that entry."""

    index: int = 0
    term: int = 0
    membership: RaftMembership = RaftMembership()


class _RaftMessage(msgspec.Struct, frozen=True, array_like=True):
    sender: int
    to: int
    term: int


class VoteRequest(_RaftMessage, frozen=True, tag=1):
    """`pre`: a pre-vote, which changes nothing at the receiver. `transfer`: the leader requested this election."""

    last_index: int
    last_term: int
    pre: bool
    transfer: bool = False


class VoteReply(_RaftMessage, frozen=True, tag=2):
    """A granted pre-vote carries the requested term. All other replies carry the sender's term."""

    pre: bool
    granted: bool


class Append(_RaftMessage, frozen=True, tag=3):
    """Entries that follow the entry (prev_index, prev_term)."""

    prev_index: int
    prev_term: int
    entries: list[LogEntry]
    commit: int


class AppendReply(_RaftMessage, frozen=True, tag=4):
    """Accepted: the logs match up to `index`. Rejected: they differ there, but may match at the hinted entry."""

    index: int
    rejected: bool = False
    hint_index: int = 0
    hint_term: int = 0


class RaftHeartbeat(_RaftMessage, frozen=True, tag=5):
    """`round`: number of the newest read round (leader.py)."""

    commit: int
    round: int


class HeartbeatReply(_RaftMessage, frozen=True, tag=6):
    """Echoes the round: the sender still followed the leader after that round began."""

    round: int


class TimeoutNow(_RaftMessage, frozen=True, tag=7):
    """Leader to its chosen successor: campaign at once."""


class ReadRequest(_RaftMessage, frozen=True, tag=8):
    """Follower to leader: requests the index at which a read is safe. `id` is never reused."""

    id: int


class ReadReply(_RaftMessage, frozen=True, tag=9):
    """Answer to a `ReadRequest`."""

    id: int
    index: int


class SnapshotChunk(_RaftMessage, frozen=True, tag=10):
    """Part `number` (from 0) of a snapshot."""

    meta: SnapshotMeta
    number: int
    data: bytes
    last: bool


class SnapshotReply(_RaftMessage, frozen=True, tag=11):
    """The receiver has all parts before `next`. `done`: the snapshot is installed, or not needed."""

    index: int
    next: int
    done: bool = False


FromLeader = Append | RaftHeartbeat | SnapshotChunk | TimeoutNow | ReadReply
Message = FromLeader | VoteRequest | VoteReply | AppendReply | HeartbeatReply | ReadRequest | SnapshotReply

_encoder = msgspec.msgpack.Encoder()

encode_message: Callable[[Message], bytes] = _encoder.encode
encode_membership: Callable[[RaftMembership], bytes] = _encoder.encode
# Both raise msgspec.DecodeError, a ValueError, for anything else.
decode_message: Callable[[bytes], Message] = msgspec.msgpack.Decoder(Message).decode
decode_membership: Callable[[bytes], RaftMembership] = msgspec.msgpack.Decoder(RaftMembership).decode
