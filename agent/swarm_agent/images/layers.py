"""Layers on this host's disk, in two forms. containerd_store.py has a third.

A `LayerFile` is a temporary file. Threads can read it while another thread still writes it.

A `StoredLayer` is read from the engine's store without `docker save`, which copies and hashes the whole image first.
The classic image store (overlay2) keeps a layer's files and a record of the tar bytes between them. They reproduce
the layer's archive byte for byte. The engine reads them in the same way. Below its data folder:

image/overlay2/imagedb/content/sha256/ID      the image's configuration
image/overlay2/layerdb/sha256/CHAIN/          tar-split.json.gz, the record; cache-id, the folder of the files
overlay2/CACHE-ID/diff/                       the files
"""

from __future__ import annotations

import gzip
import hashlib
import os
import socket
import threading
import zlib
from collections.abc import Iterator
from functools import lru_cache
from pathlib import Path
from typing import IO, Protocol

import msgspec

from .contents import Contents, Layer, digest_of, file_name

CHUNK = 1 << 20  # bytes that are read or sent at once
READ_TIMEOUT = 60.0
"""Seconds that a reader waits for the next bytes of an incoming layer."""

_FILE = 1  # type of an entry whose bytes are those of a file


class ReadableLayer(Protocol):
    """A layer on this host, in any form."""

    layer: Layer

    def read(self, offset: int = 0) -> Iterator[bytes]: ...


class LayerFile:
    """The file of one layer. `received` is the number of bytes written so far."""

    def __init__(self, folder: Path, layer: Layer, received: int = 0) -> None:
        self.layer = layer
        self.received = received
        self._path = folder / file_name(layer.digest)
        self._path.touch(0o600)
        self._digest = hashlib.sha256()  # of the appended bytes
        self._failed = False
        self._grown = threading.Condition()

    def append(self, data: memoryview) -> None:
        """Add the next bytes. Raises OSError. Raises ValueError instead of completing a layer with a wrong digest."""
        self._digest.update(data)
        if self.received + len(data) == self.layer.size and self._digest.hexdigest() != file_name(self.layer.digest):
            raise ValueError(f"layer {self.layer.digest} does not match its digest")
        with self._path.open("ab" if self.received else "wb") as file:
            file.write(data)
        with self._grown:
            self.received += len(data)
            self._grown.notify_all()

    def fail(self) -> None:
        """Tell all readers that no more bytes will come."""
        with self._grown:
            self._failed = True
            self._grown.notify_all()

    def read(self, offset: int = 0) -> Iterator[bytes]:
        """The bytes from `offset` on, as they arrive. Raises OSError if they stop arriving."""
        for file, start, count in self._arriving(offset):
            yield os.pread(file.fileno(), count, start)

    def copy_to(self, connection: socket.socket) -> None:
        """Send all bytes as they arrive. The kernel copies them from the file. Raises OSError when they do not
        arrive."""
        for file, start, count in self._arriving(0):
            connection.sendfile(file, start, count)

    def _arriving(self, offset: int) -> Iterator[tuple[IO[bytes], int, int]]:
        """Yield (file, offset, count) for each chunk as it becomes available."""
        with self._path.open("rb", buffering=0) as file:
            while offset < self.layer.size:
                with self._grown:
                    while self.received <= offset:
                        if self._failed or not self._grown.wait(READ_TIMEOUT):
                            raise OSError(f"layer {self.layer.digest} did not arrive in full")
                count = min(CHUNK, self.received - offset)
                yield file, offset, count
                offset += count


class _Entry(msgspec.Struct, frozen=True):
    type: int
    name: str = ""
    name_raw: bytes = b""  # in place of a name that is not UTF-8
    size: int = 0
    payload: bytes | None = None  # the raw bytes; for a file, its checksum


class StoredLayer:
    """A layer in the engine's store, which is read like a LayerFile. It is always complete."""

    def __init__(self, record: Path, files: Path, digest: str) -> None:
        """Raises OSError and ValueError when the record cannot be read."""
        self._record = record
        self._files = os.path.realpath(files)
        try:
            size = sum(size for _, size in self._parts())
        except (EOFError, zlib.error) as error:
            raise ValueError(f"{record} is damaged: {error}") from error
        self.layer = Layer(digest, size)

    def read(self, offset: int = 0) -> Iterator[bytes]:
        """The bytes from `offset` on. Raises OSError."""
        gathered: list[bytes] = []  # most parts are small
        count = 0
        for part, size in self._parts():
            if offset >= size:
                offset -= size
                continue
            for chunk in (part[offset:],) if isinstance(part, bytes) else self._content(part, offset, size):
                gathered.append(chunk)
                count += len(chunk)
                if count >= CHUNK:
                    yield b"".join(gathered)
                    gathered, count = [], 0
            offset = 0
        if gathered:
            yield b"".join(gathered)

    def _parts(self) -> Iterator[tuple[bytes | str, int]]:
        """Yield each part of the archive (raw bytes or a file path) with its size."""
        decode = msgspec.json.Decoder(_Entry).decode
        with gzip.open(self._record) as lines:
            for line in lines:
                entry = decode(line)
                if entry.type != _FILE:
                    yield entry.payload or b"", len(entry.payload or b"")
                elif entry.size:
                    name = os.fsdecode(entry.name_raw) or entry.name
                    yield os.path.join(self._files, name.lstrip("/")), entry.size

    def _content(self, path: str, offset: int, size: int) -> Iterator[bytes]:
        found = os.open(path, os.O_PATH)  # does not open the file itself: opening a device can have side effects
        try:
            link = f"/proc/self/fd/{found}"
            if not os.readlink(link).startswith(f"{self._files}/"):
                raise OSError(f"a link leads out of layer {self.layer.digest}")
            with open(link, "rb", buffering=0) as file:
                file.seek(offset)
                while offset < size:
                    chunk = file.read(min(CHUNK, size - offset))
                    if not chunk:
                        raise OSError(f"a file of layer {self.layer.digest} is too short")
                    offset += len(chunk)
                    yield chunk
        finally:
            os.close(found)


@lru_cache(maxsize=1024)
def _open_stored_layer(record: Path, files: Path, digest: str) -> StoredLayer:
    """Measure a layer only once, because its record has two lines for each file. A layer never changes, and gets a new
    folder `files` if the engine stores it again."""
    return StoredLayer(record, files, digest)


def find_layers(root: Path, image: str) -> tuple[Contents, list[StoredLayer]]:
    """Find the contents and layers of an image by id. `root` is the engine's data folder. Raises OSError or ValueError
    if the image is not in a classic store."""
    store = root / "image" / "overlay2"
    configuration = (store / "imagedb" / "content" / "sha256" / file_name(image)).read_bytes()
    layers: list[StoredLayer] = []
    chain = ""
    for diff_id in Contents([configuration], []).diff_ids:
        chain = digest_of(f"{chain} {diff_id}".encode()) if chain else diff_id
        folder = store / "layerdb" / "sha256" / file_name(chain)
        files = root / "overlay2" / (folder / "cache-id").read_text() / "diff"
        layers.append(_open_stored_layer(folder / "tar-split.json.gz", files, diff_id))
    return Contents([configuration], [one.layer for one in layers]), layers
