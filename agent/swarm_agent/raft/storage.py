"""A member's persistent state: the log and the snapshots.

Both are in one directory. The newest snapshot contains all entries up to its index. Its file is renamed before the log
refers to it, so after a crash a snapshot may be newer than the log. The log's entries are then discarded.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Protocol

from .errors import REJOIN, FatalError, LogCorrupt
from .files import OsFiles
from .log import RaftLog
from .messages import (
    NOBODY,
    EntryKind,
    HardState,
    LogEntry,
    RaftMember,
    RaftMembership,
    SnapshotMeta,
    encode_membership,
)
from .snapshots import SnapshotReader, Snapshots
from .wal import Recorded, Wal, WriteBatch


class StateMachine(Protocol):
    """The state that log entries are applied to, such as `swarm_agent.store.store.Store`."""

    def apply(self, index: int, data: bytes) -> None:
        """Apply a committed entry. Called in order, once for each."""

    def snapshot(self) -> Iterator[bytes]:
        """The current state in parts. The iterator is consumed in a thread."""

    def load(self, chunks: Iterable[bytes]) -> Any:
        """Read parts into a new state without using it yet. Called in a thread."""

    def install(self, state: Any) -> None:
        """Switch to the state that `load` returned."""


class Storage:
    """A member's directory. All methods block."""

    def __init__(self, files: OsFiles, keys: Sequence[bytes], member: int, segment_size: int) -> None:
        self._files = files
        self.snapshots = Snapshots(files, keys)
        self.wal = Wal(files, keys, member, segment_size)

    def load(self) -> Recorded:
        """Read everything and repair what a crash left behind. Call this first. Raises LogCorrupt."""
        recorded = self.wal.load()
        for name in self._files.names():
            if name.endswith(".tmp"):  # a segment or snapshot that an earlier process left unfinished
                self._files.remove(name)
        self._files.sync_dir()  # a killed process may have renamed a file without syncing the directory
        snapshot = SnapshotMeta()
        if (reader := self.snapshots.newest()) is not None:
            snapshot = reader.meta
            reader.close()
        return Recorded(recorded.hard_state, snapshot, self._matching_entries(snapshot, recorded))

    def boot(self, machine: StateMachine, bootstrap: str | None) -> tuple[Recorded, Any]:
        """Load the log and the snapshot's state (or None). See `RaftNode.start` for `bootstrap`."""
        loaded = self.load()
        if bootstrap is not None:
            self._make_sole_member(loaded, bootstrap)
        reader = self.snapshots.newest()
        try:
            return loaded, load_state(machine, reader) if reader is not None else None
        except FatalError:
            raise
        except Exception as error:
            raise FatalError(
                f"the snapshot at index {loaded.snapshot.index} in {self._files.path} cannot be loaded: {error}. "
                f"{REJOIN}"
            ) from error

    def write(self, batches: Sequence[WriteBatch]) -> None:
        self.wal.append(batches)
        self.wal.sync()

    def close(self) -> None:
        self.wal.close()
        self._files.close()

    def _matching_entries(self, snapshot: SnapshotMeta, recorded: Recorded) -> list[LogEntry]:
        entries = recorded.entries
        if recorded.snapshot.index > snapshot.index:
            raise self._missing(recorded.snapshot.index)
        if entries and entries[0].index > snapshot.index + 1:
            raise self._missing(entries[0].index - 1)
        if not entries or entries[0].index == snapshot.index + 1:
            return entries
        position = snapshot.index - entries[0].index
        if position < len(entries) and entries[position].term == snapshot.term:
            return entries
        # The snapshot conflicts with the log or is newer. Record that in the log before any new entry.
        self.write([WriteBatch(snapshot=snapshot)])
        return []

    def _missing(self, index: int) -> LogCorrupt:
        return LogCorrupt(
            f"the log in {self._files.path} begins after entry {index}, and no snapshot contains all entries up to "
            f"that one. {REJOIN}"
        )

    def _make_sole_member(self, loaded: Recorded, address: str) -> None:
        """Append a membership with only this member. As the only voter, it commits this entry and all earlier ones."""
        log = RaftLog(loaded.snapshot, loaded.entries)
        alone = RaftMembership((RaftMember(self.wal.member, address),))
        term = max(loaded.hard_state.term, log.last_term) + 1
        entry = LogEntry(log.last + 1, term, EntryKind.MEMBERSHIP, encode_membership(alone))
        commit = loaded.hard_state.commit or 1  # a cluster's first entry is committed
        loaded.hard_state = HardState(term, NOBODY, commit)
        loaded.entries.append(entry)
        self.write([WriteBatch(loaded.hard_state, None, (entry,))])


def load_state(machine: StateMachine, reader: SnapshotReader) -> Any:
    """Read a snapshot into a new state, and close it. Blocks."""
    try:
        return machine.load(reader.read_all())
    finally:
        reader.close()
