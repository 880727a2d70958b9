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
    """What the segments contain. `snapshot`: the last one that replaced the log."""

    hard_state: HardState = field(default_factory=HardState)
    snapshot: SnapshotMeta | None = None
    entries: list[LogEntry] = field(default_factory=list)
    empty: bool = True


@dataclass(slots=True)
class _Segment:
    number: int
    last_index: int = 0

    @property
    def name(self) -> str:
        return f"{self.number:016x}{SUFFIX}"


_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(list[WriteBatch])


class Wal:
    """Call `load` first. All methods block. Call them from one thread at a time."""

    def __init__(self, files: OsFiles, keys: Sequence[bytes], member: int, segment_size: int) -> None:
        self._files = files
        self._sealer = RecordSealer(keys)
        self._member = member
        self._segment_size = segment_size
        self._segments: list[_Segment] = []
        self._file: OsFile | None = None
        self._offset = 0
        self._end = 0
        self._hard_state = HardState()

    def load(self) -> Recorded:
        """Read all segments and repair the end. Raises LogCorrupt."""
        segments = self._segments
        recorded = Recorded()
        names = [name for name in self._files.names() if name.endswith(SUFFIX)]
        for name in names:
            segment = _Segment(int(name.removesuffix(SUFFIX), 16))
            if segments and segment.number != segments[-1].number + 1:
                raise self._corrupt(segment, 0, f"the segment before it is missing ({segments[-1].name} is there)")
            segments.append(segment)
            self._read(segment, recorded, is_last=name == names[-1])
        self._hard_state = recorded.hard_state
        return recorded

    def append(self, batches: Sequence[WriteBatch]) -> None:
        """Write batches as one record. They are durable after `sync`. Call that before the next append."""
        for batch in batches:
            if batch.hard_state is not None:
                self._hard_state = batch.hard_state
        size = sum(len(entry.data) + 64 for batch in batches for entry in batch.entries) + 4096
        if self._file is None or self._offset + size > self._end:
            self._file = self._begin_segment(size)
            batches = [WriteBatch(hard_state=self._hard_state, member=self._member), *batches]
        segment = self._segments[-1]
        for batch in batches:
            if batch.entries:
                segment.last_index = max(segment.last_index, batch.entries[-1].index)
        record = self._sealer.seal(_encoder.encode(batches), segment.number, self._offset)
        self._file.write(self._offset, record)
        self._offset += len(record)

    def sync(self) -> None:
        if self._file is not None:
            self._file.sync()

    def release(self, index: int) -> None:
        """Remove segments that only hold entries up to an index. A snapshot on disk must contain these."""
        removed = False
        while len(self._segments) > 1 and self._segments[0].last_index <= index:
            self._files.remove(self._segments.pop(0).name)
            removed = True
        if removed:
            self._files.sync_dir()

    def rotate(self, keys: Sequence[bytes], entries: Sequence[LogEntry]) -> None:
        """Start a new segment with the first of these keys, and remove all older segments.

        A snapshot on disk must contain everything before `entries`, which are written again.
        """
        self._sealer = RecordSealer(keys)
        self.close()
        self.append([WriteBatch(entries=tuple(entries))])
        self.sync()
        self.release(max(segment.last_index for segment in self._segments))

    def close(self) -> None:
        if self._file is not None:
            self._file.close()
            self._file = None

    def _begin_segment(self, size: int) -> OsFile:
        self.close()
        segment = _Segment(self._segments[-1].number + 1 if self._segments else 1)
        end = max(self._segment_size, _START + size + 4096)
        temporary = segment.name + ".tmp"
        file = self._files.create(temporary)
        file.write(0, _HEADER.ljust(_START, b"\0"))
        zeros = bytes(min(end, 1 << 20))
        for offset in range(_START, end, len(zeros)):
            file.write(offset, zeros[: end - offset])
        file.sync()
        self._files.rename(temporary, segment.name)
        self._files.sync_dir()
        self._segments.append(segment)
        self._offset, self._end = _START, end
        return file

    def _read(self, segment: _Segment, recorded: Recorded, *, is_last: bool) -> None:
        size = self._files.size(segment.name)
        file = self._files.open(segment.name)
        try:
            data = file.read(0, size)
            if not data.startswith(_HEADER):
                raise self._corrupt(segment, 0, "it does not begin as a log of this format")
            offset = _START
            while offset < size:
                try:
                    plain, end = self._sealer.open(data, offset, segment.number, offset)
                    batches = _decoder.decode(plain)
                except Damaged as damage:
                    self._check_end(segment, data, offset, str(damage), is_last=is_last)
                    break
                except WrongKey as error:
                    raise LogCorrupt(
                        f"{self._files.path}/{segment.name}: the record at byte {offset} cannot be decrypted: {error}. "
                        "Give the key that this manager's data was written with, or restore a backup"
                    ) from None
                except msgspec.DecodeError as error:
                    raise self._corrupt(segment, offset, f"its content is not understood: {error}") from None
                for batch in batches:
                    self._replay(segment, batch, recorded, offset)
                recorded.empty = False
                offset = end
            if is_last:
                if torn := data[offset:].rstrip(b"\0"):
                    file.write(offset, bytes(len(torn)))
                file.sync()  # also when intact: a killed process may have left its last record in the page cache
                self._file, self._offset, self._end = file, offset, size
        finally:
            if self._file is not file:
                file.close()

    def _check_end(self, segment: _Segment, data: bytes, offset: int, damage: str, *, is_last: bool) -> None:
        """Raise LogCorrupt unless the unreadable data at `offset` is unused space or an interrupted write."""
        if not data[offset : offset + 4096].strip(b"\0") and not data[offset:].strip(b"\0"):
            return
        if not is_last:
            raise self._corrupt(segment, offset, f"{damage}, and a later segment exists")
        at = data.find(MAGIC, offset + 1)
        while at >= 0:
            try:
                record_end(data, at)
            except Damaged:
                at = data.find(MAGIC, at + 1)
            else:
                raise self._corrupt(segment, offset, f"{damage}, and an intact record follows at byte {at}")

    def _replay(self, segment: _Segment, batch: WriteBatch, recorded: Recorded, offset: int) -> None:
        if batch.member and batch.member != self._member:
            raise FatalError(
                f"{self._files.path} holds the log of raft member {batch.member:x}, not of {self._member:x}; "
                "it was copied from another manager or the node's identity was replaced"
            )
        if batch.hard_state is not None:
            recorded.hard_state = batch.hard_state
        if batch.snapshot is not None:
            recorded.snapshot = batch.snapshot
            recorded.entries.clear()
            segment.last_index = max(segment.last_index, batch.snapshot.index)
        entries = recorded.entries
        if not batch.entries:
            return
        first = batch.entries[0].index
        if entries and first <= entries[-1].index:
            del entries[max(0, first - entries[0].index) :]
        before = entries[-1].index if entries else None
        if before is None and recorded.snapshot is not None:
            before = recorded.snapshot.index
        if before is not None and first != before + 1 and not (not entries and first <= before):
            raise self._corrupt(segment, offset, f"entry {first} follows entry {before}")
        entries.extend(batch.entries)
        segment.last_index = max(segment.last_index, batch.entries[-1].index)

    def _corrupt(self, segment: _Segment, offset: int, found: str) -> LogCorrupt:
        return LogCorrupt(
            f"the log in {self._files.path} is damaged in {segment.name} at byte {offset}: {found}. What was "
            f"acknowledged to other managers is lost, so this manager must not go on with it. {REJOIN}"
        )
