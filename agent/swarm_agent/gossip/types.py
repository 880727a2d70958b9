"""The public types (members, versions, rows), and the effects that the core asks its driver to carry out."""

from __future__ import annotations

import enum
from typing import NamedTuple

import msgspec

Address = tuple[str, int]


class State(enum.IntEnum):
    """A member's state as this node sees it. Only append: anti-entropy entries carry the numbers."""

    ALIVE = 0
    SUSPECT = 1  # a probe failed; the member can refute until the suspicion's deadline
    DEAD = 2
    LEFT = 3  # the member announced that it leaves

    @property
    def live(self) -> bool:
        return self <= State.SUSPECT


class Member(msgspec.Struct, frozen=True):
    """One host. Only the member itself raises `incarnation`. `meta` is the value it passed to its GossipNode."""

    id: str
    host: str
    port: int
    state: State
    incarnation: int
    meta: bytes = b""


class RowVersion(NamedTuple):
    """A change's position in its owner's history: the process's first incarnation, then a sequence from 1."""

    incarnation: int
    sequence: int


class Row(msgspec.Struct, frozen=True):
    """One row of a table; (table, owner, key) identifies it, only the owner writes it."""

    owner: str
    key: str
    value: bytes
    version: RowVersion


class StreamKind(enum.Enum):
    PING = "ping"
    PULL = "pull"
    SYNC = "sync"


class SendPacket(msgspec.Struct, frozen=True):
    """Send this datagram."""

    to: Address
    data: bytes


class OpenExchange(msgspec.Struct, frozen=True):
    """Open a TCP exchange: write `request`, pass the reply to GossipCore.stream_reply, write its result, close."""

    kind: StreamKind
    to: Address
    peer: str  # "" when only the address is known
    request: bytes


class MemberChanged(msgspec.Struct, frozen=True):
    """A member appeared (old is None), changed its state, address or meta."""

    member: Member
    old: State | None


class RowsChanged(msgspec.Struct, frozen=True):
    """A visible row was added, changed or removed."""


class AckChanged(msgspec.Struct, frozen=True):
    """A member acknowledged more of our rows, or the membership changed during a wait for acknowledgements."""


class Notice(msgspec.Struct, frozen=True):
    """A warning for the log."""

    text: str


Effect = SendPacket | OpenExchange | MemberChanged | RowsChanged | AckChanged | Notice


class GossipError(Exception):
    """Base class of the errors that this package raises to its callers."""


class RowTooLarge(GossipError):
    """A row, or the total of this node's rows, exceeds the size limit."""
