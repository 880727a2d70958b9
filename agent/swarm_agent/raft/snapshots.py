"""Snapshots on disk: files of sealed records, complete or absent.

`INDEX-TERM.snap` holds a record with the `SnapshotMeta`, one record per part of the state, and an end marker with the
part count. It is written under a temporary name, synced and renamed, then the directory is synced. So a file with the
final name is complete. Members send each other these parts, so a whole snapshot is never in memory.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

import msgspec

from .errors import REJOIN, LogCorrupt
from .files import OsFiles
from .messages import SnapshotMeta
from .sealing import HEAD, Damaged, RecordSealer, WrongKey, record_size

SUFFIX = ".snap"
_PART, _END = b"c", b"e"


def _end_marker(parts: int) -> bytes:
    return _END + msgspec.msgpack.encode([parts])


class Snapshots:
    """The snapshots in a directory. All methods block, also those of its writers and readers."""

    def __init__(self, files: OsFiles, keys: Sequence[bytes]) -> None:
        self.files = files
        self.sealer = RecordSealer(keys)

    def newest(self) -> SnapshotReader | None:
        names = self._names()
        return SnapshotReader(self, names[-1]) if names else None

    def write(self, meta: SnapshotMeta, parts: Iterable[bytes]) -> SnapshotWriter:
        """Write a whole snapshot."""
        writer = SnapshotWriter(self, meta, "own")
        for part in parts:
            writer.add(part)
        writer.finish()
        return writer

    def prune(self, own: str, keep: int) -> None:
        """Remove all but the snapshot `own`, which has the member's applied state, and `keep` older ones.

        A newer one was received but not installed. Remove it too, because it may use an old key.
        """
        names = self._names()
        at = names.index(own)
        for name in names[: max(0, at - keep)] + names[at + 1 :]:
            self.files.remove(name)

    def _names(self) -> list[str]:
        """The file names of all complete snapshots, oldest first."""
        return [name for name in self.files.names() if name.endswith(SUFFIX)]


class SnapshotWriter:
    """Writes one snapshot. `purpose` ("own", "received") distinguishes two that are written at the same time."""

    def __init__(self, snapshots: Snapshots, meta: SnapshotMeta, purpose: str) -> None:
        self.meta = meta
        self._files, self._sealer = snapshots.files, snapshots.sealer
        self.name = f"{meta.index:016x}-{meta.term:016x}{SUFFIX}"
        self._temporary = f"{self.name}.{purpose}.tmp"
        self._file = self._files.create(self._temporary)
        self.size = 0
        self.parts = 0
        self._write(msgspec.msgpack.encode(meta))

    def add(self, part: bytes) -> None:
        self._write(_PART + part)
        self.parts += 1

    def finish(self) -> None:
        """Make the snapshot durable and visible."""
        self._write(_end_marker(self.parts))
        self._file.sync()
        self._file.close()
        self._files.rename(self._temporary, self.name)
        self._files.sync_dir()

    def abort(self) -> None:
        """Delete the snapshot if it is not finished."""
        self._file.close()
        self._files.remove(self._temporary)

    def _write(self, plain: bytes) -> None:
        record = self._sealer.seal(plain, self.meta.index, self.size)
        self._file.write(self.size, record)
        self.size += len(record)


class SnapshotReader:
    """Reads one snapshot, its `parts` in any order. Raises LogCorrupt for anything unreadable."""

    def __init__(self, snapshots: Snapshots, name: str) -> None:
        self._path = f"{snapshots.files.path}/{name}"
        self._sealer = snapshots.sealer
        self._index = int(name.split("-")[0], 16)
        self._file = snapshots.files.open(name)
        self._offsets = [0]  # where each record begins, and where the last one ends
        try:
            while head := self._file.read(self._offsets[-1], HEAD):
                self._offsets.append(self._offsets[-1] + record_size(head))
        except Damaged as error:
            raise self._corrupt(f"record at byte {self._offsets[-1]}: {error}") from None
        records = len(self._offsets) - 1
        self.parts = records - 2
        if self.parts < 0 or self._record(records - 1) != _end_marker(self.parts):
            raise self._corrupt("the file is truncated")
        self.meta = msgspec.msgpack.decode(self._record(0), type=SnapshotMeta)

    def part(self, number: int) -> bytes:
        return self._record(number + 1).removeprefix(_PART)

    def read_all(self) -> Iterator[bytes]:
        return map(self.part, range(self.parts))

    def close(self) -> None:
        self._file.close()

    def _record(self, number: int) -> bytes:
        offset, end = self._offsets[number : number + 2]
        try:
            return self._sealer.open(self._file.read(offset, end - offset), 0, self._index, offset)[0]
        except (Damaged, WrongKey) as error:
            raise self._corrupt(f"record at byte {offset}: {error}") from None

    def _corrupt(self, found: str) -> LogCorrupt:
        return LogCorrupt(f"the snapshot {self._path} cannot be read: {found}. {REJOIN}")
