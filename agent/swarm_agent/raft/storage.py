"""A member's persistent state: the log and the snapshots.

Both are in one directory. The newest snapshot contains all entries up to its index. Its file is renamed before the log
refers to it, so after a crash a snapshot may be newer than the log. The log's entries are then discarded.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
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


@dataclass(slots=True)
class Loaded:
    """A member's state on disk. `reader`: the open snapshot, if there is one. `empty`: nothing was ever written."""

    hard_state: HardState
    snapshot: SnapshotMeta
    entries: list[LogEntry]
    reader: SnapshotReader | None
    empty: bool


class Storage:
    """A member's directory. All methods block."""

    def __init__(self, files: OsFiles, keys: Sequence[bytes], member: int, segment_size: int) -> None:
        self._files = files
        self.path = files.path
        self.snapshots = Snapshots(files, keys)
        self.wal = Wal(files, keys, member, segment_size)

    def load(self) -> Loaded:
        """Read everything and repair what a crash left behind. Call this first. Raises LogCorrupt."""
        recorded = self.wal.load()
        for name in self._files.names():
            if name.endswith(".tmp"):  # a segment or snapshot that an earlier process left unfinished
                self._files.remove(name)
        self._files.sync_dir()  # a killed process may have renamed a file without this
        reader = self.snapshots.newest()
        snapshot = reader.meta if reader is not None else SnapshotMeta()
        entries = self._matching_entries(snapshot, recorded)
        return Loaded(recorded.hard_state, snapshot, entries, reader, recorded.empty and reader is None)

    def write(self, batches: Sequence[WriteBatch]) -> None:
        self.wal.append(batches)
        self.wal.sync()

    def rotate(self, keys: Sequence[bytes], entries: Sequence[LogEntry]) -> None:
        """Continue the log with the first of these keys, and remove data encrypted with other keys.

        The newest snapshot must already use that key and contain everything before `entries`.
        """
        self.wal.rotate(keys, entries)
        self.snapshots.prune(0)

    def compacted(self, index: int, keep_snapshots: int) -> None:
        """Remove old snapshots and the log segments up to `index`, after a new snapshot is on disk."""
        self.wal.release(index)
        self.snapshots.prune(keep_snapshots)

    def close(self) -> None:
        self.wal.close()
        self._files.close()

    def _matching_entries(self, snapshot: SnapshotMeta, recorded: Recorded) -> list[LogEntry]:
        entries = recorded.entries
        if recorded.snapshot is not None and recorded.snapshot.index > snapshot.index:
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
            f"the log in {self.path} begins after entry {index}, and no snapshot there reaches so far. {REJOIN}"
        )


def boot(
    storage: Storage, machine: StateMachine, member_id: int, bootstrap: str | None, *, force_new_cluster: bool
) -> tuple[Loaded, Any]:
    """Load the member's log and its snapshot's state (or None). Blocks. See `RaftNode.start` for the options."""
    loaded = storage.load()
    if force_new_cluster if not loaded.empty else bootstrap is not None:
        _make_sole_member(loaded, storage, member_id, bootstrap)
    if loaded.reader is None:
        return loaded, None
    try:
        return loaded, machine.load(loaded.reader.chunks())
    except FatalError:
        raise
    except Exception as error:
        raise FatalError(
            f"the snapshot at index {loaded.snapshot.index} in {storage.path} cannot be loaded: {error}. {REJOIN}"
        ) from error
    finally:
        loaded.reader.close()


def _make_sole_member(loaded: Loaded, storage: Storage, member_id: int, address: str | None) -> None:
    """Append a membership with this member alone. As the only voter it commits that, and everything before it."""
    log = RaftLog(loaded.snapshot, loaded.entries)
    known = log.membership.get(member_id)
    alone = RaftMembership((RaftMember(member_id, address or (known.address if known is not None else "")),))
    term = max(loaded.hard_state.term, log.last_term) + 1
    entry = LogEntry(log.last + 1, term, EntryKind.MEMBERSHIP, encode_membership(alone))
    loaded.hard_state = HardState(term, NOBODY, loaded.hard_state.commit or 1)  # a cluster's first entry is committed
    loaded.entries = [*loaded.entries, entry]
    storage.write([WriteBatch(loaded.hard_state, None, (entry,))])
