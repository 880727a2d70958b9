"""The write-ahead log: zero-filled segments to which sealed records are appended.

A segment `NNNN.wal` begins with a line that names the format. Records (sealing.py) follow without gaps, and zeros fill
the rest. Writing the zeros first makes later syncs cheaper, because they change no file metadata. Each sync covers one
record. Nothing is changed in place: entries that replace others are appended.

Recovery after a crash distinguishes two cases:

- A half-written last record. It was never acknowledged, so it is overwritten with zeros.
- Unreadable data before a readable record, or in an older segment. This is damage to acknowledged data. The log is
  rejected, because omitting entries would break guarantees given to other members.

The distinction is exact: each record is written after the previous one is synced, and a new segment begins only when
the previous one is complete. Each segment repeats the hard state at its start, so old segments can be removed.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

import msgspec

from .errors import REJOIN, FatalError, LogCorrupt
from .files import OsFile, OsFiles
from .messages import HardState, LogEntry, SnapshotMeta
from .sealing import MAGIC, Damaged, RecordSealer, WrongKey, record_end

SUFFIX = ".wal"
_HEADER = b"swarm-agent raft log, format 1\n"
_START = 64


class WriteBatch(msgspec.Struct, frozen=True, array_like=True):
    """One write. `snapshot` discards all earlier entries. `member` is set at the start of a segment."""

    hard_state: HardState | None = None
    snapshot: SnapshotMeta | None = None
    entries: Sequence[LogEntry] = ()
    member: int = 0


@dataclass(slots=True)
class Recorded:
    """A member's state on disk. `snapshot` replaces the entries up to its index, which is 0 if there is none."""

    hard_state: HardState = field(default_factory=HardState)
    snapshot: SnapshotMeta = field(default_factory=SnapshotMeta)
    entries: list[LogEntry] = field(default_factory=list)


_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(list[WriteBatch])


class Wal:
    """Call `load` first. All methods block. Call them from one thread at a time."""

    def __init__(self, files: OsFiles, keys: Sequence[bytes], member: int, segment_size: int) -> None:
        self._files = files
        self._sealer = RecordSealer(keys)
        self.member = member
        self._segment_size = segment_size
        self._segments: dict[int, int] = {}  # by number, oldest first: the highest index in each
        self._number = 0  # of the segment that is being read or written
        self._file: OsFile | None = None
        self._offset = 0
        self._end = 0
        self._hard_state = HardState()

    def load(self) -> Recorded:
        """Read all segments and repair the end. Raises LogCorrupt."""
        recorded = Recorded()
        numbers = [int(name.removesuffix(SUFFIX), 16) for name in self._files.names() if name.endswith(SUFFIX)]
        for number in numbers:
            previous, self._number = self._number, number
            if previous and number != previous + 1:
                raise self._corrupt(0, f"the segment before it is missing (the last one found is {_name(previous)})")
            self._read(recorded, is_last=number == numbers[-1])
        recorded.hard_state = self._hard_state
        return recorded

    def append(self, batches: Sequence[WriteBatch]) -> None:
        """Write batches as one record. They are durable after `sync`. Call that before the next append."""
        size = sum(len(entry.data) + 64 for batch in batches for entry in batch.entries) + 4096
        if self._file is None or self._offset + size > self._end:
            self._file = self._begin_segment(size)
            batches = [WriteBatch(hard_state=self._hard_state, member=self.member), *batches]
        for batch in batches:
            self._track(batch)
        record = self._sealer.seal(_encoder.encode(batches), self._number, self._offset)
        self._file.write(self._offset, record)
        self._offset += len(record)

    def sync(self) -> None:
        if self._file is not None:
            self._file.sync()

    def release(self, index: int) -> None:
        """Remove segments that only hold entries up to an index. A snapshot on disk must contain these."""
        for number, highest in list(self._segments.items()):
            if number == self._number or highest > index:
                break
            self._files.remove(_name(number))
            del self._segments[number]
        self._files.sync_dir()

    def rotate(self, keys: Sequence[bytes], entries: Sequence[LogEntry]) -> None:
        """Start a new segment with the first of these keys, and remove all older segments.

        A snapshot on disk must contain everything before `entries`, which are written again.
        """
        self._sealer = RecordSealer(keys)
        self.close()
        self.append([WriteBatch(entries=tuple(entries))])
        self.sync()
        self.release(max(self._segments.values()))

    def close(self) -> None:
        if self._file is not None:
            self._file.close()
            self._file = None

    def _track(self, batch: WriteBatch) -> None:
        """Account for a batch in the current segment."""
        if batch.hard_state is not None:
            self._hard_state = batch.hard_state
        if batch.snapshot is not None:
            self._segments[self._number] = max(self._segments[self._number], batch.snapshot.index)
        if batch.entries:
            self._segments[self._number] = max(self._segments[self._number], batch.entries[-1].index)

    def _begin_segment(self, size: int) -> OsFile:
        self.close()
        self._number += 1
        end = max(self._segment_size, _START + size + 4096)
        temporary = _name(self._number) + ".tmp"
        file = self._files.create(temporary)
        file.write(0, _HEADER.ljust(_START, b"\0"))
        zeros = bytes(min(end, 1 << 20))
        for offset in range(_START, end, len(zeros)):
            file.write(offset, zeros[: end - offset])
        file.sync()
        self._files.rename(temporary, _name(self._number))
        self._files.sync_dir()
        self._segments[self._number] = 0
        self._offset, self._end = _START, end
        return file

    def _read(self, recorded: Recorded, *, is_last: bool) -> None:
        """Replay the current segment. It stays open, so that the last one can be continued."""
        name = _name(self._number)
        self.close()
        self._file = self._files.open(name)
        self._segments[self._number] = 0
        self._offset, self._end = _START, self._files.size(name)
        data = self._file.read(0, self._end)
        if not data.startswith(_HEADER):
            raise self._corrupt(0, "the file does not have the expected log header")
        try:
            while self._offset < self._end:
                plain, end = self._sealer.open(data, self._offset, self._number, self._offset)
                for batch in _decoder.decode(plain):
                    self._replay(batch, recorded)
                self._offset = end
        except Damaged as damage:
            self._check_end(data, self._offset, str(damage), is_last=is_last)
        except WrongKey as error:
            raise LogCorrupt(
                f"{self._files.path}/{name}: the record at byte {self._offset} cannot be decrypted: {error}. "
                "Provide the key that encrypted this manager's data, or restore a backup"
            ) from None
        except msgspec.DecodeError as error:
            raise self._corrupt(self._offset, f"the record cannot be decoded: {error}") from None
        if is_last:
            if not _is_unused(data, self._offset):
                torn = data[self._offset :].rstrip(b"\0")
                self._file.write(self._offset, bytes(len(torn)))
            self.sync()  # also when intact: a killed process may have left its last record in the page cache

    def _check_end(self, data: bytes, offset: int, damage: str, *, is_last: bool) -> None:
        """Raise LogCorrupt unless the unreadable data at `offset` is unused space or an interrupted write."""
        if _is_unused(data, offset):
            return
        if not is_last:
            raise self._corrupt(offset, f"{damage}, and a later segment exists")
        at = data.find(MAGIC, offset + 1)
        while at >= 0:
            try:
                record_end(data, at)
            except Damaged:
                at = data.find(MAGIC, at + 1)
            else:
                raise self._corrupt(offset, f"{damage}, and an intact record follows at byte {at}")

    def _replay(self, batch: WriteBatch, recorded: Recorded) -> None:
        if batch.member and batch.member != self.member:
            raise FatalError(
                f"{self._files.path} holds the log of raft member {batch.member:x}, not of {self.member:x}; "
                "it was copied from another manager or the node's identity was replaced"
            )
        self._track(batch)
        entries = recorded.entries
        if batch.snapshot is not None:
            recorded.snapshot = batch.snapshot
            entries.clear()
        if not batch.entries:
            return
        first = batch.entries[0].index
        while entries and entries[-1].index >= first:
            entries.pop()
        before = entries[-1].index if entries else recorded.snapshot.index  # 0: earlier segments may be removed
        if before and first > before + 1:
            raise self._corrupt(self._offset, f"entry {first} follows entry {before}")
        entries.extend(batch.entries)

    def _corrupt(self, offset: int, found: str) -> LogCorrupt:
        return LogCorrupt(
            f"the log in {self._files.path} is damaged in {_name(self._number)} at byte {offset}: {found}. "
            f"This manager has lost entries that it acknowledged to other managers, so it cannot use this log. {REJOIN}"
        )


def _is_unused(data: bytes, offset: int) -> bool:
    """Whether only zeros follow. A comparison is far faster than `strip`, which looks at one byte at a time."""
    return data.endswith(bytes(max(0, len(data) - offset)))


def _name(number: int) -> str:
    return f"{number:016x}{SUFFIX}"
