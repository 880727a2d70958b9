"""Reads layers from this host's engine without `docker save`, which copies and hashes the whole image first.

The classic image store (overlay2) keeps a layer's files and a record of the tar bytes between them. They reproduce
the layer's archive byte for byte. The engine reads them in the same way. Below its data folder:

image/overlay2/imagedb/content/sha256/ID      the image's configuration
image/overlay2/layerdb/sha256/CHAIN/          tar-split.json.gz, the record; cache-id, the folder of the files
overlay2/CACHE-ID/diff/                       the files
"""

from __future__ import annotations

import gzip
import os
import zlib
from collections.abc import Iterator
from pathlib import Path

import msgspec

from .archive import PIECE, file_name
from .contents import Contents, Layer, digest_of

_FILE = 1  # type of an entry whose bytes are those of a file


class _Entry(msgspec.Struct, frozen=True):
    type: int
    name: str = ""
    name_raw: bytes = b""  # in place of a name that is not UTF-8
    size: int = 0
    payload: bytes | None = None  # the raw bytes; for a file, its checksum


class StoredLayer:
    """A layer in the engine's store, with the interface of LayerFile. It is always complete."""

    def __init__(self, record: Path, files: Path, digest: str) -> None:
        """Raises OSError and ValueError when the record cannot be read."""
        self._record = record
        self._files = os.path.realpath(files)
        try:
            self.received = sum(size for _, size in self._parts())
        except (EOFError, zlib.error) as error:
            raise ValueError(f"{record} is damaged: {error}") from error
        self.layer = Layer(digest, self.received)

    def fail(self) -> None:
        """Do nothing, because readers never wait for a stored layer."""

    def read(self, offset: int = 0) -> Iterator[bytes]:
        """The bytes from `offset` on. Raises OSError."""
        gathered: list[bytes] = []  # most parts are small
        count = 0
        for part, size in self._parts():
            if offset >= size:
                offset -= size
                continue
            for piece in (part[offset:],) if isinstance(part, bytes) else self._content(part, offset, size):
                gathered.append(piece)
                count += len(piece)
                if count >= PIECE:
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
            place = f"/proc/self/fd/{found}"
            if not os.readlink(place).startswith(f"{self._files}/"):
                raise OSError(f"a link leads out of layer {self.layer.digest}")
            with open(place, "rb", buffering=0) as file:
                file.seek(offset)
                while offset < size:
                    piece = file.read(min(PIECE, size - offset))
                    if not piece:
                        raise OSError(f"a file of layer {self.layer.digest} is too short")
                    offset += len(piece)
                    yield piece
        finally:
            os.close(found)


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
        layers.append(StoredLayer(folder / "tar-split.json.gz", files, diff_id))
    return Contents([configuration], [one.layer for one in layers]), layers
