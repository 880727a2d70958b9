"""The encoding of a store entry in the raft log: which objects are written and which are removed.

It is JSON, in which each object has its stored encoding (internal fields included). `base` is the log index of the last
store entry that the leader's transactions were evaluated on. All members check it when they apply an entry, and skip an
entry that is based on another state. That cannot happen with only one entry in flight (store.py); the check turns a bug
there into a refused write instead of a lost one.
"""

from __future__ import annotations

from typing import Any

import msgspec

from swarm_agent.model.base import encode_stored

from .tables import BY_NAME, Kind

MAX_ENTRY = 1536 * 1024
"""Maximum bytes of one entry (SwarmKit's transaction limit). It bounds what raft sends and keeps in memory."""

GONE = msgspec.Raw(b"null")


class Put(msgspec.Struct, frozen=True, array_like=True):
    """One object's new state in its stored encoding; `GONE`: removed."""

    kind: str
    id: str
    object: msgspec.Raw


class StoreEntry(msgspec.Struct, frozen=True, array_like=True):
    """The changes of one log entry."""

    base: int
    puts: list[Put]


_encoder = msgspec.json.Encoder()
_decoder = msgspec.json.Decoder(StoreEntry)

OVERHEAD = 64
"""Bytes that a `Put` adds to its object: kind, id and punctuation, rounded up."""


def encode_object(obj: Any) -> msgspec.Raw:
    """An object as the log and snapshots hold it."""
    return msgspec.Raw(encode_stored(obj))


def decode_object(kind: Kind, data: bytes | msgspec.Raw) -> Any:
    """The object of a kind from its stored bytes. Raises msgspec.ValidationError on anything else."""
    return msgspec.json.decode(data, type=kind.type)


def encode_entry(base: int, puts: list[Put]) -> bytes:
    return _encoder.encode(StoreEntry(base, puts))


def decode_entry(data: bytes) -> StoreEntry:
    return _decoder.decode(data)


def decode_puts(entry: StoreEntry, index: int) -> list[tuple[Kind, str, Any]]:
    """The entry's objects, stamped with the log index they are applied at."""
    found = []
    for put in entry.puts:
        kind = BY_NAME[put.kind]
        obj = None
        if put.object != GONE:
            obj = decode_object(kind, put.object)
            if obj.version.index != index:
                obj = stamped(obj, index)
        found.append((kind, put.id, obj))
    return found


def stamped(obj: Any, index: int, **times: str) -> Any:
    """The object with a new version (and times)."""
    return msgspec.structs.replace(obj, version=msgspec.structs.replace(obj.version, index=index), **times)
