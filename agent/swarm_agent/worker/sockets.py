"""Lists a container's TCP sockets, using the kernel's sock_diag interface in the container's network namespace.

The list shows whether a server listens (`listening`) and whether a client waits for a response (`busy`).

Pitfalls: a thread that enters another namespace must not be reused, so each probe is opened in its own thread. Loopback
sockets are ignored, because the engine's resolver listens there in every container.

Layout: linux/inet_diag.h, linux/sock_diag.h, linux/tcp.h.
"""

from __future__ import annotations

import ctypes
import errno
import os
import socket
import struct
import threading
from collections.abc import Collection, Sequence
from dataclasses import dataclass

from swarm_agent.netlink import NetlinkSocket, attributes

QUIET = 0.25
"""Seconds without data after which a connection counts as idle, if the server sent last. Shorter than any keep-alive,
longer than the pause between the parts of a response."""
FIRST_DATA_TIMEOUT = 2.0
"""Seconds that a client may take between connecting and sending its first data. A busy client needs more than QUIET. A
browser that connects in advance delays a stop by at most this time."""

_CLONE_NEWNET = 0x40000000
_SOCK_DIAG = 4
_BY_FAMILY = 20
_INFO = 2  # INET_DIAG_INFO
_SYN_RECEIVED, _LISTEN = 3, 10
_OVER = (6, 7)  # TIME_WAIT, CLOSE
_STATES = 0xFFF & ~sum(1 << state for state in _OVER)
_MESSAGE = struct.Struct("=BBBB2s2s16s16sI8sIIIII")
_LAST_SENT, _LAST_RECEIVED = 44, 52  # offsets in tcp_info of these ages, in milliseconds
_BYTES_RECEIVED = 128  # offset in tcp_info of the received byte count (8 bytes)


@dataclass(frozen=True, slots=True)
class Socket:
    """One TCP socket. `unread`: bytes that the program has not read. `unsent`: bytes that the peer has not
    acknowledged. `received` and `sent`: seconds since data was last received and sent, or since the connection opened
    if none was. `new`: no data has been received yet."""

    state: int
    port: int
    loopback: bool
    unread: int = 0
    unsent: int = 0
    received: float = 0.0
    sent: float = 0.0
    new: bool = False


def listening(sockets: Sequence[Socket]) -> set[int]:
    """The listening ports, except those bound to loopback."""
    return {one.port for one in sockets if one.state == _LISTEN and not one.loopback}


def busy(sockets: Sequence[Socket], ports: Collection[int]) -> list[Socket]:
    """The connections to these ports that should not be closed now: data is queued, the client sent last, or data was
    transferred a moment ago. Idle keep-alive connections do not count."""
    return [one for one in sockets if one.port in ports and not one.loopback and _under_way(one)]


def _under_way(one: Socket) -> bool:
    if one.state == _LISTEN:
        return False
    if one.state == _SYN_RECEIVED or one.unread or one.unsent:
        return True
    if one.state not in (1, 8):  # ESTABLISHED, CLOSE_WAIT: the only states in which the server can still respond
        return False
    return one.received < one.sent or min(one.received, one.sent) < (FIRST_DATA_TIMEOUT if one.new else QUIET)


class Probe(NetlinkSocket):
    """Reads the sockets in the network namespace of a process."""

    @classmethod
    def open(cls, pid: int) -> Probe | None:
        """Open a probe. Returns None if the process is gone or shares our network namespace, or without sock_diag."""
        try:
            return cls(socket_inside(pid, socket.AF_NETLINK, socket.SOCK_RAW, _SOCK_DIAG))
        except OSError:
            return None

    def sockets(self) -> list[Socket]:
        """All TCP sockets except those in TIME_WAIT or CLOSE. Raises OSError."""
        questions = [
            struct.pack("=BBBBI48x", family, socket.IPPROTO_TCP, 1 << (_INFO - 1), 0, _STATES)
            for family in (socket.AF_INET, socket.AF_INET6)
        ]
        return [read(body) for question in questions for body in self.dump(_BY_FAMILY, question)]


def socket_inside(pid: int, family: int, kind: int, protocol: int = 0) -> socket.socket:
    """Create a socket in a process's network namespace. Raises OSError, also if that is our own namespace."""
    made: list[socket.socket | OSError] = []
    thread = threading.Thread(target=_open_inside, args=(pid, family, kind, protocol, made), name=f"namespace of {pid}")
    thread.start()
    thread.join()
    if isinstance(made[0], OSError):
        raise made[0]
    return made[0]


def _open_inside(pid: int, family: int, kind: int, protocol: int, made: list[socket.socket | OSError]) -> None:
    """Create the socket. Needs its own thread, because the thread stays in the other namespace."""
    try:
        with open(f"/proc/{pid}/ns/net") as namespace:
            if os.fstat(namespace.fileno()).st_ino == os.stat("/proc/self/ns/net").st_ino:
                raise OSError(errno.EINVAL, f"process {pid} has no network namespace of its own")
            if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), _CLONE_NEWNET) != 0:
                raise OSError(ctypes.get_errno(), f"the network namespace of process {pid} cannot be entered")
        made.append(socket.socket(family, kind, protocol))
    except OSError as error:
        made.append(error)


def read(body: bytes) -> Socket:
    """Parse one kernel response: an inet_diag_msg with its attributes."""
    family, state, _, _, port, _, source, _, _, _, _, unread, unsent, _, _ = _MESSAGE.unpack_from(body)
    address = source[:4] if family == socket.AF_INET else source
    found = Socket(state, int.from_bytes(port, "big"), _is_loopback(address))
    if state == _LISTEN:
        return found  # its queues count connections, not bytes
    info = dict(attributes(body, _MESSAGE.size)).get(_INFO, b"")
    sent = received = 0.0
    if len(info) >= _LAST_RECEIVED + 4:
        sent, received = (struct.unpack_from("=I", info, at)[0] / 1000 for at in (_LAST_SENT, _LAST_RECEIVED))
    new = len(info) >= _BYTES_RECEIVED + 8 and not any(info[_BYTES_RECEIVED : _BYTES_RECEIVED + 8])
    return Socket(found.state, found.port, found.loopback, unread, unsent, received, sent, new)


def _is_loopback(address: bytes) -> bool:
    if len(address) == 16:
        if address[:12] == bytes(10) + b"\xff\xff":
            return address[12] == 127
        return address == bytes(15) + b"\x01"
    return address[0] == 127
