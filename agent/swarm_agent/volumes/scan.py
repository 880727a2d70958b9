"""A program that tells which files of a folder have changed. rounds.py runs it, so that the agent stays small.

    scan.py pick FOLDER SETTLED KNOWN KEPT PICKED SMALL LARGE       prints the size of the changed files
    scan.py confirm FOLDER PICKED KEPT

The last arguments are open files. KNOWN, KEPT and PICKED hold *fingerprints*, each of a path with its inode and ctime.
No program can set a ctime, and each write raises it. `pick` sorts the files: the fingerprint of one that is KNOWN goes
to KEPT. Any other file is listed for rsync in SMALL or LARGE, and its fingerprint goes to PICKED. After rsync has run,
`confirm` adds to KEPT each PICKED file that rsync has certainly read as it is now.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import stat
import sys
import time
from collections.abc import Iterator
from typing import BinaryIO

LENGTH = 16  # bytes of a fingerprint
LARGE = 32 << 20  # bytes from which a file is worth an update in place
RECENT = 3600 * 10**9  # nanoseconds for which a write may be under way


def fingerprint(path: bytes, about: os.stat_result) -> bytes:
    facts = b"%d %d %d %d %b" % (about.st_dev, about.st_ino, about.st_ctime_ns, about.st_size, path)
    return hashlib.blake2b(facts, digest_size=LENGTH).digest()


def walk(top: str) -> Iterator[tuple[bytes, int, list[tuple[bytes, os.stat_result]]]]:
    """Each folder's path and descriptor, and its regular files. Parents come first, and links are not followed."""

    def refuse(error: OSError) -> None:
        if not isinstance(error, FileNotFoundError | NotADirectoryError):
            raise error

    os.chdir(top)
    for path, _, names, folder in os.fwalk(b".", onerror=refuse):
        files = []
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                if stat.S_ISREG((about := os.lstat(name, dir_fd=folder)).st_mode):
                    files.append((name, about))
        yield path, folder, files


def pick(
    top: str, settled: int, known: set[bytes], kept: BinaryIO, picked: BinaryIO, small: BinaryIO, large: BinaryIO
) -> int:
    """A ctime counts only if it is `settled` nanoseconds old. A second write within one tick would not change it."""
    size, device, limit = 0, os.stat(top).st_dev, time.time_ns() - settled
    for path, folder, files in walk(top):
        if (about := os.fstat(folder)).st_ctime_ns < limit:
            picked.write(fingerprint(path, about))
        for name, about in files:
            if (mark := fingerprint(file := path + b"/" + name, about)) in known:
                kept.write(mark)
                continue
            size += about.st_size
            is_plain = about.st_nlink == 1 and about.st_blocks * 512 >= about.st_size
            (large if is_plain and about.st_size >= LARGE else small).write(file + b"\0")
            is_settled = about.st_dev == device and about.st_ctime_ns < limit
            if is_settled and (about.st_ctime_ns < limit - RECENT or _await_writes(name, folder)):
                picked.write(mark)
    return size


def _await_writes(name: bytes, folder: int) -> bool:
    """A write sets the ctime before it changes the data, and holds the inode's lock. On ext4 this seek waits for that
    lock, and on XFS the read does."""
    try:
        descriptor = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_NOATIME, dir_fd=folder)
    except OSError:
        return False
    with contextlib.suppress(OSError):
        os.lseek(descriptor, 0, os.SEEK_HOLE)
    with contextlib.suppress(OSError):
        os.pread(descriptor, 1, 0)
    os.close(descriptor)
    return True


def confirm(top: str, picked: set[bytes], kept: BinaryIO) -> None:
    """A folder may have been renamed and renamed back, so that rsync read other files under its path. That leaves the
    files' ctimes alone, but raises those of the folder and of its parent."""
    changed: set[bytes] = set()
    doubted: set[bytes] = set()
    for path, folder, files in walk(top):
        parent = os.path.dirname(path)
        if fingerprint(path, os.fstat(folder)) not in picked:
            changed.add(path)
        if parent in doubted or {path, parent} <= changed:
            doubted.add(path)
        else:
            marks = (fingerprint(path + b"/" + name, about) for name, about in files)
            kept.writelines(mark for mark in marks if mark in picked)


def _read(descriptor: str) -> set[bytes]:
    with open(int(descriptor), "rb") as file:
        file.seek(0)
        return set(iter(lambda: file.read(LENGTH), b""))


def main(verb: str, top: str, *more: str) -> None:
    with contextlib.ExitStack() as files:
        if verb == "pick":
            outputs = [files.enter_context(open(int(it), "ab")) for it in more[2:]]
            print(pick(top, int(more[0]), _read(more[1]), *outputs))
        else:
            confirm(top, _read(more[0]), files.enter_context(open(int(more[1]), "ab")))


if __name__ == "__main__":
    main(*sys.argv[1:])
