"""Tells a dead host from a silent or slow one, by what the kernel knows of a TCP connection.

TCP_USER_TIMEOUT also ends a connection whose reader is alive but takes no data. That suits raft. A stream may wait for
hours, as when a database builds an index in the middle of a dump.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import struct

_INFO = struct.Struct("3xB20xI28xI168xI")
"""Of Linux 5.4's tcp_info: probes, unacked, last_ack_recv and snd_wnd."""
_PROBES = 4  # unanswered ones that mean a dead host


def enable_keepalive(sock: socket.socket | None, dead_after: int, *, may_stall: bool = False) -> None:
    """Let the kernel close the connection when the other host has not answered for `dead_after` seconds."""
    if sock is None:
        return
    with contextlib.suppress(OSError):
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, dead_after // 2)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, dead_after // 2)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 0 if may_stall else dead_after * 1000)


def _info(sock: socket.socket | None) -> tuple[int, ...]:
    """All zeros for a socket that is closed."""
    data = b""
    with contextlib.suppress(OSError):
        data = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _INFO.size) if sock is not None else b""
    return _INFO.unpack(data.ljust(_INFO.size, b"\0"))


async def until_dead(sock: socket.socket | None, dead_after: int) -> None:
    """End the connection when the other host owes an answer, and has given none for `dead_after` seconds."""
    enable_keepalive(sock, dead_after, may_stall=True)
    while True:
        await asyncio.sleep(1)
        probes, unacked, silent_ms, window = _info(sock)
        if sock is not None and silent_ms >= dead_after * 1000 and (probes >= _PROBES or (unacked and window)):
            with contextlib.suppress(OSError):
                sock.shutdown(socket.SHUT_RDWR)
            return
