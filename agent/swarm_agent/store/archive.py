"""A backup of the cluster in one file: a snapshot of the store, encrypted under a passphrase or a key file.

    SWARM-SNAPSHOT-1\\n | length 4 | head (JSON, readable) | length 4, nonce 12, ciphertext | … | end record

The key is derived from the secret with scrypt. Each record uses AES-256-GCM with its number and the head as associated
data, so parts cannot be swapped, dropped or put under another head. Parts are the store's compressed snapshot stream.

Reading and writing use streams and are blocking calls. By design, scrypt takes about 0.1 s and 32 MiB.
"""

from __future__ import annotations

import hashlib
import os
import struct
import zlib
from collections.abc import Iterable, Iterator
from typing import BinaryIO

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

from swarm_agent.model.errors import refusing

MAGIC = b"SWARM-SNAPSHOT-1\n"
MAX_HEAD = 64 * 1024
MAX_RECORD = 256 * 1024 * 1024
MAX_COST = 1 << 23  # limit for scrypt's n * r (1 GiB), so that a forged head cannot exhaust memory
_LENGTH = struct.Struct(">I")
_NUMBER = struct.Struct(">Q")
_NONCE = 12
_PART, _END = b"p", b"e"


class ArchiveError(Exception):
    """The file is not a backup, is damaged or truncated, or the secret is wrong. The message says which."""


class Kdf(msgspec.Struct, frozen=True):
    """Parameters of scrypt."""

    salt: bytes
    n: int = 1 << 15
    r: int = 8
    p: int = 1


class ArchiveHead(msgspec.Struct, frozen=True, kw_only=True):
    """A backup's metadata, readable without the secret. `index` and `term` identify its raft entry. Each new head gets
    a random salt."""

    created: str  # RFC 3339
    cluster_id: str
    node_id: str  # the manager that created the backup
    hostname: str
    index: int
    term: int
    kdf: Kdf = msgspec.field(default_factory=lambda: Kdf(os.urandom(16)))


def write(head: ArchiveHead, parts: Iterable[bytes], secret: bytes) -> Iterator[bytes]:
    """Yield the backup file in chunks."""
    data = msgspec.json.encode(head)
    cipher = _cipher(head.kdf, secret)
    head_hash = hashlib.sha256(data).digest()
    yield MAGIC + _LENGTH.pack(len(data)) + data
    number = 0
    for part in parts:
        yield _seal(cipher, head_hash, number, _PART + zlib.compress(part, 1))
        number += 1
    yield _seal(cipher, head_hash, number, _END + _NUMBER.pack(number))


def read(file: BinaryIO, secret: bytes) -> tuple[ArchiveHead, Iterator[bytes]]:
    """Return the head and the parts. Raises ArchiveError, also during iteration: only a full read verifies the file."""
    if file.read(len(MAGIC)) != MAGIC:
        raise ArchiveError("the file is not a cluster snapshot, or its format version is not supported")
    data = _sized(file, MAX_HEAD)
    try:
        head = msgspec.json.decode(data, type=ArchiveHead)
    except msgspec.MsgspecError as error:
        raise ArchiveError(f"cannot read the snapshot's header: {error}") from None
    return head, _parts(file, _cipher(head.kdf, secret), hashlib.sha256(data).digest())


def _parts(file: BinaryIO, cipher: AESGCM, head_hash: bytes) -> Iterator[bytes]:
    number = 0
    while True:
        record = _sized(file, MAX_RECORD)
        try:
            plain = cipher.decrypt(record[:_NONCE], record[_NONCE:], head_hash + _NUMBER.pack(number))
        except (InvalidTag, ValueError):
            if number == 0:
                raise ArchiveError("cannot decrypt the snapshot: wrong passphrase or key, or damaged file") from None
            raise ArchiveError(f"the snapshot is damaged in part {number + 1}") from None
        if plain[:1] == _END:
            if file.read(1):
                raise ArchiveError("the file has data after the snapshot's end")
            return
        yield zlib.decompress(plain[1:])
        number += 1


def _seal(cipher: AESGCM, head_hash: bytes, number: int, plain: bytes) -> bytes:
    nonce = os.urandom(_NONCE)
    record = nonce + cipher.encrypt(nonce, plain, head_hash + _NUMBER.pack(number))
    return _LENGTH.pack(len(record)) + record


def _sized(file: BinaryIO, limit: int) -> bytes:
    prefix = file.read(_LENGTH.size)
    length = _LENGTH.unpack(prefix)[0] if len(prefix) == _LENGTH.size else 0
    data = file.read(length) if length <= limit else b""
    if not data or len(data) != length:
        raise ArchiveError("the snapshot is truncated or damaged")
    return data


def _cipher(kdf: Kdf, secret: bytes) -> AESGCM:
    if kdf.n * kdf.r > MAX_COST or kdf.r > 32 or kdf.p > 16:
        raise ArchiveError("the snapshot's key derivation cost is too high")
    with refusing("the snapshot's header has invalid key derivation parameters: ", ArchiveError):
        return AESGCM(Scrypt(salt=kdf.salt, length=32, n=kdf.n, r=kdf.r, p=kdf.p).derive(secret))
