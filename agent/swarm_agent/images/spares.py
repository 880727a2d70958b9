"""The spares that this host keeps: whole images as files, outside the engine (model/image/image_copies.py). Blocking.

A spare is a folder with the image's layers, named by their digests. Its `contents.json` is written last, and makes it
count. Spares share equal layers as hard links. A spare keeps the image's own id, whichever store the engine has.
"""

from __future__ import annotations

import contextlib
import errno
import hashlib
import logging
import os
import shutil
import threading
from collections.abc import Iterable, Iterator
from itertools import chain
from pathlib import Path

import msgspec

from swarm_agent.model.host.disks import SPACE, limit_of
from swarm_agent.pki.files import write_private
from swarm_agent.transfers.tickets import SourceError
from swarm_client.rules.words import format_size

from .contents import Contents, Layer, check, file_name
from .disks import room_of
from .exchange import ImageUnavailable, LayerSource, contents_from
from .layers import LayerFile, ReadableLayer

log = logging.getLogger(__name__)

CONTENTS = "contents.json"


class CopyTooLarge(Exception):
    """Making the spare would copy more bytes than the caller has allowed."""


class OwnLayers:
    """An image on this host as a `LayerSource`."""

    def __init__(self, contents: Contents, files: Iterable[ReadableLayer]) -> None:
        self._contents = contents
        self._files = {file.layer.digest: file for file in files}

    def contents(self) -> bytes:
        return msgspec.json.encode(self._contents)

    def layer(self, digest: str, offset: int, size: int) -> Iterator[memoryview]:
        return map(memoryview, self._files[digest].read(offset))

    def close(self) -> None:
        pass


class Spares:
    """The spares below `folder`, by image id. Several threads may call the methods, which raise OSError."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._lock = threading.Lock()  # so that no layer is linked while it is removed, and no space is reserved twice
        self._reserved: dict[str, list[LayerFile]] = {}  # by image: the files that its writer fills

    def place(self, image: str) -> Path:
        return self.folder / file_name(image)

    def begun(self) -> set[str]:
        """The complete and the incomplete ones."""
        return {f"sha256:{path.name}" for path in self.folder.glob("[0-9a-f]" * 64)}

    def complete(self) -> frozenset[str]:
        return frozenset(image for image in self.begun() if self._contents(image) is not None)

    def layers(self, image: str) -> tuple[Contents, list[LayerFile]] | None:
        """None without a complete spare."""
        if (contents := self._contents(image)) is None:
            return None
        return contents, [LayerFile(self.place(image), layer, layer.size) for layer in contents.layers]

    def _contents(self, image: str) -> Contents | None:
        try:
            place = self.place(image)
            check(image, contents := msgspec.json.decode((place / CONTENTS).read_bytes(), type=Contents))
            whole = all((place / file_name(it.digest)).stat().st_size == it.size for it in contents.layers)
        except (OSError, ValueError):
            return None
        return contents if whole else None

    def reuse(self, image: str, layer: Layer) -> bool:
        """Link the layer from another spare, if one has it."""
        name = file_name(layer.digest)
        with self._lock:
            for other in self.begun():
                path = self.place(other) / name
                if (path.parent / CONTENTS).exists() and path.exists() and path.stat().st_size == layer.size:
                    os.link(path, self.place(image) / name)
                    return True
        return False

    def reserve_space(self, image: str, layers: list[Layer]) -> list[LayerFile]:
        """Create empty files for the layers. Raises ImageUnavailable unless they fit beside the copies in progress."""
        size = sum(layer.size for layer in layers)
        with self._lock:
            unwritten = sum(file.layer.size - file.received for file in chain(*self._reserved.values()))
            room = room_of(self.folder)[SPACE]
            reserve = unwritten + int(limit_of(SPACE, room) / 2)  # the raft log may be on this disk
            if size and size + reserve > room.free:
                shortage = f"the spare copy needs {format_size(size)}, and {format_size(reserve)} must stay free"
                raise ImageUnavailable(f"no space left in {self.folder}: {shortage}")
            files = self._reserved[image] = [LayerFile(self.place(image), layer) for layer in layers]
        return files

    def remove(self, image: str) -> None:
        with self._lock, contextlib.suppress(OSError):
            self._reserved.pop(image, None)
            (self.place(image) / CONTENTS).unlink()
        shutil.rmtree(self.place(image), ignore_errors=True)

    def scrub(self) -> None:
        """Read all layers and delete the damaged ones. Their spares then stop counting, and are made again."""
        intact: set[tuple[str, int]] = set()  # names and inodes
        for image, contents in [(image, self._contents(image)) for image in self.begun()]:
            for layer in contents.layers if contents else ():
                path = self.place(image) / file_name(layer.digest)
                with contextlib.suppress(FileNotFoundError):  # the spare was removed meanwhile
                    identity = path.name, path.stat().st_ino
                    if identity in intact or _is_intact(path):
                        intact.add(identity)
                    else:
                        self._remove_damaged_layer(*identity)

    def _remove_damaged_layer(self, name: str, inode: int) -> None:
        """Remove all links to the file, also those that new spares got while it was read."""
        with self._lock:
            for image in self.begun():
                path = self.place(image) / name
                with contextlib.suppress(FileNotFoundError):
                    if path.stat().st_ino == inode:
                        log.warning("removing %s, a damaged layer in an image's spare copy; check this disk", path)
                        path.unlink()


def _is_intact(path: Path) -> bool:
    try:
        with path.open("rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest() == path.name
    except OSError as error:
        if error.errno != errno.EIO:
            raise
        return False


class SpareWriter:
    """The making of one spare. Like a `Receiver`, it continues at the same byte with another source.
    It raises CopyTooLarge before it copies more than `limit` bytes."""

    def __init__(self, spares: Spares, image: str, limit: float) -> None:
        self.limit = limit
        self._spares, self._image = spares, image
        self._contents: Contents | None = None
        self._files: list[LayerFile] = []

    @property
    def received(self) -> int:
        return sum(file.received for file in self._files)

    def download(self, client: LayerSource, hostname: str) -> None:
        """Raises OSError and SourceError if another attempt may succeed, else ImageUnavailable."""
        place = self._spares.place(self._image)
        with contextlib.closing(client):
            if (contents := contents_from(client, self._image)) != self._contents:
                self._files, self._contents = self._begin(contents, place), contents
            for file in self._files:
                try:
                    _fill(file, client)
                except ValueError as error:
                    self._contents, self._files = None, []
                    raise SourceError(str(error)) from error
                with (place / file_name(file.layer.digest)).open("rb") as written:
                    os.fsync(written.fileno())
        write_private(place / CONTENTS, msgspec.json.encode(contents))

    def _begin(self, contents: Contents, place: Path) -> list[LayerFile]:
        self._contents = None
        self._spares.remove(self._image)
        self._spares.folder.mkdir(mode=0o700, exist_ok=True)
        place.mkdir(mode=0o700)
        layers = dict.fromkeys(contents.layers)
        if len({it.digest for it in layers}) < len(layers):  # one would overwrite the linked file of the other
            raise SourceError("the source host listed one layer with two different sizes")
        lacking = [layer for layer in layers if not self._spares.reuse(self._image, layer)]
        if sum(layer.size for layer in lacking) > self.limit:
            raise CopyTooLarge
        return self._spares.reserve_space(self._image, lacking)


def _fill(file: LayerFile, client: LayerSource) -> None:
    """Raises ValueError unless the file is then the layer."""
    layer = file.layer
    if not layer.size:
        file.append(memoryview(b""))  # checks the digest
    for chunk in client.layer(layer.digest, file.received, layer.size) if file.received < layer.size else ():
        file.append(chunk)
    if file.received != layer.size:
        raise ValueError(f"layer {layer.digest} has {file.received} bytes, not {layer.size}")
