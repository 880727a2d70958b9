"""Reads and changes the files of a volume, by the paths and entries of model/volume/merged_folders.py. Blocking.

A task may change the folder at the same time, and the agent is root. So every step goes through descriptors of
folders, and none follows a link. The methods raise OSError.
"""

from __future__ import annotations

import contextlib
import errno
import hashlib
import os
import shutil
import stat
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import BinaryIO
from urllib.parse import quote, unquote_to_bytes

from swarm_agent.model.volume.merged_folders import FOLDER, Listing

RECORD = ".swarm-files"
"""A merged folder's record, at its top. It is no part of the tree."""
_UNFINISHED = ".swarm-files.new"
_ABSENT = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.EINVAL)
_FEW_FILES = 200  # beyond them, one sync of the whole file system is quicker
_AS_FOLDER = os.O_DIRECTORY | os.O_NOFOLLOW


def shown(path: str) -> str:
    """A path for people."""
    return unquote_to_bytes(path).decode(errors="replace")


def is_reserved(path: str) -> bool:
    """Return whether the agent uses this path for a file of its own."""
    return path == RECORD or path.rpartition("/")[2] == _UNFINISHED


def _parts(path: str) -> list[str]:
    parts = os.fsdecode(unquote_to_bytes(path)).split("/")
    if any(part in ("", ".", "..") or "\0" in part for part in parts):
        raise OSError(errno.EINVAL, "the path leaves its folder", shown(path))
    return parts


def _opened(name: str, parent: int) -> BinaryIO:
    """It does not wait for a named pipe that has taken the file's place."""
    file = os.fdopen(os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=parent), "rb")
    if not stat.S_ISREG(os.fstat(file.fileno()).st_mode):
        file.close()
        raise OSError(errno.EINVAL, "it is no regular file", name)
    return file


class Tree:
    """One folder with all that is below it."""

    def __init__(self, root: Path) -> None:
        self.root = root

    @contextlib.contextmanager
    def _at(self, path: str, *, create: bool = False) -> Iterator[tuple[int, str]]:
        """The descriptor of a path's folder, and its name in there."""
        *folders, name = _parts(path)
        with contextlib.ExitStack() as descriptors:
            descriptors.callback(os.close, parent := os.open(self.root, os.O_DIRECTORY))
            for part in folders:
                if create:
                    _make_folder(part, parent)
                descriptors.callback(os.close, parent := os.open(part, _AS_FOLDER, dir_fd=parent))
            yield parent, name

    def entry(self, path: str) -> str:
        """Returns "" if there is nothing. A socket, pipe or device has no content, so it counts as nothing."""
        try:
            with self._at(path) as (parent, name):
                mode = os.lstat(name, dir_fd=parent).st_mode
                if stat.S_ISLNK(mode):
                    return f"777:l{hashlib.sha256(os.fsencode(os.readlink(name, dir_fd=parent))).hexdigest()[:32]}"
                if not stat.S_ISREG(mode):
                    return f"{mode & 0o777:o}:{FOLDER}" if stat.S_ISDIR(mode) else ""
                with _opened(name, parent) as file:
                    return f"{mode & 0o777:o}:f{hashlib.file_digest(file, 'sha256').hexdigest()[:32]}"  # type: ignore[call-overload]
        except OSError as error:
            if error.errno in _ABSENT:
                return ""
            raise

    def statuses(self, below: str = "") -> Iterator[tuple[str, os.stat_result]]:
        """Everything below a folder, with its status."""
        start = os.path.join(self.root, *(_parts(below) if below else ()))
        for folder, folders, names, descriptor in os.fwalk(start):
            folders.sort()
            for name in (*sorted(names), *folders):
                path = quote(os.fsencode(os.path.relpath(os.path.join(folder, name), self.root)))
                with contextlib.suppress(FileNotFoundError):
                    if not is_reserved(path):
                        yield path, os.lstat(name, dir_fd=descriptor)

    def paths(self, below: str = "") -> Iterator[str]:
        return (path for path, _status in self.statuses(below))

    def listing(self) -> Listing:
        return {path: entry for path in self.paths() if (entry := self.entry(path))}

    def read(self, path: str, most: int) -> bytes:
        with self._at(path) as (parent, name), _opened(name, parent) as file:
            return file.read(most)

    def write(self, path: str, data: bytes, mode: int) -> None:
        """Replace a file at once."""
        with self._at(path) as (parent, name), _replacing(name, parent, mode) as file:
            file.write(data)
            file.flush()
            os.fsync(file.fileno())

    def copy(self, path: str, source: Tree) -> None:
        """Take a path from another tree. A file keeps the owner and the mode of the one that it replaces. Anything
        new belongs to the owner of its folder."""
        with source._at(path) as (origin, name), self._at(path, create=True) as (parent, _name):
            mode = os.lstat(name, dir_fd=origin).st_mode
            if stat.S_ISDIR(mode):
                _make_folder(name, parent)
            elif stat.S_ISLNK(mode):
                _discard(_UNFINISHED, parent)
                os.symlink(os.readlink(name, dir_fd=origin), _UNFINISHED, dir_fd=parent)
                _give(_UNFINISHED, parent, os.fstat(parent))
                os.rename(_UNFINISHED, name, src_dir_fd=parent, dst_dir_fd=parent)
            else:
                with _opened(name, origin) as original, _replacing(name, parent, mode & 0o777) as file:
                    shutil.copyfileobj(original, file)

    def set_mode(self, path: str, mode: int) -> None:
        """A link has no mode."""
        with self._at(path) as (parent, name):
            if not stat.S_ISLNK(os.lstat(name, dir_fd=parent).st_mode):
                descriptor = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=parent)
                try:
                    os.chmod(descriptor, mode & 0o777)
                finally:
                    os.close(descriptor)

    def remove(self, path: str) -> None:
        with self._at(path) as (parent, name):
            if stat.S_ISDIR(os.lstat(name, dir_fd=parent).st_mode):
                shutil.rmtree(name, dir_fd=parent)
            else:
                os.unlink(name, dir_fd=parent)

    def sync(self, paths: Sequence[str]) -> None:
        """Write the changes of these paths to disk."""
        if len(paths) > _FEW_FILES:
            if subprocess.run(["sync", "--file-system", "--", self.root], check=False).returncode:
                raise OSError(errno.EIO, "cannot write the files to disk")
            return
        for path in paths:
            with contextlib.suppress(FileNotFoundError, NotADirectoryError), self._at(path) as (parent, name):
                os.fsync(parent)
                if stat.S_ISREG(os.lstat(name, dir_fd=parent).st_mode):
                    with _opened(name, parent) as file:
                        os.fsync(file.fileno())

    def prune(self, path: str) -> None:
        """Remove a folder if it is empty."""
        with contextlib.suppress(OSError), self._at(path) as (parent, name):
            os.rmdir(name, dir_fd=parent)


def _discard(name: str, parent: int) -> None:
    with contextlib.suppress(FileNotFoundError):
        os.unlink(name, dir_fd=parent)


def _give(name: str, parent: int, model: os.stat_result) -> None:
    os.chown(name, model.st_uid, model.st_gid, dir_fd=parent, follow_symlinks=False)


def _make_folder(name: str, parent: int) -> None:
    with contextlib.suppress(FileExistsError):
        os.mkdir(name, dir_fd=parent)
        _give(name, parent, os.fstat(parent))
        descriptor = os.open(name, _AS_FOLDER, dir_fd=parent)
        os.chmod(descriptor, 0o755)  # whatever the agent's umask is
        os.close(descriptor)


@contextlib.contextmanager
def _replacing(name: str, parent: int, mode: int) -> Iterator[BinaryIO]:
    """A reader sees the old file or the whole new one."""
    model = os.fstat(parent)
    with contextlib.suppress(FileNotFoundError):
        former = os.lstat(name, dir_fd=parent)
        if stat.S_ISREG(former.st_mode) and former.st_size and name != RECORD:
            model, mode = former, former.st_mode & 0o777
    _discard(_UNFINISHED, parent)
    try:
        with os.fdopen(os.open(_UNFINISHED, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600, dir_fd=parent), "wb") as file:
            os.chown(file.fileno(), model.st_uid, model.st_gid)
            os.chmod(file.fileno(), mode)
            yield file
        os.rename(_UNFINISHED, name, src_dir_fd=parent, dst_dir_fd=parent)
    finally:
        _discard(_UNFINISHED, parent)
