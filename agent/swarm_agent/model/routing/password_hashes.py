"""Hashes a password in a form that HAProxy's user lists accept: SHA-256 crypt, as `openssl passwd -5` writes it.

Python has had no `crypt` since 3.13, and a manager may lack the openssl command. The algorithm is specified in
https://www.akkadia.org/drepper/SHA-crypt.txt.
"""

from __future__ import annotations

import hashlib

_ROUNDS = 5000  # of a hash that does not state them
_DIGITS = "./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
_BYTE_ORDER = (
    *(20, 10, 0, 11, 1, 21, 2, 22, 12, 23, 13, 3, 14, 4, 24, 5),
    *(25, 15, 26, 16, 6, 17, 7, 27, 8, 28, 18, 29, 19, 9, 30, 31),
)
"""The digest's bytes in the order in which they are encoded, each with its lowest bits first."""


def hash_password(password: str, salt: str) -> str:
    """Return `$5$SALT$HASH`. The salt has 1 to 16 letters and digits."""
    key, seasoning = password.encode(), salt.encode()
    digest = _compute_first_digest(key, seasoning)
    key_part = _repeat(_hash(key * len(key)), len(key))
    salt_part = _repeat(_hash(seasoning * (16 + digest[0])), len(seasoning))
    for number in range(_ROUNDS):
        first, last = (key_part, digest) if number % 2 else (digest, key_part)
        digest = _hash(first, salt_part if number % 3 else b"", key_part if number % 7 else b"", last)
    bits = int.from_bytes(bytes(digest[index] for index in _BYTE_ORDER), "little")
    text = "".join(_DIGITS[bits >> shift & 63] for shift in range(0, 256, 6))
    return f"$5${salt}${text}"


def _compute_first_digest(key: bytes, salt: bytes) -> bytes:
    alternate = _hash(key, salt, key)
    by_length = [alternate if len(key) >> bit & 1 else key for bit in range(len(key).bit_length())]
    return _hash(key, salt, _repeat(alternate, len(key)), *by_length)


def _hash(*parts: bytes) -> bytes:
    return hashlib.sha256(b"".join(parts)).digest()


def _repeat(block: bytes, length: int) -> bytes:
    return (block * (length // len(block) + 1))[:length]
