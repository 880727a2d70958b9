"""The few file operations that the log needs. The simulator's disk model (tests/sim) has the same methods.

All of them block and run in a worker thread. Data is durable after the file's `sync`, and a name after `sync_dir`. A
failed write or sync is never retried: the kernel may have dropped the data and report success the next time. The
failure raises `DiskFailed`, which ends the process. The exception is a write that a full disk refuses: the kernel has
accepted nothing, so it is repeated with space from the reserve.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from swarm_agent.system.reserve import RESERVE

from .errors import DiskFailed, FatalError


class OsFiles:
    """A directory that is locked for one process. It is created with mode 0700 if missing."""

    def __init__(self, path: str | os.PathLike[str]) -> None:
        self.path = Path(path)
        with _guard("create the directory", self.path):
            self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
        with _guard("sync", self.path.parent):  # else the new directory's name could be lost, and the log with it
            parent = os.open(self.path.parent, os.O_RDONLY | os.O_DIRECTORY)
            try:
                os.fsync(parent)
            finally:
                os.close(parent)
        with _guard("open", self.path):
            self._fd = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            fcntl.flock(self._fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            os.close(self._fd)
            raise FatalError(
                f"{self.path} is in use by another process; only one process may use it at a time"
            ) from None

    def close(self) -> None:
        """Unlock the directory. A second call does nothing, because the descriptor may have been reused."""
        fd, self._fd = self._fd, -1
        if fd >= 0:
            os.close(fd)

    def names(self) -> list[str]:
        with _guard("list", self.path):
            return sorted(os.listdir(self.path))

    def size(self, name: str) -> int:
        with _guard("read the size of", self.path / name):
            return (self.path / name).stat().st_size

    def create(self, name: str) -> OsFile:
        """Create a file that only its owner can read. An existing file is truncated."""
        return OsFile(self.path / name, os.O_RDWR | os.O_CREAT | os.O_TRUNC)

    def open(self, name: str) -> OsFile:
        return OsFile(self.path / name, os.O_RDWR)

    def rename(self, old: str, new: str) -> None:
        """Give a file its final name, atomically."""
        with _guard("rename", self.path / old):
            RESERVE.retry(self.path, partial(os.rename, self.path / old, self.path / new))

    def remove(self, name: str) -> None:
        with _guard("remove", self.path / name), contextlib.suppress(FileNotFoundError):
            size = (self.path / name).stat().st_size
            (self.path / name).unlink()
            RESERVE.take_back(self.path, size)

    def sync_dir(self) -> None:
        with _guard("sync", self.path):
            os.fsync(self._fd)


class OsFile:
    def __init__(self, path: Path, flags: int) -> None:
        self._path = path
        with _guard("open", path):
            self._fd = RESERVE.retry(path, partial(os.open, path, flags | os.O_CLOEXEC, 0o600))

    def read(self, offset: int, size: int) -> bytes:
        with _guard("read", self._path):
            return os.pread(self._fd, size, offset)

    def write(self, offset: int, data: bytes) -> None:
        with _guard("write", self._path):
            rest = memoryview(data)
            while rest:
                done = RESERVE.retry(self._path, partial(os.pwrite, self._fd, rest, offset))
                rest, offset = rest[done:], offset + done

    def sync(self) -> None:
        with _guard("sync", self._path):
            os.fdatasync(self._fd)

    def close(self) -> None:
        """Close the file. A second call does nothing."""
        fd, self._fd = self._fd, -1
        if fd >= 0:
            os.close(fd)


@contextlib.contextmanager
def _guard(what: str, path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise DiskFailed(
            f"could not {what} {path}: {error.strerror or error}. The agent exits, because the state on disk is now "
            "unknown; check the disk (space, dmesg) and restart the agent"
        ) from error
