"""Snapshot transfer in parts: the logic of the sender and the receiver, without I/O.

The sender keeps a window of parts in flight. When the transfer stalls, it resends from the first unacknowledged part.
The receiver accepts parts only in order, and replies with the number that it expects next. So lost, duplicated and
reordered parts need no further rules.
"""

from __future__ import annotations

from dataclasses import dataclass

from .messages import SnapshotChunk, SnapshotMeta, SnapshotReply

WINDOW = 8
"""Parts in flight, of 256 KiB each: at most 2 MiB in the transport's buffers."""

REPEAT_TICKS = 10
"""Ticks without an answer before the unanswered parts are sent again."""

GIVE_UP_TICKS = 100
"""Ticks without an answer before the sender gives up. Raft asks for a snapshot again if it is still needed."""


@dataclass(slots=True)
class Outgoing:
    """The transfer of one snapshot to one member. The sender sets `parts`, their total, when it finds the end."""

    meta: SnapshotMeta
    ended: bool = False
    delivered: bool = False
    parts: int | None = None
    _acknowledged: int = 0
    _next: int = 0
    _rewound: bool = False
    _silent: int = 0

    def next_part(self) -> int | None:
        """The number of the part to send now, or None."""
        if self.ended or self._next >= self._acknowledged + WINDOW:
            return None
        if self.parts is not None and self._next >= self.parts:
            return None
        number = self._next
        self._next += 1
        return number

    def on_reply(self, reply: SnapshotReply) -> None:
        """Handle the receiver's acknowledgement."""
        if reply.index != self.meta.index:
            return
        if reply.done:
            self.ended = self.delivered = True
        elif reply.next > self._acknowledged:
            self._acknowledged = reply.next
            self._next = max(self._next, reply.next)
            self._rewound = False
            self._silent = 0
        elif reply.next == 0 and self._acknowledged:
            self._acknowledged = self._next = 0  # the receiver was restarted
        elif reply.next == self._acknowledged and not self._rewound:
            # A later part arrived first, so the expected one was lost or reordered. One resend is enough.
            self._next = self._acknowledged
            self._rewound = True

    def tick(self) -> None:
        self._silent += 1
        if self._silent >= GIVE_UP_TICKS:
            self.ended = True
        elif self._silent % REPEAT_TICKS == 0:
            self._next = self._acknowledged
            self._rewound = False


@dataclass(slots=True)
class Incoming:
    """The snapshot that is being received, if any. `next`: the number of the expected part.

    All parts must come from one sender in one term: two members may split the same state differently.
    """

    source: tuple[SnapshotMeta, int, int] | None = None
    next: int = 0

    def accept(self, chunk: SnapshotChunk) -> bool:
        """Whether to write this part. Part 0 of another snapshot or sender replaces the current transfer."""
        if chunk.number != self.wanted(chunk):
            return False
        self.source, self.next = _source(chunk), chunk.number + 1
        return True

    def wanted(self, chunk: SnapshotChunk) -> int:
        """The next part number expected for this chunk's snapshot."""
        return self.next if self.source == _source(chunk) else 0

    def reset(self) -> None:
        self.source, self.next = None, 0


def _source(chunk: SnapshotChunk) -> tuple[SnapshotMeta, int, int]:
    return chunk.meta, chunk.sender, chunk.term
