# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Sees probes as they come in on a link, before the host's packet filter can drop them.

A probe that is seen here and not behind the filter was dropped by the host itself. One that is not seen here was
dropped on the way. A socket filter keeps out all other traffic, of which a busy host has too much for Python.
"""

from __future__ import annotations

import array
import socket
import struct
from collections.abc import Iterator, Sequence

from .netcheck import MAGIC, PROBE_VNI

_ETH_P_IP, _SO_ATTACH_FILTER = 0x0800, 26
_SYN, _SYN_AND_ACK = 0x02, 0x12
# Instructions of classic BPF, from linux/filter.h. X holds the length of the IP header.
_LOAD_X, _BYTE, _BYTE_AT_X, _HALF_AT_X, _WORD_AT_X = 0xB1, 0x30, 0x50, 0x48, 0x40
_AND, _EQUALS, _RETURN = 0x54, 0x15, 0x06


def _program(tcp_ports: Sequence[int]) -> bytes:
    """Accept UDP probes, plain or in VXLAN, and the first segment of connections to the ports."""
    steps: list[tuple[int, int, str, str]] = [  # operation, operand, where to go if equal, and if not
        (_LOAD_X, 0, "", ""),
        (_BYTE, 9, "", ""),
        (_EQUALS, socket.IPPROTO_UDP, "", "tcp"),
        (_WORD_AT_X, 8, "", ""),
        (_EQUALS, int.from_bytes(MAGIC[:4], "big"), "accept", ""),
        (_WORD_AT_X, 12, "", ""),
        (_EQUALS, PROBE_VNI << 8, "accept", "drop"),
    ]
    places = {"tcp": len(steps)}
    steps += [
        (_EQUALS, socket.IPPROTO_TCP, "", "drop"),
        (_BYTE_AT_X, 13, "", ""),
        (_AND, _SYN_AND_ACK, "", ""),
        (_EQUALS, _SYN, "", "drop"),
        (_HALF_AT_X, 2, "", ""),
        *((_EQUALS, port, "accept", "") for port in tcp_ports),
    ]
    places |= {"drop": len(steps), "accept": len(steps) + 1}
    steps += [(_RETURN, 0, "", ""), (_RETURN, 0xFFFF, "", "")]
    code = b""
    for number, (operation, operand, *targets) in enumerate(steps, 1):
        code += struct.pack("HBBI", operation, *(places.get(it, number) - number for it in targets), operand)
    return code


def open_wire(tcp_ports: Sequence[int] = ()) -> socket.socket:
    """A socket that receives the probes as IP packets, from all links. Raises OSError."""
    wire = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(_ETH_P_IP))
    code = array.array("B", _program(tcp_ports))
    wire.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, struct.pack("HP", len(code) // 8, code.buffer_info()[0]))
    wire.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 20)
    wire.setblocking(False)
    return wire


def waiting(receiver: socket.socket) -> Iterator[bytes]:
    """The packets that a non-blocking socket has, up to a number that leaves time for sending."""
    for _number in range(1000):
        try:
            yield receiver.recv(65535)
        except BlockingIOError:
            return


def ends(packet: bytes) -> tuple[str, str, str]:
    """The source, the destination and the destination's port of a TCP or UDP packet. The port reads like 7946/tcp."""
    start = (packet[0] & 15) * 4
    port = int.from_bytes(packet[start + 2 : start + 4], "big")
    protocol = "tcp" if packet[9] == socket.IPPROTO_TCP else "udp"
    return socket.inet_ntoa(packet[12:16]), socket.inet_ntoa(packet[16:20]), f"{port}/{protocol}"


def knock(source: str, destination: str, port: int) -> None:
    """Send the first segment of a connection. Unlike connect, this raises PermissionError if the filter drops it."""
    with (
        socket.socket(socket.AF_INET, socket.SOCK_STREAM) as holder,
        socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_TCP) as raw,
    ):
        holder.bind((source, 0))  # keeps others from the source port
        raw.bind((source, 0))
        start = struct.pack("!HHIIBBH", holder.getsockname()[1], port, 1, 0, 5 << 4, _SYN, 1024)
        covered = socket.inet_aton(source) + socket.inet_aton(destination) + struct.pack("!HH", raw.proto, 20) + start
        checksum = -int.from_bytes(covered, "big") % 0xFFFF  # the one's complement sum of its 16-bit words
        raw.sendto(start + struct.pack("!HH", checksum, 0), socket.MSG_DONTWAIT, (destination, 0))
