"""Netlink sockets for kernel queries and changes, one at a time or in batches.

It is fast enough for tens of thousands of entries and avoids the memory cost of a library in each agent. The messages
are defined in network/kernel/.
Layout: linux/netlink.h, linux/genetlink.h. Blocking; runs in a worker thread.
"""

from __future__ import annotations

import os
import socket
import struct
import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Self

REPLACE, EXCLUSIVE, CREATE = 0x100, 0x200, 0x400  # flags of a message that creates something
_NESTED = 0x8000
_REQUEST, _ACK, _DUMP = 0x1, 0x4, 0x300
_ERROR, _DONE = 2, 3
_CONTROL_FAMILY, _GET_FAMILY = 16, 3
_FAMILY_ID, _FAMILY_NAME = 1, 2
_BATCH = 64  # messages per send; their acknowledgements must fit into the default receive buffer
_HEADER = struct.Struct("=IHHII")
_ATTRIBUTE = struct.Struct("=HH")


@dataclass(frozen=True, slots=True)
class Message:
    kind: int
    flags: int
    body: bytes


class NetlinkSocket:
    """A netlink socket. Wraps `link`, or opens a new socket in this network namespace. Use as a context manager."""

    protocol = socket.NETLINK_ROUTE

    def __init__(self, link: socket.socket | None = None) -> None:
        self._link = link or socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, self.protocol)
        self._link.bind((0, 0))
        self._link.settimeout(10)
        self._sequence = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._link.close()

    def send(self, messages: Sequence[Message]) -> list[int]:
        """Send changes in order. Returns the errno of each (0: success)."""
        results: list[int] = []
        for start in range(0, len(messages), _BATCH):
            results += self._batch(messages[start : start + _BATCH])
        return results

    def _batch(self, messages: Sequence[Message]) -> list[int]:
        first = self._sequence + 1
        self._sequence += len(messages)
        self._link.send(b"".join(_packed(item, _ACK, at) for at, item in enumerate(messages, start=first)))
        results = [0] * len(messages)
        waiting = len(messages)
        while waiting:
            for kind, sequence, body in split(self._link.recv(1 << 18)):
                if kind == _ERROR and first <= sequence <= self._sequence:
                    results[sequence - first] = _error(body)
                    waiting -= 1
        return results

    def ask(self, message: Message) -> list[bytes]:
        """Send one request that is not a dump and return the replies. Raises OSError (FileNotFoundError, …)."""
        return list(self._answers(message, _ACK))

    def dump(self, kind: int, body: bytes) -> Iterator[bytes]:
        """Dump a whole table and yield the body of each reply. Raises OSError."""
        return self._answers(Message(kind, 0, body), _DUMP)

    def _answers(self, message: Message, flags: int) -> Iterator[bytes]:
        self._sequence += 1
        self._link.send(_packed(message, flags, self._sequence))
        while True:
            for kind, sequence, body in split(self._link.recv(1 << 18)):
                if sequence != self._sequence:
                    continue
                code = _error(body) if kind == _ERROR else 0
                if code:
                    raise OSError(code, os.strerror(code))
                if kind in (_ERROR, _DONE):
                    return
                yield body


def _packed(message: Message, flags: int, sequence: int) -> bytes:
    header = _HEADER.pack(16 + len(message.body), message.kind, message.flags | _REQUEST | flags, sequence, 0)
    return header + message.body


def _error(body: bytes) -> int:
    """The errno in an acknowledgement (0: success)."""
    return -int(struct.unpack_from("=i", body)[0])


class NetfilterSocket(NetlinkSocket):
    """A socket for connection tracking and nftables."""

    protocol = 12  # NETLINK_NETFILTER, which Python does not name


class GenericSocket(NetlinkSocket):
    """A generic netlink socket for one `family`. Raises FileNotFoundError if the kernel lacks that family."""

    protocol = 16  # NETLINK_GENERIC, which Python does not name
    family: str

    def __init__(self) -> None:
        super().__init__()
        try:
            name = attribute(_FAMILY_NAME, self.family.encode() + b"\0")
            [body] = self.ask(_generic(_CONTROL_FAMILY, _GET_FAMILY, name))
            self._family_id = integer(attribute_map(body, 4)[_FAMILY_ID])
        except BaseException:
            self.close()
            raise

    def message(self, command: int, body: bytes) -> Message:
        return _generic(self._family_id, command, body)

    def query(self, command: int, body: bytes = b"") -> Iterator[dict[int, bytes]]:
        """Dump a table and yield the attributes of each reply. Raises OSError."""
        return (attribute_map(reply, 4) for reply in self._answers(self.message(command, body), _DUMP))


def _generic(family_id: int, command: int, body: bytes) -> Message:
    return Message(family_id, 0, struct.pack("=BBH", command, 1, 0) + body)


def split(data: bytes) -> Iterator[tuple[int, int, bytes]]:
    """(kind, sequence, body) of each message in a datagram."""
    offset = 0
    while offset + 16 <= len(data):
        length, kind, _, sequence, _ = _HEADER.unpack_from(data, offset)
        yield kind, sequence, data[offset + 16 : offset + length]
        offset += (length + 3) & ~3


def attributes(data: bytes, offset: int) -> Iterator[tuple[int, bytes]]:
    """(kind, payload) of each attribute from `offset` on."""
    while offset + 4 <= len(data):
        length, kind = _ATTRIBUTE.unpack_from(data, offset)
        yield kind & 0x3FFF, data[offset + 4 : offset + length]
        offset += (length + 3) & ~3 or 4


def attribute_map(data: bytes, offset: int = 0) -> dict[int, bytes]:
    """The payload of each attribute from `offset` on, by kind."""
    return dict(attributes(data, offset))


def integer(payload: bytes | None) -> int:
    """The unsigned number in an attribute, in host byte order; 0 if the attribute is missing."""
    return int.from_bytes(payload or b"", sys.byteorder)


def attribute(kind: int, payload: bytes) -> bytes:
    return _ATTRIBUTE.pack(4 + len(payload), kind) + payload + bytes(-len(payload) % 4)


def u32(kind: int, value: int) -> bytes:
    """An attribute with a 32-bit number in host byte order."""
    return attribute(kind, struct.pack("=I", value))


def nested(kind: int, *parts: bytes) -> bytes:
    """An attribute that contains other attributes."""
    return attribute(kind | _NESTED, b"".join(parts))
