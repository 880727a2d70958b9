"""Netlink sockets for kernel queries and changes, one at a time or in batches.

It is fast enough for tens of thousands of entries and avoids the memory cost of a library in each agent. The messages
are defined in network/kernel/.
Layout: linux/netlink.h, linux/genetlink.h. Blocking; runs in a worker thread.
"""

from __future__ import annotations

import ctypes
import errno
import os
import socket
import struct
import sys
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple, Self

REPLACE, EXCLUSIVE, CREATE = 0x100, 0x200, 0x400  # flags of a message that creates something
NESTED = 0x8000  # flag of an attribute that contains other attributes
_REQUEST, _ACK, _DUMP = 0x1, 0x4, 0x300
_ERROR, _DONE = 2, 3
_CONTROL_FAMILY, _GET_FAMILY = 16, 3
_FAMILY_ID, _FAMILY_NAME = 1, 2
_BATCH = 64  # messages per send; their acknowledgements must fit into the default receive buffer
_FAMILIES = {4: socket.AF_INET, 16: socket.AF_INET6}  # by the length of an address
_CLONE_NEWNET = 0x40000000
_HEADER = struct.Struct("=IHHII")
_ATTRIBUTE = struct.Struct("=HH")

Fields = Mapping[int, "bytes | int | str | Fields | None"]
"""Attributes to send, by kind. A number has 32 bits in host byte order, a string ends in NUL, and None is left out."""


class Attributes(dict[int, bytes]):
    """The payload of each received attribute, by kind. A missing attribute is empty."""

    def __init__(self, data: bytes, offset: int = 0) -> None:
        super().__init__(attributes(data, offset))

    def __missing__(self, kind: int) -> bytes:
        return b""

    def number(self, kind: int) -> int:
        """An unsigned number in host byte order."""
        return int.from_bytes(self[kind], sys.byteorder)

    def text(self, kind: int) -> str:
        return self[kind].rstrip(b"\0").decode()

    def ip(self, kind: int) -> str:
        """An IPv4 or IPv6 address, or "" for anything else."""
        family = _FAMILIES.get(len(self[kind]))
        return socket.inet_ntop(family, self[kind]) if family else ""

    def nested(self, kind: int) -> Attributes:
        return Attributes(self[kind])

    def array(self, kind: int) -> list[Attributes]:
        return [Attributes(item) for _, item in attributes(self[kind], 0)]


class Message(NamedTuple):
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

    def send(self, messages: Sequence[Message]) -> list[OSError | None]:
        """Send changes in order. Returns the error of each, or None for success."""
        errors: dict[int, OSError | None] = {}  # by sequence number
        first = self._sequence + 1
        for start in range(0, len(messages), _BATCH):
            self._link.send(b"".join(self._packed(message, _ACK) for message in messages[start : start + _BATCH]))
            while first + len(errors) <= self._sequence:
                for kind, sequence, body in split(self._link.recv(1 << 18)):
                    if kind == _ERROR and first <= sequence <= self._sequence:
                        errors[sequence] = _error(body)
        return [errors[sequence] for sequence in sorted(errors)]

    def ask(self, kind: int, body: bytes, flags: int = 0) -> list[bytes]:
        """Send one request that is not a dump and return the replies. Raises OSError (FileNotFoundError, …)."""
        return list(self._answers(Message(kind, flags, body), _ACK))

    def dump(self, kind: int, body: bytes) -> Iterator[bytes]:
        """Dump a whole table and yield the body of each reply. Raises OSError."""
        return self._answers(Message(kind, 0, body), _DUMP)

    def _answers(self, message: Message, flags: int) -> Iterator[bytes]:
        self._link.send(self._packed(message, flags))
        while True:
            for kind, sequence, body in split(self._link.recv(1 << 18)):
                if sequence != self._sequence:
                    continue
                if kind == _ERROR and (error := _error(body)):
                    raise error
                if kind in (_ERROR, _DONE):
                    return
                yield body

    def _packed(self, message: Message, flags: int) -> bytes:
        """The message with the next sequence number."""
        self._sequence += 1
        kind, own_flags, body = message
        return _HEADER.pack(16 + len(body), kind, own_flags | flags | _REQUEST, self._sequence, 0) + body


def socket_inside(pid: int, family: int, kind: int, protocol: int = 0) -> socket.socket:
    """Create a socket in a process's network namespace. Raises OSError, also if that is our own namespace."""

    def create() -> socket.socket:
        with open(f"/proc/{pid}/ns/net") as namespace:
            if os.fstat(namespace.fileno()).st_ino == os.stat("/proc/self/ns/net").st_ino:
                raise OSError(errno.EINVAL, f"process {pid} has no network namespace of its own")
            if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), _CLONE_NEWNET) != 0:
                raise OSError(ctypes.get_errno(), f"cannot enter the network namespace of process {pid}")
        return socket.socket(family, kind, protocol)

    # Use a thread of its own, because the thread stays in the other namespace.
    with ThreadPoolExecutor(1, f"namespace of {pid}") as pool:
        return pool.submit(create).result()


def _error(body: bytes) -> OSError | None:
    """The error in an acknowledgement."""
    code = -struct.unpack_from("=i", body)[0]
    return OSError(code, os.strerror(code)) if code else None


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
            [body] = self.ask(_CONTROL_FAMILY, _command(_GET_FAMILY, {_FAMILY_NAME: self.family}))
            self._family_id = Attributes(body, 4).number(_FAMILY_ID)
        except BaseException:
            self.close()
            raise

    def message(self, command: int, fields: Fields) -> Message:
        return Message(self._family_id, 0, _command(command, fields))

    def call(self, command: int, fields: Fields, *, dump: bool = False) -> list[Attributes]:
        """Send one request and return the attributes of each reply. Raises OSError."""
        return [Attributes(body, 4) for body in self._answers(self.message(command, fields), _DUMP if dump else _ACK)]


def _command(command: int, fields: Fields) -> bytes:
    return struct.pack("=BBH", command, 1, 0) + pack(fields)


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


def pack(fields: Fields) -> bytes:
    """Encode attributes in order."""
    data = b""
    for kind, value in fields.items():
        if isinstance(value, bytes):
            payload = value
        elif isinstance(value, int):
            payload = value.to_bytes(4, sys.byteorder)
        elif isinstance(value, str):
            payload = value.encode() + b"\0"
        elif value is None:
            continue
        else:
            payload = pack(value)
            kind |= NESTED
        data += _ATTRIBUTE.pack(4 + len(payload), kind) + payload + bytes(-len(payload) % 4)
    return data


def family_of(ip: str) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in ip else socket.AF_INET


def ip_bytes(ip: str) -> bytes:
    return socket.inet_pton(family_of(ip), ip)


def mac_bytes(mac: str) -> bytes:
    return bytes.fromhex(mac.replace(":", ""))
