"""Watches of files that fire once (inotify). Python has no module for the two system calls."""

from __future__ import annotations

import contextlib
import ctypes
import os
import struct
from pathlib import Path
from typing import Generic, TypeVar

T = TypeVar("T")

ATTRIB, CREATE, DELETE_SELF, MOVE_SELF = 0x4, 0x100, 0x400, 0x800
_OVERFLOW, _ONESHOT = 0x4000, 0x80000000
_EVENT = struct.Struct("iIII")  # watch, mask, cookie, and the length of the name that follows

_libc = ctypes.CDLL(None, use_errno=True)


class FileWatches(Generic[T]):
    """`descriptor` is readable when a watch has fired. The methods raise OSError."""

    def __init__(self) -> None:
        self.descriptor = _check(_libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC), "max_user_instances")
        self._subjects: dict[int, T] = {}

    def close(self) -> None:
        os.close(self.descriptor)

    def add(self, path: Path, events: int, subject: T) -> None:
        watch = _libc.inotify_add_watch(self.descriptor, os.fsencode(path), ctypes.c_uint32(events | _ONESHOT))
        self._subjects[_check(watch, "max_user_watches")] = subject

    def take_fired(self) -> set[T]:
        """Return the subjects of the watches that have fired."""
        fired: set[T] = set()
        with contextlib.suppress(BlockingIOError):
            while data := os.read(self.descriptor, 64 * 1024):
                offset = 0
                while offset < len(data):
                    watch, mask, _, length = _EVENT.unpack_from(data, offset)
                    offset += _EVENT.size + length
                    if mask & _OVERFLOW:
                        fired.update(self._subjects.values())
                    elif watch in self._subjects:
                        fired.add(self._subjects.pop(watch))
        return fired


def _check(result: int, limit: str) -> int:
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, f"inotify: {os.strerror(number)}; check the sysctl fs.inotify.{limit}")
    return result
