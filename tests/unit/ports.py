"""Ports for servers that cannot choose their own."""

from __future__ import annotations

import socket


def free_tcp_and_udp_port() -> int:
    """A port that is free for both protocols on all addresses. The kernel's choice is free for only one protocol."""
    for _ in range(100):
        with socket.socket() as stream, socket.socket(type=socket.SOCK_DGRAM) as datagram:
            stream.bind(("", 0))
            try:
                datagram.bind(stream.getsockname())
            except OSError:
                continue
            return stream.getsockname()[1]
    raise OSError("no port is free for both TCP and UDP")
