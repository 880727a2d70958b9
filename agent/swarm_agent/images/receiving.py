"""Downloads one image from other hosts into this host's engine. Runs in threads.

The engine loads the layers while they arrive. When a source fails or is slow, the transfer continues at the same byte
with another source.
"""

from __future__ import annotations

import platform
import shutil
import time
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import closing, suppress
from dataclasses import dataclass
from pathlib import Path

from swarm_agent.system.engine import EngineRefusal
from swarm_agent.transfers.threads import in_thread
from swarm_agent.transfers.tickets import SourceError
from swarm_client.rules.words import format_size

from .archive import EngineArchive, pack
from .cache import LayerCache
from .contents import Contents
from .exchange import ImageUnavailable, LayerSource, contents_from
from .layers import LayerFile
from .platforms import architecture, can_run, may_be_content
from .references import repository

ENGINE_COPIES = 2
"""How often an image lies in the engine's folder while it is loaded: as an archive, and unpacked."""

REPORT = 2.0  # seconds between reports of progress
SMALL_REST = 16_000_000  # bytes; it is faster to send these than to look for them in all images of the engine


@dataclass(eq=False)
class Receiver:
    """The download of one image. `tag` is the image's name in the engine. `report` receives progress texts."""

    image: str
    tag: str
    engine: EngineArchive
    cache: LayerCache
    report: Callable[[str], None]
    _omitted: int = 0  # layers that the engine has
    _may_omit: bool = True

    def __post_init__(self) -> None:
        self._restart()

    def _restart(self) -> None:
        self._files: list[LayerFile] | None = None
        self._loaded: Future[None] = Future()
        self._entry = self.cache.expect(self.image)

    @property
    def received(self) -> int:
        return sum(file.received for file in self._files or ())

    def download(self, client: LayerSource, hostname: str) -> None:
        """Download all missing data from this source, and wait until the engine has loaded the image.

        Raises OSError and SourceError if another attempt may succeed, else EngineError.
        """
        with closing(client):
            if self._files is None:
                self._files = self._begin(contents_from(client, self.image))
            size, reported = format_size(sum(file.layer.size for file in self._files)), 0.0
            for file in [file for file in self._files if file.received < file.layer.size]:
                for chunk in client.layer(file.layer.digest, file.received, file.layer.size):
                    self._append(file, chunk)
                    if time.monotonic() - reported >= REPORT:
                        reported = time.monotonic()
                        self.report(f"{format_size(self.received)} of {size} from {hostname}")
        self.report(f"unpacking {size}")
        self._wait_loaded()
        self._entry.arrived()

    def _begin(self, contents: Contents) -> list[LayerFile]:
        own = architecture(platform.machine())
        if not can_run(own, contents.architecture) and not may_be_content(self.tag):
            raise ImageUnavailable(f"the cluster's copy is for {contents.architecture}, and this host is {own}")
        self._omitted = self._count_present(contents) if self._may_omit else 0
        wanted = list(dict.fromkeys(contents.layers[self._omitted :]))
        data_root = self.engine.folder()
        check_space(sum(layer.size for layer in wanted), self._entry.folder.parent, data_root)
        files = [LayerFile(self._entry.folder, layer) for layer in wanted]
        self._entry.fill(contents, files)
        loadable = self.engine.adapt_to_store(contents, self._omitted, data_root)
        archive = list(pack(loadable, self.tag, files))
        self._loaded = in_thread(lambda: self.engine.load(archive))
        return files

    def _count_present(self, contents: Contents) -> int:
        """Return how many of the lowest layers need no transfer. An earlier build of the image usually has the most."""
        present = self.engine.present(contents.diff_ids, repository(self.tag))
        is_enough = present and sum(layer.size for layer in contents.layers[present:]) <= SMALL_REST
        return present if is_enough else self.engine.present(contents.diff_ids)

    def _append(self, file: LayerFile, chunk: memoryview) -> None:
        if self._loaded.done():
            self._wait_loaded()  # the engine refused the archive: no need to get the rest
        try:
            file.append(chunk)
        except ValueError as error:
            self._restart()  # an earlier source may have sent the bad bytes, so discard everything
            raise SourceError(str(error)) from error

    def _wait_loaded(self) -> None:
        """Wait for the engine. Raises SourceError if the image must be downloaded again with all its layers."""
        try:
            self._loaded.result()
        except EngineRefusal as error:
            if not self._omitted:
                raise
            self._may_omit = False
            self._restart()
            raise SourceError(f"the engine needs all layers: {error}") from error


def check_space(size: int, cache: Path, data_root: Path) -> None:
    """Raise ImageUnavailable unless `size` bytes of layers fit into the cache and into the engine's folder, which may
    be on another disk. A folder that the agent cannot see is left to the engine."""
    disks: dict[int, tuple[Path, int]] = {}  # device → a folder on it, and the bytes needed
    for folder, copies in ((cache, 1), (data_root, ENGINE_COPIES)):
        with suppress(OSError):
            device = folder.stat().st_dev
            disks[device] = folder, copies * size + disks.get(device, (folder, 0))[1]
    for folder, needed in disks.values():
        if needed > (free := shutil.disk_usage(folder).free):
            shortage = f"it needs {format_size(needed)}, and {format_size(free)} are free in {folder}"
            raise ImageUnavailable(f"no space left on device: {shortage}")
