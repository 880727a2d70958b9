"""Writes the archive of one path of a backup to this machine. It overwrites nothing. Raises ClientError."""

from __future__ import annotations

import os
import stat
import tarfile
import tempfile
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from swarm_client.api.client import PIECE
from swarm_client.api.errors import ClientError, convert_error

from . import local_archives
from .local_archives import PIPE


def choose_target(given: str, name: str, *, as_archive: bool) -> str:
    """Return the path to create. As with cp, an existing folder gets an entry with the source's `name`."""
    if given == PIPE:
        if as_archive:
            local_archives.check_target(PIPE)
        return PIPE
    target = os.path.join(given, f"{name}.tar" if as_archive else name) if os.path.isdir(given) else given
    _require_free(target)
    if not os.path.isdir(os.path.dirname(target) or "."):
        raise ClientError(f"the folder {os.path.dirname(target)} does not exist")
    if as_archive and local_archives.is_folder(target):
        raise ClientError(f"{target} is not the name of an archive", remedy="use a name that ends in .tar or .tar.gz")
    return target


def _require_free(target: str) -> None:
    if os.path.lexists(target):
        raise ClientError(f"{target} exists", remedy="choose a new name")


def write_entry(target: str, entry: str, pieces: Iterator[bytes], *, as_archive: bool) -> None:
    """Write the archive's top entry; "" is the whole archive. The target gets its name only when it is whole."""
    if as_archive:
        local_archives.write(target, pieces)
    elif target == PIPE:
        _print_file(entry, pieces)
    else:
        with convert_error(OSError, f"cannot write {target}"):
            _unpack_entry(target, entry, pieces)


def _print_file(entry: str, pieces: Iterator[bytes]) -> None:
    with tarfile.open(fileobj=local_archives.Pieces(pieces), mode="r|") as archive:
        member = archive.next()
        file = archive.extractfile(member) if member is not None and member.isfile() else None
        if file is None:
            raise ClientError(f"{entry or '.'!r} is not a regular file", remedy="add --tar, or name a target")
        local_archives.write(PIPE, iter(partial(file.read, PIECE), b""))
    list(pieces)  # the host's error would follow the data


def _unpack_entry(target: str, entry: str, pieces: Iterator[bytes]) -> None:
    with tempfile.TemporaryDirectory(prefix=".swarm-partial-", dir=Path(target).absolute().parent) as hidden:
        local_archives.unpack(Path(hidden, "files"), pieces)
        fetched = Path(hidden, "files", entry)
        mode = fetched.lstat().st_mode
        _require_free(target)
        if stat.S_ISDIR(mode):
            fetched.chmod(0o700)  # a folder moves only if its owner may write to it
            fetched.rename(target).chmod(stat.S_IMODE(mode))
        else:
            fetched.rename(target)
