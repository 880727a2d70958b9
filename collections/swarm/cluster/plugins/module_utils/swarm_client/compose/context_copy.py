"""Copies the files of a build into a folder.

BuildKit keeps the last context of each name, and asks only for files with another size or time. That alone would miss
some changes. So the fraction of a second in each copy's time is a hash of its content. Images have whole seconds.
"""

from __future__ import annotations

import os
import stat
import zlib
from collections.abc import Callable

from ..rules.values import SECOND

_CHUNK = 1 << 16  # bytes


def keeps_nanoseconds(folder: str) -> bool:
    """Return whether the file system of a temporary folder can store those hashes. Raises OSError."""
    moment = os.stat(folder).st_mtime_ns | 1
    os.utime(folder, ns=(moment, moment))
    return os.stat(folder).st_mtime_ns == moment


class CopyWriter:
    """Like ArchiveWriter, but writes below `root`. Add a folder before its files. The methods raise OSError."""

    def __init__(self, root: str, choose_mode: Callable[[int], int]) -> None:
        self._root, self._choose_mode = root, choose_mode
        self._folders: list[tuple[str, os.stat_result]] = []
        self._hard_links: dict[tuple[int, int], str] = {}  # by device and inode

    def add_path(self, path: str, name: str) -> None:
        """Add a file, a link or an empty folder."""
        status, copy = os.lstat(path), os.path.join(self._root, name)
        inode = status.st_dev, status.st_ino
        if stat.S_ISDIR(status.st_mode):
            os.mkdir(copy)
            self._folders.append((copy, status))
        elif stat.S_ISLNK(status.st_mode):
            os.symlink(os.readlink(path), copy)
            os.utime(copy, ns=(status.st_atime_ns, status.st_mtime_ns), follow_symlinks=False)
        elif inode in self._hard_links:
            os.link(self._hard_links[inode], copy)
        else:
            self._set_status(copy, status, _copy_content(path, copy))
            if status.st_nlink > 1 and status.st_ino:
                self._hard_links[inode] = copy

    def add_folder(self, name: str) -> None:
        folder = os.path.join(self._root, name)
        os.mkdir(folder)
        os.chmod(folder, 0o755)

    def add_bytes(self, name: str, data: bytes) -> None:
        with open(os.path.join(self._root, name), "xb") as file:
            file.write(data)

    def write_end(self) -> None:
        """Give the folders their times and permissions, which may forbid writing."""
        for copy, status in reversed(self._folders):
            self._set_status(copy, status, 0)

    def _set_status(self, copy: str, status: os.stat_result, checksum: int) -> None:
        moment = status.st_mtime_ns // SECOND * SECOND + checksum % SECOND
        os.utime(copy, ns=(moment, moment))
        os.chmod(copy, self._choose_mode(status.st_mode))


def _copy_content(path: str, copy: str) -> int:
    """Copy a file, and return its checksum."""
    checksum = 0
    with open(path, "rb", buffering=0) as source, open(copy, "xb") as target:
        while chunk := source.read(_CHUNK):
            checksum = zlib.crc32(chunk, checksum)
            target.write(chunk)
    return checksum
