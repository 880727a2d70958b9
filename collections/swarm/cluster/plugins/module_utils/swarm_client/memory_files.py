"""Files that exist only in memory, on Linux.

They come from the C library, because some builds of Python, such as conda's, lack `os.memfd_create`.
"""

from __future__ import annotations

import ctypes
import errno
import os

_MFD_CLOEXEC = 1
_libc = ctypes.CDLL(None, use_errno=True)


def create_memory_file(name: str) -> int:
    """Return the descriptor of a new file that only its owner can open. The caller must close it.

    Raises OSError if the kernel refuses, or if the system has no such files, as on macOS.
    """
    if not hasattr(_libc, "memfd_create"):
        raise OSError(errno.ENOSYS, "this system has no files in memory (memfd_create)")
    descriptor: int = _libc.memfd_create(name.encode(), _MFD_CLOEXEC)
    if descriptor < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    os.fchmod(descriptor, 0o600)
    return descriptor
