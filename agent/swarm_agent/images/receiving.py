"""Downloads one image from other hosts into this host's engine. Runs in threads.

The engine loads the layers while they arrive. When a source fails or is slow, the transfer continues at the same byte
with another source.
"""

from __future__ import annotations

import hashlib
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import closing
from typing import Any, TypeVar

import msgspec

from swarm_agent.engine import EngineRefusal

from .archive import EngineArchive, pack
from .cache import LayerCache
from .contents import Contents, check
from .exchange import LayerClient, SourceError
from .layers import LayerFile

T = TypeVar("T")

DISK_FACTOR = 3
"""Disk space needed, as a multiple of the image's size: the download, the engine's copy, and the unpacked layers."""


class ImageUnavailable(EngineRefusal):
    """This host cannot get the image. The message says why."""

    def __init__(self, reason: str) -> None:
        super().__init__(404, reason)


class Receiver:
    """The download of one image. `tag` is the image's name in the engine."""

    def __init__(self, image: str, tag: str, engine: EngineArchive, cache: LayerCache) -> None:
        self._image = image
        self._tag = tag
        self._engine = engine
        self._cache = cache
        self._present = 0  # layers that the engine has
        self._may_omit = True
        self._restart()

    def _restart(self) -> None:
        self._files: list[LayerFile] | None = None
        self._digests: dict[str, Any] = {}
        self._loaded: Future[None] = Future()
        self._entry = self._cache.expect(self._image)

    @property
    def size(self) -> int:
        """Total bytes to download; 0 until that is known."""
        return sum(file.layer.size for file in self._files or ())

    @property
    def received(self) -> int:
        return sum(file.received for file in self._files or ())

    def download(self, client: LayerClient, progress: Callable[[], None]) -> None:
        """Download all missing data from this source. Raises OSError, SourceError, ImageUnavailable, EngineError."""
        with closing(client):
            if self._files is None:
                self._files = self._begin(client.contents())
            for file in self._files:
                self._fill(file, client, progress)

    def load(self) -> None:
        """Wait until the engine has loaded the image. Raises EngineError, OSError, and SourceError if it must be
        downloaded again with all its layers."""
        try:
            self._loaded.result()
        except EngineRefusal as error:
            if not self._present:
                raise
            self._may_omit = False
            self._restart()
            raise SourceError(f"the engine needs all layers: {error}") from error
        self._entry.arrived()

    def abort(self) -> None:
        """Abort the load and discard the downloaded data."""
        self._cache.drop(self._image)

    def _begin(self, data: bytes) -> list[LayerFile]:
        try:
            contents = msgspec.json.decode(data, type=Contents)
            check(self._image, contents)
        except (ValueError, RecursionError) as error:  # msgspec's errors, too
            raise SourceError(f"it sent an invalid image: {error}") from error
        self._present = self._engine.present(contents.diff_ids) if self._may_omit else 0
        wanted = list(dict.fromkeys(contents.layers[self._present :]))
        needed, free = sum(layer.size for layer in wanted) * DISK_FACTOR, self._cache.free()
        if needed > free:
            raise ImageUnavailable(
                f"no space left on device: it needs {format_size(needed)}, and {format_size(free)} are free"
            )
        files = [LayerFile(self._entry.folder, layer) for layer in wanted]
        self._entry.fill(contents, files)
        by_digest = {file.layer.digest: file for file in files}
        parts = pack(contents, self._tag, wanted)
        archive = [part if isinstance(part, bytes) else by_digest[part.digest] for part in parts]
        self._loaded = in_thread(lambda: self._engine.load(archive))
        return files

    def _fill(self, file: LayerFile, client: LayerClient, progress: Callable[[], None]) -> None:
        layer = file.layer
        if file.received == layer.size:
            return
        digest = self._digests.setdefault(layer.digest, hashlib.sha256())
        for chunk in client.layer(layer.digest, file.received, layer.size):
            if self._loaded.done():
                self.load()  # the engine refused the archive: no need to get the rest
            digest.update(chunk)
            if file.received + len(chunk) == layer.size and f"sha256:{digest.hexdigest()}" != layer.digest:
                self._restart()  # an earlier source may have sent the bad bytes, so discard everything
                raise SourceError(f"layer {layer.digest} does not match its digest")
            file.append(chunk)
            progress()


def in_thread(work: Callable[[], T]) -> Future[T]:
    """Run blocking work in a thread of its own. The pool of `asyncio.to_thread` is small, and raft's disk needs it."""
    future: Future[T] = Future()
    future.set_running_or_notify_cancel()

    def run() -> None:
        try:
            future.set_result(work())
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=run, name="image", daemon=True).start()
    return future


def format_size(size: int) -> str:
    """Format a byte count for display: 340 MB, 1.1 GB."""
    return f"{size / 1e9:.1f} GB" if size >= 1e9 else f"{size / 1e6:.0f} MB"
