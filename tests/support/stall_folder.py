"""Runs on a lab host: until it ends, every open of a file through this mount hangs, as on a stalled disk.

It uses fanotify(7) and never answers. Other mounts of the same disk are not affected.
"""

import ctypes
import os
import signal
import sys

CLASS_CONTENT, MARK_ADD, MARK_MOUNT, OPEN_PERM, AT_FDCWD = 0x4, 0x1, 0x10, 0x10000, -100


def main(path):
    libc = ctypes.CDLL(None, use_errno=True)
    group = libc.fanotify_init(CLASS_CONTENT, os.O_RDONLY)
    if group < 0 or libc.fanotify_mark(group, MARK_ADD | MARK_MOUNT, ctypes.c_uint64(OPEN_PERM), AT_FDCWD, path):
        raise OSError(ctypes.get_errno(), "fanotify")
    signal.pause()


if __name__ == "__main__":
    main(os.fsencode(sys.argv[1]))
