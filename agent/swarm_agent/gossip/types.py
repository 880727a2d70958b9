"""The public types (members, versions, rows), and the effects that the core asks its driver to carry out."""

from __future__ import annotations

import enum
from typing import Literal, NamedTuple

import msgspec

Address = tuple[str, int]
StreamKind = Literal["ping", "pull", "sync"]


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
    """A change's position in its owner's history: the first incarnation of the process, then a sequence from 1."""

    epoch: int
    sequence: int


NO_VERSION = RowVersion(0, 0)


class Row(msgspec.Struct, frozen=True):
    """One row of a table; (table, owner, key) identifies it, only the owner writes it."""

    owner: str
    key: str
    value: bytes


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
    owner: str = ""  # for a pull: whose rows it requests


class MemberChanged(msgspec.Struct, frozen=True):
    """A member appeared (old is None), changed its state, address or meta."""

    member: Member
    old: State | None


class Changed(enum.Enum):
    ROWS = "a visible row was added, changed or removed"
    ACKS = "a member acknowledged more of our rows"


Effect = SendPacket | OpenExchange | MemberChanged | Changed


class RowTooLarge(Exception):
    """A row, the total of this node's rows, or its meta exceeds the size limit."""
