"""Detects external changes to our kernel state cheaply, so that a full check runs only when needed.

The kernel sends notifications for links, addresses, neighbours, routes and rules. It also reports our own changes, so
each of them causes one full check that finds nothing. Other programs' addresses, gateways and rules count too, because
the plan depends on them (surroundings.py).

Blocking, but never for long; runs in a worker thread.
"""

from __future__ import annotations

import errno
import ipaddress
import socket
import struct
from collections.abc import Collection

from swarm_agent.network.plan.names import is_our_table
from swarm_agent.system.netlink import Attributes, split

_GROUPS = 0x1 | 0x4 | 0x10 | 0x40 | 0x80 | 0x100  # links, neighbours, IPv4 addresses, routes, rules; IPv6 addresses
_OF_LINKS = (16, 17, 21)  # link new or changed, link gone, address gone
_OF_NEIGHBOURS = (28, 29)  # neighbour or forwarding entry new or changed, gone
_OF_ADDRESSES = (20, 21)  # address new, gone
_NEW_ROUTE, _ROUTE_GONE = 24, 25
_OF_RULES = (32, 33)  # rule new, gone
_INDEX = 4  # offset of the link index in ifinfomsg, ifaddrmsg and ndmsg
_TARGET, _GATEWAY, _TABLE = 1, 5, 15  # attributes of a route
_ROUTE_HEADER = 12  # bytes of rtmsg


def disturbs(data: bytes, links: Collection[int], tunnels: Collection[int], hosts: Collection[str] = ()) -> bool:
    """Whether notifications report a change to these links, these tunnels' entries or our routes, a change to any
    rule, to an IPv4 address or default gateway, or to a route to one of these hosts."""
    for kind, _, body in split(data):
        if kind in _OF_RULES or (kind in _OF_ADDRESSES and body[0] == socket.AF_INET):
            return True
        if kind in _OF_LINKS or kind in _OF_NEIGHBOURS:
            if struct.unpack_from("=i", body, _INDEX)[0] in (links if kind in _OF_LINKS else tunnels):
                return True
        elif kind in (_NEW_ROUTE, _ROUTE_GONE):
            route = Attributes(body, _ROUTE_HEADER)
            is_default = body[1] == 0 and _GATEWAY in route
            is_foreign_news = is_default or _leads_to(route, body[1], hosts)
            if kind == _ROUTE_GONE if is_our_table(route.number(_TABLE)) else is_foreign_news:
                return True
    return False


def _leads_to(route: Attributes, length: int, hosts: Collection[str]) -> bool:
    prefix = ipaddress.ip_network((route.ip(_TARGET) or "0.0.0.0", length), strict=False)
    return any(ipaddress.ip_address(host) in prefix for host in hosts)


class Watch:
    """Collects the netlink notifications of this network namespace between checks."""

    def __init__(self) -> None:
        self._link = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
        self._link.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 20)
        self._link.bind((0, _GROUPS))
        self._link.setblocking(False)

    def disturbed(self, links: Collection[int], tunnels: Collection[int], hosts: Collection[str] = ()) -> bool:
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
            found = found or disturbs(data, links, tunnels, hosts)

    def close(self) -> None:
        self._link.close()
