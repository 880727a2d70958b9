"""Snapshots on disk: files of sealed records, complete or absent.

`INDEX-TERM.snap` holds a record with the `SnapshotMeta`, one record per part of the state, and an end marker with the
part count. It is written under a temporary name, synced and renamed, then the directory is synced. So a file with the
final name is complete. Members send each other these parts, so a whole snapshot is never in memory.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import msgspec

from .errors import REJOIN, LogCorrupt
from .files import OsFiles
from .messages import SnapshotMeta
from .sealing import HEAD, Damaged, RecordSealer, WrongKey, record_size

SUFFIX = ".snap"
_CHUNK, _END = b"c", b"e"


def _end_marker(chunks: int) -> bytes:
    return _END + msgspec.msgpack.encode([chunks])


class SnapshotWriter:
    """Writes one snapshot. It is visible after `finish`."""

    def __init__(self, files: OsFiles, sealer: RecordSealer, meta: SnapshotMeta, purpose: str) -> None:
        self.meta = meta
        self._files = files
        self._sealer = sealer
        self._name = f"{meta.index:016x}-{meta.term:016x}{SUFFIX}"
        self._temporary = f"{self._name}.{purpose}.tmp"
        self._file = files.create(self._temporary)
        self.size = 0
        self.chunks = 0
        self._write(msgspec.msgpack.encode(meta))

    def add(self, chunk: bytes) -> None:
        self._write(_CHUNK + chunk)
        self.chunks += 1

    def finish(self) -> str:
        """Make it durable and visible. Returns its name."""
        self._write(_end_marker(self.chunks))
        self._file.sync()
        self._file.close()
        self._files.rename(self._temporary, self._name)
        self._files.sync_dir()
        return self._name

    def abort(self) -> None:
        """Delete it if it is not finished."""
        self._file.close()
        self._files.remove(self._temporary)

    def _write(self, plain: bytes) -> None:
        record = self._sealer.seal(plain, self.meta.index, self.size)
        self._file.write(self.size, record)
        self.size += len(record)


class SnapshotReader:
    """Reads one snapshot, its parts in any order. Raises LogCorrupt for anything unreadable."""

    def __init__(self, files: OsFiles, sealer: RecordSealer, name: str) -> None:
        self._files = files
        self._name = name
        self._sealer = sealer
        self._index = int(name.split("-")[0], 16)
        self._file = files.open(name)
        self._offsets = [0]
        self.meta = msgspec.msgpack.decode(self._record(0), type=SnapshotMeta)

    def chunk(self, number: int) -> bytes | None:
        """Part `number` of the state. None after the last."""
        plain = self._record(number + 1)
        if plain[:1] == _CHUNK:
            return plain[1:]
        if plain == _end_marker(number):
            return None
        raise self._corrupt("it was cut short")

    def chunks(self) -> Iterator[bytes]:
        number = 0
        while (data := self.chunk(number)) is not None:
            yield data
            number += 1

    def close(self) -> None:
        self._file.close()

    def _record(self, number: int) -> bytes:
        while number >= len(self._offsets):
            self._read(self._offsets[-1])
        return self._read(self._offsets[number])

    def _read(self, offset: int) -> bytes:
        try:
            size = record_size(self._file.read(offset, HEAD))
            plain, _ = self._sealer.open(self._file.read(offset, size), 0, self._index, offset)
        except (Damaged, WrongKey) as error:
            raise self._corrupt(f"record at byte {offset}: {error}") from None
        if offset == self._offsets[-1]:
            self._offsets.append(offset + size)
        return plain

    def _corrupt(self, found: str) -> LogCorrupt:
        return LogCorrupt(f"the snapshot {self._files.path}/{self._name} cannot be read: {found}. {REJOIN}")


class Snapshots:
    def __init__(self, files: OsFiles, keys: Sequence[bytes]) -> None:
        self._files = files
        self._sealer = RecordSealer(keys)

    def set_keys(self, keys: Sequence[bytes]) -> None:
        """Write with the first of these keys, read with all."""
        self._sealer = RecordSealer(keys)

    def names(self) -> list[str]:
        """The file names of all complete snapshots, oldest first."""
        return [name for name in self._files.names() if name.endswith(SUFFIX)]

    def newest(self) -> SnapshotReader | None:
        names = self.names()
        return SnapshotReader(self._files, self._sealer, names[-1]) if names else None

    def open(self, name: str) -> SnapshotReader | None:
        return SnapshotReader(self._files, self._sealer, name) if name in self._files.names() else None

    def writer(self, meta: SnapshotMeta, purpose: str) -> SnapshotWriter:
        """Begin a snapshot. `purpose` ("own", "received") distinguishes two that are written at the same time."""
        return SnapshotWriter(self._files, self._sealer, meta, purpose)

    def prune(self, keep: int) -> None:
        """Remove all but the newest and `keep` older ones."""
        for name in self.names()[: -(keep + 1)]:
            self._files.remove(name)
