"""Hashes a password with the system's crypt(3), with which HAProxy checks it. Python has had no `crypt` since 3.13."""

from __future__ import annotations

import ctypes
import ctypes.util


def hash_password(password: str, salt: str) -> str:
    """Return the SHA-256 form `$5$SALT$HASH`. The salt has 1 to 16 letters and digits. Raises OSError."""
    # PyDLL keeps the interpreter's lock, which protects the function's static buffer.
    crypt = ctypes.PyDLL(ctypes.util.find_library("crypt") or "libcrypt.so.1").crypt
    crypt.restype = ctypes.c_char_p
    hashed: bytes = crypt(password.encode(), f"$5${salt}".encode()) or b""
    if not hashed.startswith(b"$5$"):
        raise OSError("the system's libcrypt cannot hash a password with SHA-256")
    return hashed.decode()
