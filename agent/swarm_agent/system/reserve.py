"""The disk reserve: space that the agent holds back, so that a full disk can be repaired. Blocking.

Each disk has a folder of small preallocated files, so deleting some frees both space and inodes. Whatever has filled
the disk would fill it again, so nothing is freed because the disk is full. A part is freed when work needs it:

    the holder of volumes    an eighth, while it starts    down to three quarters
    a user's repair          an eighth                     down to one quarter
    the agent's own state    what one failed write needs   down to nothing

The state folder has its own reserve, and links to those of other disks. So they are found without the engine.
"""

from __future__ import annotations

import contextlib
import errno
import logging
import os
import shutil
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TypeVar

log = logging.getLogger(__name__)

T = TypeVar("T")

NAME = "swarm-reserve"
PIECE = 256 << 10  # bytes in one file
LARGEST_SHARE = 0.1  # of a disk
PORTION = 1 / 8  # of the reserve
HOLDER_FLOOR, REPAIR_FLOOR = 3 / 4, 1 / 4  # the shares of the reserve that these uses leave
HEADROOM = 2  # a reserve grows only while this multiple of its full size stays free
LARGEST_STEP = 8  # files that one failed write frees
REPAIR_SECONDS = 30.0  # for which nothing is taken back after a repair has begun
REPAIR_BYTES, REPAIR_INODES = 4 << 20, 100  # enough for the engine to start a container


class DiskReserve:
    """The reserves of one host. There are none until `configure` is called."""

    def __init__(self) -> None:
        self.configure(None, 0)

    def configure(self, state_folder: Path | None, size: int) -> None:
        """Name the agent's state folder, and the bytes to reserve on each disk. This changes no file."""
        self._state_folder, self._size = state_folder, size
        self._keeping = threading.Lock()
        self._repair_until = 0.0  # monotonic
        self._owed: Counter[Path] = Counter()  # files that were freed since the reserve was complete
        self._complete: dict[Path, int] = {}  # → the folder's mtime when it was

    # --- keeping -----------------------------------------------------------------------------------------------------

    def keep(self, places: Sequence[Path]) -> None:
        """Give the disks of the state folder and of these folders one reserve each, as far as they have room."""
        if self._state_folder is None:
            return
        devices = set()
        with self._keeping:
            for number, place in enumerate((self._state_folder, *places)):
                entry = self._state_folder / (f"{NAME}.{number}" if number else NAME)
                try:
                    if (device := place.stat().st_dev) not in devices:
                        devices.add(device)
                        self._keep_folder(entry, place / NAME)
                except OSError as error:  # a full or failed disk is reported as a problem of its own
                    log.debug("cannot keep the disk reserve in %s: %s", place, error)

    def _keep_folder(self, entry: Path, folder: Path) -> None:
        with contextlib.suppress(FileNotFoundError):
            if self._complete.get(entry) == folder.stat().st_mtime_ns:
                return
        if entry != folder and entry.resolve() != folder.resolve():
            _remove_entry(entry)
            entry.symlink_to(folder)
        folder.mkdir(mode=0o700, exist_ok=True)
        wanted, present, disk = self._count_wanted(folder), len(os.listdir(folder)), os.statvfs(folder)
        fitting = disk.f_bavail * disk.f_frsize // PIECE
        if disk.f_files:  # Btrfs counts no inodes
            fitting = min(fitting, disk.f_favail)
        _delete_pieces(folder, present - wanted)
        _add_pieces(folder, min(wanted - present, fitting - HEADROOM * wanted))
        changed = folder.stat().st_mtime_ns
        if len(os.listdir(folder)) == wanted:
            self._complete[entry], self._owed[entry] = changed, 0

    def _count_wanted(self, folder: Path) -> int:
        disk = os.statvfs(folder)
        return int(min(self._size, LARGEST_SHARE * disk.f_blocks * disk.f_frsize) // PIECE)

    def remove(self) -> None:
        """Delete all reserves."""
        with self._keeping:
            for entry in self._state_folder.glob(f"{NAME}*") if self._state_folder else ():
                with contextlib.suppress(OSError):
                    _remove_entry(entry)

    def measure(self, path: Path) -> tuple[int, int]:
        """Return the bytes that the reserve on this path's disk has, and those that it should have. Raises OSError."""
        folders = self._list_folders(path)
        present = sum(len(os.listdir(folder)) for folder in folders)
        return present * PIECE, self._count_wanted(path) * PIECE if folders else 0

    def _list_folders(self, path: Path | None = None) -> list[Path]:
        """Return the reserves on the disk of a path, which need not exist; without a path, all of them."""
        found = []
        for entry in sorted(self._state_folder.glob(f"{NAME}*")) if self._state_folder else ():
            with contextlib.suppress(OSError):
                device = entry.stat().st_dev
                if entry.resolve().name == NAME and (path is None or device == _find_device(path)):
                    found.append(entry)
        return found

    # --- spending ----------------------------------------------------------------------------------------------------

    def retry(self, path: Path, write: Callable[[], T]) -> T:
        """Call `write`. While it fails for lack of space on the disk of `path`, free a little and call it again."""
        step = 1
        while True:
            try:
                return write()
            except OSError as error:
                if error.errno != errno.ENOSPC or not any(self._free(it, step) for it in self._list_folders(path)):
                    raise
            step = min(2 * step, LARGEST_STEP)

    def free_portion(self) -> int:
        """Make room for one repair on each disk that is full. Return the freed bytes."""
        self._repair_until = time.monotonic() + REPAIR_SECONDS  # it may rely on room that another use has borrowed
        return sum(self.borrow_portion(REPAIR_FLOOR).values())

    def borrow_portion(self, floor: float = HOLDER_FLOOR) -> dict[Path, int]:
        """Free an eighth of the reserve of each disk that is full. Return the freed bytes by reserve."""
        return {folder: self._free_share(folder, PORTION, floor) for folder in self._list_folders() if _is_full(folder)}

    def release(self, *, dry_run: bool = False) -> int:
        """Free all that repairs may use, on each disk that would not take it back at once. Return the bytes."""
        freed = 0
        for folder in self._list_folders():
            if _is_full(folder) or shutil.disk_usage(folder).free < HEADROOM * self._count_wanted(folder) * PIECE:
                freed += self._free_share(folder, 1, REPAIR_FLOOR, dry_run=dry_run)
        return freed

    def take_back(self, path: Path, size: int) -> None:
        """Put up to `size` bytes that the agent no longer needs back into the reserve, before a task takes them."""
        if not self._owed or time.monotonic() < self._repair_until:
            return
        for folder in self._list_folders(path):
            count = min(self._owed[folder], size // PIECE)
            self._owed[folder] -= count
            with contextlib.suppress(OSError):
                _add_pieces(folder, count)

    def _free_share(self, folder: Path, share: float, floor: float, *, dry_run: bool = False) -> int:
        try:
            wanted = self._count_wanted(folder)
            count = min(int(share * wanted), len(os.listdir(folder)) - int(floor * wanted))
            if dry_run:
                return max(count, 0) * PIECE
            freed = self._free(folder, count) * PIECE
        except OSError as error:
            log.warning("cannot free the disk reserve in %s: %s", folder, error)
            return 0
        if freed:
            log.warning("freed %d MB of the disk reserve in %s", freed // 10**6, folder.resolve())
        return freed

    def _free(self, folder: Path, count: int) -> int:
        freed = _delete_pieces(folder, count)
        self._complete.pop(folder, None)
        self._owed[folder] += freed
        return freed


def _find_device(path: Path) -> int:
    return next(it for it in (path, *path.parents) if it.exists()).stat().st_dev


def _is_full(folder: Path) -> bool:
    """Tell whether the engine lacks room. Root may have more than `df` shows, so a low number is tested."""
    try:
        disk = os.statvfs(folder)
        if disk.f_bavail * disk.f_frsize < REPAIR_BYTES:
            with tempfile.TemporaryFile(dir=folder.resolve()) as probe:
                os.posix_fallocate(probe.fileno(), 0, REPAIR_BYTES)
    except OSError as error:
        return error.errno == errno.ENOSPC
    return bool(disk.f_files) and disk.f_ffree < REPAIR_INODES


def _add_pieces(folder: Path, count: int) -> None:
    for _ in range(count):
        descriptor, path = tempfile.mkstemp(prefix="", dir=folder)
        try:
            os.posix_fallocate(descriptor, 0, PIECE)
        except OSError:
            os.unlink(path)
            raise
        finally:
            os.close(descriptor)


def _delete_pieces(folder: Path, count: int) -> int:
    names = os.listdir(folder)[:count] if count > 0 else []
    for name in names:
        (folder / name).unlink(missing_ok=True)
    return len(names)


def _remove_entry(entry: Path) -> None:
    if (folder := entry.resolve()).name == NAME:
        shutil.rmtree(folder, ignore_errors=True)
    entry.unlink(missing_ok=True)


RESERVE = DiskReserve()
"""This process's reserves. The daemon configures them before it opens the raft log."""
