"""Lists a container's TCP sockets, using the kernel's sock_diag interface in the container's network namespace.

`until_listening` waits until a server listens, `until_drained` until no client awaits a response. Both return at once
if the sockets cannot be read. `pid` is always the container's first process.

Pitfalls: a thread that enters another namespace must not be reused, so each probe is opened in its own thread. Loopback
sockets are ignored, because the engine's resolver listens there in every container.

Layout: linux/inet_diag.h, linux/sock_diag.h, linux/tcp.h.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import struct
import time
from collections.abc import Callable, Collection, Container, Sequence
from dataclasses import dataclass

from swarm_agent.system.netlink import NetlinkSocket, attributes, socket_inside

log = logging.getLogger(__name__)

POLL = 0.02  # seconds between checks
IN_FLIGHT = 0.2
"""Seconds that a connection's first packet may need to reach the server on busy hosts, after these hosts have stopped
sending new traffic to the task."""
LISTEN_TIMEOUT = 5.0
"""Seconds to wait for a task with published ports to listen. A slower task needs a healthcheck."""
ROUTED_TIMEOUT = 30.0
"""The same for the port to which routers connect. Web applications often need longer."""
SERVE_TIMEOUT = 0.5
"""The same for a task that is reached only through its VIP and whose image exposes ports."""
LAST_START = 60.0
"""The same for a well-known server whose initialisation has ended, or whose health check has passed."""
QUIET = 0.25
"""Seconds without data after which a connection counts as idle, if the server sent last. Shorter than any keep-alive,
longer than the pause between the parts of a response."""
ROUTED_QUIET = 30.0
"""The same on a routed port. Routers close their idle connections to a task that stops, so an open one probably carries
an answer that streams. The limit is for the other clients of that port."""
FIRST_DATA_TIMEOUT = 2.0
"""Seconds that a client may take between connecting and sending its first data. A busy client needs more than QUIET. A
browser that connects in advance delays a stop by at most this time."""

_SOCK_DIAG = 4
_BY_FAMILY = 20
_INFO = 2  # INET_DIAG_INFO
_ESTABLISHED, _SYN_RECEIVED, _CLOSE_WAIT, _LISTEN = 1, 3, 8, 10
_OVER = (6, 7)  # TIME_WAIT, CLOSE
_STATES = 0xFFF & ~sum(1 << state for state in _OVER)
_MESSAGE = struct.Struct("=BB2x2s2x16s32xII8x")  # family, state, local port and address, unread and unsent bytes
_LOOPBACK: dict[int, tuple[bytes, ...]] = {  # address prefixes
    socket.AF_INET: (b"\x7f",),
    socket.AF_INET6: (bytes(15) + b"\x01", bytes(10) + b"\xff\xff\x7f"),  # ::1 and ::ffff:127.0.0.0/104
}
_TCP_INFO = struct.Struct("=44xI4xI72xQ")  # milliseconds since data was last sent and received; bytes received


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
    address: str = ""  # only of a listening socket


async def until_listening(pid: int, ports: Collection[int], timeout: float) -> bool:
    """Wait until a server listens on one of the ports. Returns False after `timeout` seconds."""
    return await _poll(pid, timeout, lambda found: any(port in ports for port in listening(found)), times=1)


async def snapshot(pid: int) -> Sequence[Socket] | None:
    """The container's sockets; None if they cannot be read."""
    probe = await asyncio.to_thread(Probe.open, pid) if pid else None
    if probe is None:
        return None
    try:
        return await asyncio.to_thread(probe.sockets)
    except OSError:
        return None
    finally:
        probe.close()


async def until_drained(pid: int, timeout: float, routed: Container[int] = ()) -> bool:
    """Wait until all connections to the server are idle. Returns False after `timeout` seconds.

    Two consecutive checks must agree, because a packet may be in flight during the first.
    """
    known: set[int] = set()

    def idle(found: Sequence[Socket]) -> bool:
        known.update(listening(found))
        return not busy(found, known, routed)

    return await _poll(pid, timeout, idle, times=2)


async def _poll(pid: int, timeout: float, enough: Callable[[Sequence[Socket]], bool], *, times: int) -> bool:
    probe = await asyncio.to_thread(Probe.open, pid) if pid else None
    if probe is None:
        return True
    deadline = time.monotonic() + timeout
    streak = 0
    try:
        while True:
            streak = streak + 1 if enough(await asyncio.to_thread(probe.sockets)) else 0
            if streak >= times:
                return True
            if time.monotonic() >= deadline:
                return False
            await asyncio.sleep(IN_FLIGHT if streak else POLL)
    except OSError as error:
        log.warning("cannot read the sockets of process %d: %s", pid, error)
        return True
    finally:
        probe.close()


def listening(sockets: Sequence[Socket]) -> set[int]:
    """The listening ports, except those bound to loopback."""
    return {one.port for one in sockets if one.state == _LISTEN and not one.loopback}


def busy(sockets: Sequence[Socket], ports: Collection[int], routed: Container[int] = ()) -> list[Socket]:
    """The connections to these ports that should not be closed now: data is queued, the client sent last, or data was
    transferred a moment ago. Idle keep-alive connections do not count, except on the `routed` ports."""
    return [one for one in sockets if one.port in ports and not one.loopback and _is_busy(one, one.port in routed)]


def _is_busy(one: Socket, is_routed: bool) -> bool:
    if one.state == _LISTEN:
        return False
    if one.state == _SYN_RECEIVED or one.unread or one.unsent:
        return True
    if one.state not in (_ESTABLISHED, _CLOSE_WAIT):  # the only states in which the server can still respond
        return False
    quiet = FIRST_DATA_TIMEOUT if one.new else ROUTED_QUIET if is_routed and one.state == _ESTABLISHED else QUIET
    return one.received < one.sent or min(one.received, one.sent) < quiet


class Probe(NetlinkSocket):
    """Reads the sockets in the network namespace of a process, by default this one."""

    protocol = _SOCK_DIAG

    @classmethod
    def open(cls, pid: int) -> Probe | None:
        """Open a probe. Returns None if the process is gone or shares our network namespace, or without sock_diag."""
        try:
            return cls(socket_inside(pid, socket.AF_NETLINK, socket.SOCK_RAW, _SOCK_DIAG))
        except OSError:
            return None

    def servers(self) -> list[Socket]:
        """The listening TCP sockets. The kernel finds them without a walk through all connections. Raises OSError."""
        return self.sockets(1 << _LISTEN)

    def sockets(self, states: int = _STATES) -> list[Socket]:
        """The TCP sockets in these states, by default all except TIME_WAIT and CLOSE. Raises OSError."""
        requests = [
            struct.pack("=BBBBI48x", family, socket.IPPROTO_TCP, 1 << (_INFO - 1), 0, states)
            for family in (socket.AF_INET, socket.AF_INET6)
        ]
        return [read(body) for request in requests for body in self.dump(_BY_FAMILY, request)]


def read(body: bytes) -> Socket:
    """Parse one kernel response: an inet_diag_msg with its attributes."""
    family, state, port, address, unread, unsent = _MESSAGE.unpack_from(body)
    port, loopback = int.from_bytes(port, "big"), address.startswith(_LOOPBACK[family])
    if state == _LISTEN:
        text = socket.inet_ntoa(address[:4]) if family == socket.AF_INET else f"[{socket.inet_ntop(family, address)}]"
        return Socket(state, port, loopback, address=text)  # its queues count connections, not bytes
    info = dict(attributes(body, _MESSAGE.size)).get(_INFO, b"")
    # A half-open connection has no tcp_info, and old kernels send a shorter one.
    sent, received, received_bytes = _TCP_INFO.unpack_from(info.ljust(_TCP_INFO.size, b"\0"))
    new = len(info) >= _TCP_INFO.size and received_bytes == 0
    return Socket(state, port, loopback, unread, unsent, received / 1000, sent / 1000, new)
