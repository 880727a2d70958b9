"""Snapshot transfer in parts: the sender and the receiver, without an event loop.

The sender keeps a window of parts in flight. When the transfer stalls, it resends from the first unacknowledged part.
The receiver accepts parts only in order, and replies with the number that it expects next. So lost, duplicated and
reordered parts need no further rules.
"""

from __future__ import annotations

from dataclasses import dataclass

from .messages import SnapshotChunk, SnapshotMeta, SnapshotReply
from .snapshots import SnapshotReader, Snapshots, SnapshotWriter

WINDOW = 8
"""Parts in flight, of 256 KiB each: at most 2 MiB in the transport's buffers."""

REPEAT_TICKS = 10
"""Ticks without an answer before the unanswered parts are sent again."""

GIVE_UP_TICKS = 100
"""Ticks without an answer before the sender gives up. Raft asks for a snapshot again if it is still needed."""


@dataclass(slots=True)
class Outgoing:
    """The transfer of one snapshot to one member. `parts` is their total."""

    meta: SnapshotMeta
    parts: int
    ended: bool = False
    delivered: bool = False
    _acknowledged: int = 0
    _next: int = 0
    _rewound: bool = False
    _silent: int = 0

    def next_part(self) -> int | None:
        """The number of the part to send now, or None."""
        if self.ended or self._next >= min(self._acknowledged + WINDOW, self.parts):
            return None
        self._next += 1
        return self._next - 1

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
    """Writes the snapshot that is being received, if any. Its methods block.

    All parts must come from one sender in one term: two members may split the same state differently.
    """

    snapshots: Snapshots
    writer: SnapshotWriter | None = None
    _source: tuple[SnapshotMeta, int, int] | None = None

    def add(self, chunk: SnapshotChunk) -> tuple[SnapshotReply, SnapshotReader | None]:
        """Write a part if it is the expected one. Return the reply, and the snapshot if it is now complete.

        Part 0 of another snapshot or sender replaces the current transfer.
        """
        source = chunk.meta, chunk.sender, chunk.term
        if chunk.number == 0 and source != self._source:
            self.abort()
            self.writer, self._source = SnapshotWriter(self.snapshots, chunk.meta, "received"), source
        writer = self.writer if source == self._source else None
        complete = None
        if writer is not None and chunk.number == writer.parts:
            writer.add(chunk.data)
            if chunk.last:
                writer.finish()
                self.writer = self._source = None
                complete = SnapshotReader(self.snapshots, writer.name)
        wanted = writer.parts if writer is not None else 0
        reply = SnapshotReply(chunk.to, chunk.sender, chunk.term, chunk.meta.index, wanted, complete is not None)
        return reply, complete

    def abort(self) -> None:
        """Delete a half-received snapshot. Its sender then starts again."""
        if self.writer is not None:
            self.writer.abort()
        self.writer = self._source = None
