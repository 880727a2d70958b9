"""The images that this host can serve to others: its spares, those in its engine, and those that it is downloading.

Each image has a folder of layer files, which is removed a few minutes after the last request. Several threads use the
cache.
"""

from __future__ import annotations

import shutil
import tempfile
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

import msgspec

from swarm_agent.system.engine import EngineRefusal
from swarm_agent.system.reserve import RESERVE
from swarm_agent.transfers.connection import TransferReply
from swarm_agent.transfers.tickets import SourceError

from .archive import TIMEOUT, EngineArchive
from .contents import Contents
from .exchange import LayerRequest
from .layers import LayerFile, ReadableLayer
from .spares import OwnLayers, Spares

TTL = 120.0
"""Seconds for which layers stay on the disk after their last use."""

UPLOADS = 4
"""Maximum number of concurrent layer uploads. Further clients try another source or retry."""


class CachedImage:
    """The layer files of an image, or only those that this host lacked. `ready`: `contents` or `error` is set."""

    def __init__(self, parent: Path, *, arriving: bool) -> None:
        self.folder = Path(tempfile.mkdtemp(dir=parent))
        self.contents = Contents([], [])
        self.files: dict[str, ReadableLayer] = {}
        self.error = ""
        self.arriving = arriving  # this host's engine still needs the files
        self.used = time.monotonic()
        self.ready = threading.Event()

    def fill(self, contents: Contents, files: Iterable[ReadableLayer]) -> None:
        """Set the contents and mark the entry as ready. The files may still be empty."""
        self.contents, self.files = contents, {file.layer.digest: file for file in files}
        self.ready.set()

    def arrived(self) -> None:
        """Record that the engine has loaded the image. The files stay only for other hosts."""
        self.used = time.monotonic()
        self.arriving = False

    def close(self, error: str) -> None:
        """Remove the files and wake all waiting readers with an error."""
        self.error = self.error or error
        for file in self.files.values():
            if isinstance(file, LayerFile):
                file.fail()
        self.ready.set()
        shutil.rmtree(self.folder, ignore_errors=True)


class LayerCache:
    """Layer files by image id, below `folder`."""

    def __init__(self, folder: Path, engine: EngineArchive, spares: Spares) -> None:
        self._spares = spares
        self._folder = folder
        self._engine = engine
        self._entries: dict[str, CachedImage] = {}  # by image
        self._lock = threading.Lock()
        self._saving = threading.Lock()  # one image at a time, so that others can use the disk
        self._uploads = threading.BoundedSemaphore(UPLOADS)

    def open(self) -> None:
        """Create an empty cache folder, removing what an earlier process left. Raises OSError."""
        shutil.rmtree(self._folder, ignore_errors=True)
        self._folder.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        RESERVE.retry(self._folder, lambda: self._folder.mkdir(mode=0o700, exist_ok=True))  # a read-only disk keeps it

    def expect(self, image: str) -> CachedImage:
        """Add an entry for an incoming image. Requests for it wait until the entry is filled or dropped."""
        self.drop(image)
        entry = self._entries[image] = CachedImage(self._folder, arriving=True)
        return entry

    def drop(self, image: str) -> None:
        """Forget the image and remove its files."""
        entry = self._entries.pop(image, None)
        if entry is not None:
            entry.close("the source host could not get the image either")

    def evict_expired(self, seconds: float | None = None) -> None:
        """Remove the entries that have not been used for this long, by default for `TTL`."""
        oldest = time.monotonic() - (seconds or TTL)
        for image, entry in list(self._entries.items()):
            if entry.ready.is_set() and not entry.arriving and entry.used < oldest:
                self.drop(image)

    def prepare(self, image: str) -> Iterator[None]:
        """Yield once per second until the image is ready to serve. Raises SourceError."""
        with self._lock:
            entry = self._entries.get(image)
            if entry is None:
                entry = self._entries[image] = CachedImage(self._folder, arriving=False)
                threading.Thread(target=self._save, args=(image, entry), daemon=True).start()
        while not entry.ready.wait(1):
            yield
        if entry.error:
            raise SourceError(entry.error)

    def exported(self, image: str) -> OwnLayers | None:
        """The whole image, if another host has asked for it lately. It waits for an export that has begun."""
        entry = self._entries.get(image)
        if entry is None or entry.arriving or not entry.ready.wait(TIMEOUT) or entry.error:
            return None
        entry.used = time.monotonic()
        is_whole = all(layer.digest in entry.files for layer in entry.contents.layers)
        return OwnLayers(entry.contents, entry.files.values()) if is_whole else None

    def _save(self, image: str, entry: CachedImage) -> None:
        try:
            if spare := self._spares.layers(image):
                entry.fill(*spare)
            else:
                with self._saving:
                    entry.fill(*self._engine.layers(image, entry.folder))
        except (EngineRefusal, OSError) as error:
            entry.close(f"the source host cannot export the image: {error}")
            if self._entries.get(image) is entry:
                del self._entries[image]

    def respond(self, request: LayerRequest, reply: TransferReply) -> None:
        """Answer another host's request. Raises SourceError."""
        for _ in self.prepare(request.ticket.subject):
            reply.preparing()
        self.serve(request, reply.send)

    def serve(self, request: LayerRequest, send: Callable[[int, Iterable[bytes]], None]) -> None:
        """Call `send` with the size and the chunks of the requested data. Call `prepare` first. Raises SourceError."""
        entry = self._entries.get(request.ticket.subject)
        if entry is None or not entry.ready.is_set():
            raise SourceError("the source host no longer has the image")
        entry.used = time.monotonic()
        if not request.digest:
            data = msgspec.json.encode(entry.contents)
            send(len(data), (data,))
            return
        file = entry.files.get(request.digest)
        if file is None:
            if not entry.arriving:
                self.drop(request.ticket.subject)  # the next request finds all layers in the engine
            raise SourceError(f"the source host has no copy of layer {request.digest} yet")
        if not 0 <= request.offset <= file.layer.size:
            raise SourceError(f"layer {request.digest} has {file.layer.size} bytes")
        if not self._uploads.acquire(blocking=False):
            raise SourceError("the source host is busy with other transfers")
        try:
            send(file.layer.size - request.offset, self._read_layer(request, entry))
        finally:
            self._uploads.release()

    def _read_layer(self, request: LayerRequest, entry: CachedImage) -> Iterator[bytes]:
        """Yield the requested chunks, and refresh the entry's time of last use with each one. Raises OSError."""
        try:
            for chunk in entry.files[request.digest].read(request.offset):
                entry.used = time.monotonic()
                yield chunk
        except OSError:
            # The engine may have removed the image. The next request then finds the spare copy, and vice versa.
            if not entry.arriving and self._entries.get(request.ticket.subject) is entry:
                self.drop(request.ticket.subject)
            raise
