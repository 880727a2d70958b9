"""Reads a folder, a tar file or standard input as a tar stream, and writes such a stream back. Raises ClientError.

Python packs a folder, because the tar of macOS adds files of its own. The system's tar unpacks one, because Python
before 3.11.4 lets an archive write anywhere.
"""

from __future__ import annotations

import contextlib
import importlib
import io
import os
import stat
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import IO, Any

from swarm_client.api.client import PIECE
from swarm_client.api.errors import ClientError

PIPE = "-"
_COMPRESSIONS = {b"\x1f\x8b": "gzip", b"BZh": "bz2", b"\xfd7zXZ": "lzma"}
_SUFFIXES = {".tar": "io", ".gz": "gzip", ".tgz": "gzip", ".bz2": "bz2", ".xz": "lzma"}


class Pieces(io.RawIOBase):
    """A file that reads from an iterator."""

    def __init__(self, pieces: Iterable[bytes]) -> None:
        self._pieces, self._rest = filter(None, pieces), memoryview(b"")

    def readinto(self, buffer: Any) -> int:
        self._rest = self._rest or memoryview(next(self._pieces, b""))
        count = min(len(buffer), len(self._rest))
        buffer[:count], self._rest = self._rest[:count], self._rest[count:]
        return count


def read(source: str) -> Iterator[bytes]:
    """The source as an uncompressed archive."""
    try:
        if source != PIPE and os.path.isdir(source):
            yield from _gathered(_packed(Path(source).resolve()))
            return
        with open(sys.stdin.fileno() if source == PIPE else source, "rb", closefd=source != PIPE) as file:
            yield from _unpressed(file)
    except ClientError:
        raise
    except Exception as error:  # each compression has errors of its own
        raise ClientError(f"cannot read {source}: {error}") from None


def _unpressed(file: io.BufferedReader) -> Iterator[bytes]:
    module = next((name for magic, name in _COMPRESSIONS.items() if file.peek(5).startswith(magic)), "")
    plain: IO[bytes] = importlib.import_module(module).open(file) if module else file
    piece = plain.read(PIECE)
    try:
        tarfile.TarInfo.frombuf(piece[: tarfile.BLOCKSIZE], "utf-8", "replace")
    except tarfile.HeaderError:
        raise ValueError("it is neither a folder nor a tar archive with files (plain, gzip, bzip2 or xz)") from None
    while piece:
        yield piece
        piece = plain.read(PIECE)


def _gathered(pieces: Iterable[bytes]) -> Iterator[bytes]:
    waiting = bytearray()
    for piece in pieces:
        waiting += piece
        if len(waiting) >= PIECE:
            yield bytes(waiting)
            waiting.clear()
    yield bytes(waiting)


def _survey(path: Path) -> Iterator[tuple[Path, int]]:
    found = path.lstat()
    yield path, found.st_ctime_ns
    for inner in sorted(path.iterdir()) if stat.S_ISDIR(found.st_mode) else ():
        yield from _survey(inner)


def _packed(folder: Path) -> Iterator[bytes]:
    """The files of a running database do not fit together, so any change meanwhile fails the archive."""
    before, describer = dict(_survey(folder)), tarfile.TarFile(fileobj=io.BytesIO(), mode="w")
    for path in before:
        if (entry := describer.gettarinfo(path, f"./{path.relative_to(folder)}")) is None:
            continue  # a socket
        yield entry.tobuf()
        if entry.isfile():
            with path.open("rb") as file:
                for start in range(0, entry.size, PIECE):
                    yield file.read(min(PIECE, entry.size - start))
            yield bytes(-entry.size % tarfile.BLOCKSIZE)
    if changed := dict(_survey(folder)).items() ^ before.items():
        changed_path = max(changed)[0]
        raise ClientError(f"{changed_path} changed while the folder was being read; stop the program that writes there")
    yield bytes(2 * tarfile.BLOCKSIZE)


def is_folder(target: str) -> bool:
    """Whether `write` unpacks the archive."""
    return target != PIPE and Path(target).suffix not in _SUFFIXES


def check_target(target: str) -> None:
    """An export overwrites nothing."""
    if target == PIPE and sys.stdout.isatty():
        raise ClientError("this would print to your terminal", remedy="use a pipe or a file")
    if target != PIPE and os.path.lexists(target):
        raise ClientError(f"{target} exists", remedy="choose a new name")
    if Path(target).suffix in (".zst", ".zip"):
        suffixes = ", ".join(_SUFFIXES)
        raise ClientError("cannot write .zst or .zip archives", remedy=f"use one of {suffixes}, or - with a pipe")


def write(target: str, pieces: Iterable[bytes]) -> None:
    """The target gets its name only when it is whole."""
    if target == PIPE:
        with open(sys.stdout.fileno(), "wb", closefd=False) as output:
            output.writelines(pieces)
        return
    path = Path(target).absolute()
    try:
        with tempfile.TemporaryDirectory(prefix=f"{path.name}.partial-", dir=path.parent) as hidden:
            (unpack if is_folder(target) else _save)(Path(hidden, path.name), pieces)
            check_target(target)
            Path(hidden, path.name).rename(path)
    except OSError as error:
        raise ClientError(f"cannot write {target}: {error.strerror}") from None


def _save(path: Path, pieces: Iterable[bytes]) -> None:
    path.touch(0o600)
    with importlib.import_module(_SUFFIXES[path.suffix]).open(path, "wb") as file:
        file.writelines(pieces)
    with path.open("rb") as written:
        os.fsync(written)


def unpack(path: Path, pieces: Iterable[bytes]) -> None:
    """Unpack an archive into a new folder."""
    path.mkdir()
    with subprocess.Popen(["tar", "-xpf", "-", "--numeric-owner", "-C", path], stdin=subprocess.PIPE) as tar:
        assert tar.stdin is not None
        with contextlib.suppress(BrokenPipeError), tar.stdin:  # tar says why
            tar.stdin.writelines(pieces)
    if tar.returncode:
        raise ClientError("tar could not write all files; export to a .tar file instead")
