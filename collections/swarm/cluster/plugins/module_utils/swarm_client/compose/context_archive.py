"""Writes a project's files into a tar archive. tarfile is slow to load, so import this module only to pack files."""

from __future__ import annotations

import hashlib
import io
import os
import stat
import tarfile
from collections.abc import Callable

CHUNK = 1 << 20  # bytes


class ArchiveWriter:
    """Passes an archive to `write`. All entries belong to root. The methods raise OSError.

    TarFile.add would look up each file's owner, and write a second header for the fraction of its time."""

    def __init__(self, write: Callable[[bytes], object], choose_mode: Callable[[int], int]) -> None:
        self._write, self._choose_mode = write, choose_mode
        self._hard_links: dict[tuple[int, int], tuple[str, str]] = {}  # device and inode → name and hash

    def add_path(self, path: str, name: str) -> tuple[int, str]:
        """Add a file, a link or an empty folder. Return its mode, and the hash or the target that the archive has."""
        status, entry = os.lstat(path), tarfile.TarInfo(name)
        entry.mode, entry.mtime = self._choose_mode(status.st_mode), int(status.st_mtime)
        inode, content = (status.st_dev, status.st_ino), ""
        if stat.S_ISDIR(status.st_mode):
            entry.type = tarfile.DIRTYPE
        elif stat.S_ISLNK(status.st_mode):
            content = os.readlink(path)
            entry.type, entry.mode, entry.linkname = tarfile.SYMTYPE, 0o777, content
        elif inode in self._hard_links:
            entry.type = tarfile.LNKTYPE
            entry.linkname, content = self._hard_links[inode]
        else:
            entry.size = status.st_size
            with open(path, "rb", buffering=0) as file:
                content = self._add_file(entry, file.read)
            if status.st_nlink > 1 and status.st_ino:
                self._hard_links[inode] = name, content
            return status.st_mode, content
        self._write(entry.tobuf())
        return status.st_mode, content

    def add_folder(self, name: str) -> None:
        entry = tarfile.TarInfo(name)
        entry.type, entry.mode = tarfile.DIRTYPE, 0o755
        self._write(entry.tobuf())

    def add_bytes(self, name: str, data: bytes) -> None:
        entry = tarfile.TarInfo(name)
        entry.size = len(data)
        self._add_file(entry, io.BytesIO(data).read)

    def write_end(self) -> None:
        self._write(bytes(2 * tarfile.BLOCKSIZE))

    def _add_file(self, entry: tarfile.TarInfo, read: Callable[[int], bytes]) -> str:
        self._write(entry.tobuf())
        digest, left = hashlib.sha256(), entry.size
        while left:
            if not (chunk := read(min(left, CHUNK))):
                raise OSError(f"{entry.name} became shorter while it was read")
            digest.update(chunk)
            self._write(chunk)
            left -= len(chunk)
        self._write(bytes(-entry.size % tarfile.BLOCKSIZE))
        return digest.hexdigest()
