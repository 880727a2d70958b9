"""Serializes the whole store to a byte stream, and loads it again.

Each frame is a 4-byte length and JSON. The stream has a header, chunks of objects of one kind, and an end mark with the
object count, which reveals truncation. Both directions may run in a thread: saving works on lists of immutable objects
that were taken at one moment, and loading builds new tables.
"""

from __future__ import annotations

import contextlib
import gc
from collections.abc import Iterable, Iterator
from typing import Any

import msgspec

from swarm_agent.model.base import encode_stored
from swarm_agent.model.kinds import Kind

from .tables import TooNew, decode_stored, kind_named
from .view import Tables

FORMAT = 1
CHUNK = 256 * 1024


class SnapshotHead(msgspec.Struct, frozen=True, tag="head"):
    """`index`: log index of the last store entry in it."""

    format: int
    index: int


class Objects(msgspec.Struct, frozen=True, tag="objects"):
    """Some objects of one kind, in the order of the table."""

    kind: str
    objects: list[msgspec.Raw]


class End(msgspec.Struct, frozen=True, tag="end"):
    """The end mark, with the total number of objects."""

    count: int


Frame = SnapshotHead | Objects | End
_encoder = msgspec.json.Encoder()
_decoder: msgspec.json.Decoder[Frame] = msgspec.json.Decoder(Frame)


class SnapshotError(Exception):
    """A snapshot's content cannot be read."""


def save(tables: Tables) -> Iterator[bytes]:
    """Return the frames of the current state. Call this in the loop's thread. Any thread may consume the iterator."""
    return _frames(tables.index, [(kind, list(table.objects.values())) for kind, table in tables.tables.items()])


def _frames(index: int, content: list[tuple[Kind, list[Any]]]) -> Iterator[bytes]:
    yield _frame(SnapshotHead(FORMAT, index))
    count = 0
    for kind, objects in content:
        chunk: list[msgspec.Raw] = []
        size = 0
        for obj in objects:
            data = encode_stored(obj)
            chunk.append(msgspec.Raw(data))
            size += len(data)
            if size >= CHUNK:
                yield _frame(Objects(kind.KIND, chunk))
                chunk, size = [], 0
        if chunk:
            yield _frame(Objects(kind.KIND, chunk))
        count += len(objects)
    yield _frame(End(count))


def _frame(frame: Frame) -> bytes:
    body = _encoder.encode(frame)
    return len(body).to_bytes(4, "big") + body


@contextlib.contextmanager
def _no_collector() -> Iterator[None]:
    """Pause the garbage collector. Loading creates hundreds of thousands of long-lived objects, and collections would
    take three times as long as the loading itself."""
    enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if enabled:
            gc.enable()


@_no_collector()
def load(chunks: Iterable[bytes]) -> Tables:
    """Build tables from a snapshot stream, split into chunks of any size. Raises SnapshotError if it is invalid."""
    frames = _read_frames(chunks)
    head = next(frames, None)
    if not isinstance(head, SnapshotHead):
        raise SnapshotError("store snapshot: the header is missing")
    if head.format != FORMAT:
        raise SnapshotError(f"store snapshot: found format {head.format}, but this version reads only format {FORMAT}")
    tables = Tables(head.index)
    count = 0
    while isinstance(frame := next(frames, None), Objects):
        try:
            _add(tables, frame)
        except TooNew as error:
            raise SnapshotError(f"store snapshot: {error}") from None
        count += len(frame.objects)
    if frame != End(count):
        raise SnapshotError(f"store snapshot: truncated after {count} objects")
    if next(frames, None) is not None:
        raise SnapshotError("store snapshot: data after the end mark")
    return tables


def _add(tables: Tables, frame: Objects) -> None:
    kind = kind_named(frame.kind)
    table = tables.tables[kind]
    for raw in frame.objects:
        obj = tables.parts.share(decode_stored(kind, raw))
        table.put(obj.id, obj)


def _read_frames(chunks: Iterable[bytes]) -> Iterator[Frame]:
    buffer = bytearray()
    for chunk in chunks:
        buffer += chunk
        while len(buffer) >= 4:
            end = 4 + int.from_bytes(buffer[:4], "big")
            if len(buffer) < end:
                break
            try:
                yield _decoder.decode(bytes(buffer[4:end]))
            except msgspec.DecodeError as error:
                raise SnapshotError(f"store snapshot: unreadable frame: {error}") from None
            del buffer[:end]
    if buffer:
        raise SnapshotError("store snapshot: truncated inside a frame")
