"""The unlock key of a cluster (autolock), and the files that it encrypts.

The key is `SWMKEY-1-` + unpadded base64 of 32 bytes, as in Swarm. A file of key material has one or more blocks. Each
block is the plain material, or the material under AES-256-GCM in PEM armour. Every block holds the same content. A file
has two blocks only while its lock changes, so after a crash both the old and the new unlock key open it.

The unlock key is 32 random bytes, so it needs no slow key derivation.
"""

from __future__ import annotations

import base64
import os
import re
from collections.abc import Iterable

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

PREFIX = "SWMKEY-1-"
KEY_SIZE = 32
_NONCE = 12
_BEGIN, _END = b"-----BEGIN LOCKED KEY-----\n", b"-----END LOCKED KEY-----\n"
_BLOCK = re.compile(re.escape(_BEGIN) + rb"([A-Za-z0-9+/=\n]*)" + re.escape(_END))


class Locked(Exception):
    """The content is locked, and the key is missing or wrong."""


def format_unlock_key(key: bytes) -> str:
    """The key as users see it."""
    return PREFIX + base64.b64encode(key).decode().rstrip("=")


def parse_unlock_key(text: str) -> bytes | None:
    """The 32 bytes of an unlock key; None for other texts."""
    text = text.strip()
    if not text.startswith(PREFIX):
        return None
    body = text[len(PREFIX) :]
    try:
        key = base64.b64decode(body + "=" * (-len(body) % 4), validate=True)
    except ValueError:
        return None
    return key if len(key) == KEY_SIZE else None


def wrap(plain: bytes, key: bytes | None) -> bytes:
    """Encode one block: encrypted with the key, or plain if the key is None."""
    if key is None:
        return plain if plain.endswith(b"\n") else plain + b"\n"
    nonce = os.urandom(_NONCE)
    sealed = nonce + AESGCM(key).encrypt(nonce, plain, PREFIX.encode())
    return _BEGIN + base64.encodebytes(sealed) + _END


def wrap_for(plain: bytes, keys: Iterable[bytes | None]) -> bytes:
    """A block for each of the keys. None produces a plain block."""
    return b"".join(wrap(plain, key) for key in dict.fromkeys(keys))


def unwrap(content: bytes, key: bytes | None) -> bytes:
    """The plain content. Raises Locked if the key is missing or wrong."""
    if key is not None:
        for block in _BLOCK.findall(content):
            sealed = base64.b64decode(block)
            try:
                return AESGCM(key).decrypt(sealed[:_NONCE], sealed[_NONCE:], PREFIX.encode())
            except InvalidTag:
                continue
    plain = _BLOCK.sub(b"", content)
    if plain.strip() or plain == content:  # an empty file is damaged, not locked
        return plain
    raise Locked
