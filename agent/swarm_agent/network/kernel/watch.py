"""Detects external changes to our kernel state cheaply, so that a full check runs only when needed.

The kernel sends notifications for links, addresses, neighbours, routes and rules. It also reports our own changes, so
each of them causes one full check that finds nothing.

Blocking, but never for long; runs in a worker thread.
"""

from __future__ import annotations

import errno
import socket
import struct
from collections.abc import Collection

from swarm_agent.netlink import Attributes, split
from swarm_agent.network.plan.names import is_our_table

_GROUPS = 0x1 | 0x4 | 0x10 | 0x40 | 0x80 | 0x100  # links, neighbours, IPv4 addresses, routes, rules; IPv6 addresses
_OF_LINKS = (16, 17, 21)  # link new or changed, link gone, address gone
_OF_NEIGHBOURS = (28, 29)  # neighbour or forwarding entry new or changed, gone
_OF_TABLES = (25, 33)  # route gone, rule gone
_INDEX = 4  # offset of the link index in ifinfomsg, ifaddrmsg and ndmsg
_TABLE_ATTRIBUTE = 15  # RTA_TABLE and FRA_TABLE
_TABLE_HEADER = 12  # bytes of rtmsg and of fib_rule_hdr


def disturbs(data: bytes, links: Collection[int], tunnels: Collection[int]) -> bool:
    """Whether notifications report a change to these links, these tunnels' entries, or our routes and rules."""
    for kind, _, body in split(data):
        if kind in _OF_LINKS or kind in _OF_NEIGHBOURS:
            if struct.unpack_from("=i", body, _INDEX)[0] in (links if kind in _OF_LINKS else tunnels):
                return True
        elif kind in _OF_TABLES and is_our_table(Attributes(body, _TABLE_HEADER).number(_TABLE_ATTRIBUTE)):
            return True
    return False


class Watch:
    """Collects the netlink notifications of this network namespace between checks."""

    def __init__(self) -> None:
        self._link = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
        self._link.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 20)
        self._link.bind((0, _GROUPS))
        self._link.setblocking(False)

    def disturbed(self, links: Collection[int], tunnels: Collection[int]) -> bool:
        """Whether any of our state changed. Consumes all pending notifications."""
        found = False
        while True:
            try:
                data = self._link.recv(1 << 16)
            except BlockingIOError:
                return found
            except OSError as error:
                if error.errno != errno.ENOBUFS:
                    raise
                found = True  # notifications were lost, so assume a change
                continue
            found = found or disturbs(data, links, tunnels)

    def close(self) -> None:
        self._link.close()
