"""The contract between the raft core and its driver.

The driver must do the following with each `Ready`:

1. Send `messages` at once.
2. Write `snapshot`, `hard_state` and `entries` to disk, in the order of the Readys. Several writes may be under way.
3. When they are synced, send `after_persist` and call `advance`.
4. Apply `committed`, in order. They are on this member's disk already.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from .messages import HardState, LogEntry, Message, SnapshotChunk, SnapshotMeta, SnapshotReply


@dataclass(slots=True)
class Ready:
    """Work for the driver; see the module docstring. `number` increases by one with each Ready."""

    number: int = 0
    hard_state: HardState | None = None
    entries: list[LogEntry] = field(default_factory=list)
    snapshot: SnapshotMeta | None = None
    messages: list[Message] = field(default_factory=list)
    after_persist: list[Message] = field(default_factory=list)
    committed: list[LogEntry] = field(default_factory=list)
    reads: list[tuple[int, int]] = field(default_factory=list)  # local reads: (id, index to apply first)
    snapshots_wanted: list[int] = field(default_factory=list)  # members that need one
    chunks: list[SnapshotChunk] = field(default_factory=list)  # from the leader
    snapshot_replies: list[SnapshotReply] = field(default_factory=list)  # to chunks that this member sent

    @property
    def persists(self) -> bool:
        return self.hard_state is not None or bool(self.entries) or self.snapshot is not None
