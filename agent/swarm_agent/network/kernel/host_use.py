"""Reads the addresses, gateways, routes and DNS servers used outside the cluster (model/report/host_use.py).

Our own links and routing tables are left out. Layout: linux/rtnetlink.h. Blocking; runs in a worker thread.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Iterator, Mapping
from itertools import islice

from swarm_agent.model.report.host_use import ADDRESS, GATEWAY, RESOLVER, ROUTE, HostUse, valid
from swarm_agent.network.plan.names import BRIDGE_PREFIX, MESH_LINK, VXLAN_PREFIX, WIREGUARD_LINK, is_our_table
from swarm_agent.system import resolvers
from swarm_agent.system.netlink import Attributes, NetlinkSocket

from . import links

MAX_ROUTES = 4096  # for each family; a router may have a million
_OUR_LINKS = (BRIDGE_PREFIX, VXLAN_PREFIX, MESH_LINK, WIREGUARD_LINK)
_GET_ROUTE, _UNICAST, _CLONED = 26, 1, 0x200
_DESTINATION, _LINK, _GATEWAY, _NEXT_HOPS, _TABLE = 1, 4, 5, 9, 15
_ROUTE = struct.Struct("=BBBBBBBBI")
_NEXT_HOP = struct.Struct("=HBBi")


def read() -> list[HostUse]:
    """All that this host uses, the most important entry first. Raises OSError."""
    with NetlinkSocket() as kernel:
        names = {link.index: link.name for link in links.links(kernel) if not link.name.startswith(_OUR_LINKS)}
        own = (one for one in links.addresses(kernel) if one.link in names and not one.floats)
        found = [HostUse(ADDRESS, one.address, names[one.link]) for one in own]
    for family in (socket.AF_INET, socket.AF_INET6):
        with NetlinkSocket() as kernel:  # a new socket, because a dump that is cut short blocks the next one
            found += islice(_routes(kernel, family, names), MAX_ROUTES)
    for path in (resolvers.RESOLV_CONF, resolvers.RESOLVED_CONF):
        found += [HostUse(RESOLVER, server, str(path)) for server in resolvers.of_file(path)]
    found += [HostUse(RESOLVER, server, "the engine's option dns") for server in resolvers.of_engine()]
    return valid(found)


def _routes(kernel: NetlinkSocket, family: int, names: Mapping[int, str]) -> Iterator[HostUse]:
    """The routes of all tables that lead to one of these links, and their gateways."""
    for body in kernel.dump(_GET_ROUTE, _ROUTE.pack(family, 0, 0, 0, 0, 0, 0, 0, 0)):
        actual, length, _, _, table, _, _, kind, flags = _ROUTE.unpack_from(body)
        if actual != family or kind != _UNICAST or flags & _CLONED:
            continue
        found = Attributes(body, _ROUTE.size)
        if is_our_table(found.number(_TABLE) or table):
            continue
        target = f"{found.ip(_DESTINATION)}/{length}" if length else "default"
        for link, gateway in _next_hops(found):
            if link not in names:
                continue
            way = f"via {gateway} dev {names[link]}" if gateway else f"dev {names[link]}"
            if gateway:
                yield HostUse(GATEWAY, gateway, f"route {target} dev {names[link]}")
            if length:
                yield HostUse(ROUTE, target, way)


def _next_hops(route: Attributes) -> Iterator[tuple[int, str]]:
    """(link, gateway or "") of each path of a route."""
    yield route.number(_LINK), route.ip(_GATEWAY)
    data = route[_NEXT_HOPS]
    while len(data) >= _NEXT_HOP.size:
        length, _, _, link = _NEXT_HOP.unpack_from(data)
        yield link, Attributes(data[:length], _NEXT_HOP.size).ip(_GATEWAY)
        data = data[max(length, _NEXT_HOP.size) :]
