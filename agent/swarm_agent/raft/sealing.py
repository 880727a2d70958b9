"""Encryption at rest: records of AES-256-GCM with a random nonce.

    magic 4 | length 4 | CRC-32 4 | key id 4 | nonce 12 | ciphertext and tag

- The CRC covers everything after it. It distinguishes a damaged record from one encrypted with another key.
- The record's position in its file is authenticated, so records cannot be moved.
- Several keys may be held: the first encrypts, all decrypt. The key id is the beginning of a SHA-256.

Pitfall: never derive the nonce from the position. Truncating a log writes the same position twice, and reusing a nonce
with one key reveals the key stream. With random nonces a key is good for 2³² records.
"""

from __future__ import annotations

import hashlib
import os
import struct
import zlib
from collections.abc import Sequence

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

MAGIC = b"SwR1"
_POSITION = struct.Struct(">QQ")
HEAD = 28  # bytes before the ciphertext
TAG = 16
MAX_RECORD = 1 << 30


class Damaged(Exception):
    """There is no intact record at this position."""


class WrongKey(Exception):
    """The record is intact, but none of the keys decrypts it."""


class RecordSealer:
    """Seals and opens records. `keys`: 32 bytes each. The first encrypts."""

    def __init__(self, keys: Sequence[bytes]) -> None:
        if not keys or any(len(key) != 32 for key in keys):
            raise ValueError("at least one data encryption key is required, and each must have 32 bytes")
        self._ciphers = {_key_id(key): AESGCM(key) for key in keys}
        self._first = _key_id(keys[0])

    def seal(self, plain: bytes, file: int, offset: int) -> bytes:
        """Encrypt `plain` into a record that is bound to this file number and offset."""
        nonce = os.urandom(12)
        position = _POSITION.pack(file, offset)
        rest = self._first + nonce + self._ciphers[self._first].encrypt(nonce, plain, position + self._first)
        return MAGIC + struct.pack(">II", len(rest), zlib.crc32(rest)) + rest

    def open(self, data: bytes, at: int, file: int, offset: int) -> tuple[bytes, int]:
        """The content of the record at `data[at:]`, and where it ends in `data`. Raises Damaged, WrongKey."""
        end = record_end(data, at)
        key_id, nonce = data[at + 12 : at + 16], data[at + 16 : at + HEAD]
        cipher = self._ciphers.get(key_id)
        if cipher is None:
            raise WrongKey(f"it was written with key {key_id.hex()}, which this manager does not have")
        try:
            return cipher.decrypt(nonce, data[at + HEAD : end], _POSITION.pack(file, offset) + key_id), end
        except InvalidTag:
            raise WrongKey("it failed authentication, so it was moved or forged") from None


def record_end(data: bytes, at: int) -> int:
    """Where the intact record at `data[at:]` ends. Raises Damaged if there is none."""
    end = at + record_size(data[at : at + HEAD])
    if end > len(data):
        raise Damaged(f"record length {end - at - 12} exceeds the remaining data")
    if zlib.crc32(data[at + 12 : end]) != int.from_bytes(data[at + 8 : at + 12], "big"):
        raise Damaged("checksum differs")
    return end


def record_size(head: bytes) -> int:
    """The total length of the record with this header. Raises Damaged if the header is invalid."""
    if len(head) < HEAD:
        raise Damaged("too short for a record")
    if head[:4] != MAGIC:
        raise Damaged("no record begins here")
    length = int.from_bytes(head[4:8], "big")
    if not HEAD - 12 + TAG <= length <= MAX_RECORD:
        raise Damaged(f"record length {length} is out of range")
    return 12 + length


def _key_id(key: bytes) -> bytes:
    return hashlib.sha256(b"swarm raft key id" + key).digest()[:4]
