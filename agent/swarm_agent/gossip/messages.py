"""The message types, and their encoding in datagrams and stream messages.

    payload = version(1) | header length(1) | header | ( length | message )*

Every packet's header carries the sender's incarnation, the version of its rows, and its digest. So any ping shows a
peer that it missed something, at no extra cost. Each message is a msgpack array with a type number. Lengths take 2
bytes in datagrams and 4 in streams. msgspec checks types and bounds. Messages of unknown types are skipped and counted,
so newer peers can add types. A broken frame invalidates the packet. The whole packet is decoded before any message
takes effect.

The tag numbers are part of the wire format: only append new ones.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Annotated

import msgspec
from msgspec import Meta

from swarm_client.rules.address_choice import is_address

WIRE_VERSION = 1
NEVER = 2**63 - 1  # a timestamp later than any real one
MAX_MESSAGES = 255  # in a datagram
MAX_STREAM_MESSAGES = 200_000
MAX_ENTRIES = 20_000  # members in one anti-entropy exchange

U63 = Annotated[int, Meta(ge=0, le=2**63 - 1)]
Id = Annotated[str, Meta(min_length=1, max_length=128)]
By = Annotated[str, Meta(max_length=128)]
Host = Annotated[str, Meta(min_length=1, max_length=255)]
Port = Annotated[int, Meta(ge=1, le=65535)]
Blob = Annotated[bytes, Meta(max_length=64 * 1024)]
MetaData = Annotated[bytes, Meta(max_length=512)]
Name = Annotated[str, Meta(max_length=255)]
StateNumber = Annotated[int, Meta(ge=0, le=3)]


class Header(msgspec.Struct, frozen=True, array_like=True):
    sender: Id
    incarnation: U63
    epoch: U63  # version of the sender's rows
    sequence: U63
    digest: U63


class Ping(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """Names its target, so that no other process on the same address answers."""

    seq: U63
    target: Id


class PingReq(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """Asks the receiver to ping the target and to reply with an Ack or a Nack."""

    seq: U63
    target: Id
    host: Host
    port: Port


class Ack(msgspec.Struct, frozen=True, array_like=True, tag=3):
    seq: U63


class Nack(msgspec.Struct, frozen=True, array_like=True, tag=4):
    seq: U63


class Alive(msgspec.Struct, frozen=True, array_like=True, tag=5):
    id: Id
    incarnation: U63
    host: Host
    port: Port
    epoch: U63
    meta: MetaData
    stall: Annotated[int, Meta(ge=0, le=65535)] = 0  # its longest recent pause, in tenths of a second


class Suspect(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """`by`: the member whose probe failed. If empty (unknown), the message does not count as a confirmation."""

    id: Id
    incarnation: U63
    by: By


class Dead(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """The member is dead. If `by` is the member itself, it left."""

    id: Id
    incarnation: U63
    by: By


class Record(msgspec.Struct, frozen=True, array_like=True, tag=8):
    """One change of one row. Value None withdraws the row. `replaces`: the earlier changes that it supersedes."""

    owner: Id
    epoch: U63
    seq: U63
    table: Name
    key: Name
    value: Blob | None
    replaces: Annotated[tuple[U63, ...], Meta(max_length=64)] = ()


class Applied(msgspec.Struct, frozen=True, array_like=True, tag=9):
    """`node` has applied the owner's rows up to this version. A receiver that is not the owner forwards it."""

    node: Id
    owner: Id
    epoch: U63
    seq: U63


class AskApplied(msgspec.Struct, frozen=True, array_like=True, tag=10):
    """The owner requests the target's acknowledgement. A receiver that is not the target forwards it."""

    target: Id
    owner: Id
    epoch: U63
    seq: U63


class Pull(msgspec.Struct, frozen=True, array_like=True, tag=11):
    """Requests the owner's rows after this version."""

    owner: Id
    epoch: U63
    have: U63


class DeltaRow(msgspec.Struct, frozen=True, array_like=True):
    seq: U63
    table: Name
    key: Name
    value: Blob | None


class Delta(msgspec.Struct, frozen=True, array_like=True, tag=12):
    """Brings a replica from `since` to `upto`. If `since` is 0, it is a snapshot: unlisted rows are deleted."""

    owner: Id
    epoch: U63
    since: U63
    upto: U63
    rows: tuple[DeltaRow, ...]


class TooBig(msgspec.Struct, frozen=True, array_like=True, tag=13):
    """The requested rows do not fit in a packet. The receiver must pull them over TCP."""

    owner: Id


class Who(msgspec.Struct, frozen=True, array_like=True, tag=14):
    """Requests the receiver's Alive, because the sender has none or an outdated one."""


class SyncEntry(msgspec.Struct, frozen=True, array_like=True):
    id: Id
    incarnation: U63
    info: U63  # incarnation at which address and meta were learnt
    state: StateNumber
    epoch: U63
    seq: U63


class Sync(msgspec.Struct, frozen=True, array_like=True, tag=15):
    """A summary of the sender's state. The receiver replies with what the sender lacks."""

    entries: Annotated[tuple[SyncEntry, ...], Meta(max_length=MAX_ENTRIES)]


class Want(msgspec.Struct, frozen=True, array_like=True, tag=16):
    """The sender's entries for which the Sync was ahead. `more`: the reply was truncated, so sync again."""

    entries: Annotated[tuple[SyncEntry, ...], Meta(max_length=MAX_ENTRIES)]
    more: bool


Fact = Alive | Suspect | Dead
Probe = Ping | PingReq | Ack | Nack
RowMessage = Record | Applied | AskApplied | Pull | Delta | TooBig
Message = Probe | Fact | RowMessage | Who | Sync | Want

_header_decoder = msgspec.msgpack.Decoder(Header)
_message_decoder = msgspec.msgpack.Decoder(Message)
_encoder = msgspec.msgpack.Encoder()

encode = _encoder.encode

PACKET_FRAME = 2
STREAM_FRAME = 4


class Malformed(Exception):
    """The payload was encrypted with our key but cannot be decoded."""


def begin(header: Header) -> bytes:
    raw = encode(header)
    return bytes((WIRE_VERSION, len(raw))) + raw


def pack(start: bytes, messages: list[bytes], frame: int = PACKET_FRAME) -> bytes:
    """A payload of already encoded messages."""
    parts = [start]
    for message in messages:
        parts.append(len(message).to_bytes(frame, "big"))
        parts.append(message)
    return b"".join(parts)


# Whether a host is an IP address. Sending to a name would block the event loop on a DNS lookup.
_is_numeric = lru_cache(maxsize=1 << 14)(is_address)


def _time_in(message: Message) -> int:
    """The latest incarnation or epoch that the message names."""
    if isinstance(message, Sync | Want):
        return max((max(entry.incarnation, entry.info, entry.epoch) for entry in message.entries), default=0)
    return max(getattr(message, "incarnation", 0), getattr(message, "epoch", 0))


def unpack(payload: bytes, frame: int = PACKET_FRAME, latest: int = NEVER) -> tuple[Header, list[Message], int]:
    """Return the header, the messages, and the number of skipped messages. Raises Malformed.

    latest: milliseconds since 1970. Incarnations and epochs start as timestamps, so later values are forged. They are
    rejected because no member could refute them.
    """
    if len(payload) < 2 or payload[0] != WIRE_VERSION:
        raise Malformed("unknown wire version")
    at = 2 + payload[1]
    try:
        header = _header_decoder.decode(payload[2:at])
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise Malformed("bad header") from error
    if max(header.incarnation, header.epoch) > latest:
        raise Malformed("the sender's incarnation or epoch is in the future")
    limit = MAX_MESSAGES if frame == PACKET_FRAME else MAX_STREAM_MESSAGES
    size = len(payload)
    messages: list[Message] = []
    skipped = 0
    while at < size:
        start = at + frame
        at = start + int.from_bytes(payload[at:start], "big")
        if start > size or at > size or at == start:
            raise Malformed("message longer than its packet, or empty")
        if len(messages) + skipped >= limit:
            raise Malformed(f"more than {limit} messages")
        try:
            message = _message_decoder.decode(payload[start:at])
        except (msgspec.MsgspecError, UnicodeDecodeError):
            skipped += 1
            continue
        if _time_in(message) > latest or not _is_numeric(getattr(message, "host", "::")):
            skipped += 1
        else:
            messages.append(message)
    return header, messages, skipped
