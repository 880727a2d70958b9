"""Netlink messages for neighbours, forwarding entries, routes and routing rules.

Layout: linux/neighbour.h, linux/rtnetlink.h, linux/fib_rules.h. Blocking; runs in a worker thread.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Callable, Mapping

from swarm_agent.netlink import (
    CREATE,
    EXCLUSIVE,
    REPLACE,
    Message,
    NetlinkSocket,
    attribute,
    attribute_map,
    integer,
    u32,
)
from swarm_agent.network.plan import operations as op
from swarm_agent.network.plan.names import LAST_PRIORITY, LOCAL, RULE_PRIORITY, is_our_table
from swarm_agent.network.plan.state import KernelState, Rule

_NEW_NEIGHBOUR, _DEL_NEIGHBOUR, _GET_NEIGHBOUR = 28, 29, 30
_NEW_ROUTE, _DEL_ROUTE, _GET_ROUTE = 24, 25, 26
_NEW_RULE, _DEL_RULE, _GET_RULE = 32, 33, 34
_NUD_NOARP, _NUD_PERMANENT = 0x40, 0x80
_NTF_SELF, _NTF_MASTER = 0x02, 0x04
_NDA_DST, _NDA_LLADDR, _NDA_MASTER = 1, 2, 9
_RTA_DST, _RTA_OIF, _RTA_GATEWAY, _RTA_TABLE = 1, 4, 5, 15
_RTNH_ONLINK, _RTPROT_STATIC = 4, 4
_RT_UNIVERSE, _RT_HOST, _RT_ANY_SCOPE = 0, 254, 255
_RTN_ANY, _RTN_UNICAST, _RTN_LOCAL = 0, 1, 2
_FRA_IIFNAME, _FRA_PRIORITY, _FRA_MARK, _FRA_TABLE, _FRA_MASK, _FRA_PROTOCOL, _FRA_PORTS = 3, 6, 10, 15, 16, 22, 24
_FR_TO_TABLE = 1
_FAMILIES = {4: socket.AF_INET, 16: socket.AF_INET6}  # by an address's length
_NEIGHBOUR = struct.Struct("=BxHiHBB")
_ROUTE = struct.Struct("=BBBBBBBBI")
_RULE = struct.Struct("=BBBBBxxBI")


# --- writing ---------------------------------------------------------------------------------------------------------


def entry_message(operation: op.Change, index: Callable[[str], int]) -> Message | None:
    """The message for an operation on a table entry, or None for other operations. `index`: link name → index."""
    match operation:
        case op.Set("neighbours", (link, ip), mac):
            return _set_neighbour(_family(ip), index(link), _NUD_PERMANENT, 0, _ip(_NDA_DST, ip) + _mac(mac))
        case op.Remove("neighbours", (link, ip)):
            return _remove_neighbour(_family(ip), index(link), 0, 0, _ip(_NDA_DST, ip))
        case op.Set("fdb", (link, mac), underlay):
            body = _mac(mac) + _ip(_NDA_DST, underlay)
            return _set_neighbour(socket.AF_BRIDGE, index(link), _NUD_PERMANENT, _NTF_SELF, body)
        case op.Remove("fdb", (link, mac)):
            return _remove_neighbour(socket.AF_BRIDGE, index(link), _NUD_PERMANENT, _NTF_SELF, _mac(mac))
        case op.Set("port_fdb", (link, mac)):
            return _set_neighbour(socket.AF_BRIDGE, index(link), _NUD_NOARP, _NTF_MASTER, _mac(mac))
        case op.Remove("port_fdb", (link, mac)):
            return _remove_neighbour(socket.AF_BRIDGE, index(link), _NUD_NOARP, _NTF_MASTER, _mac(mac))
        case op.Set("routes", (table, prefix), (via, link)):
            out = u32(_RTA_OIF, index(link))
            if via == LOCAL:
                body = _route(table, prefix, _RT_HOST, _RTN_LOCAL) + out
            else:  # "onlink": the gateway need not be in the link's subnet
                body = _route(table, prefix, flags=_RTNH_ONLINK) + _ip(_RTA_GATEWAY, via) + out
            return Message(_NEW_ROUTE, REPLACE | CREATE, body)
        case op.Remove("routes", (table, prefix)):
            return Message(_DEL_ROUTE, 0, _route(table, prefix, _RT_ANY_SCOPE, _RTN_ANY))
        case _:
            return None


def rule_message(operation: op.Change) -> Message:
    """The message for an operation on `rules`."""
    rule: Rule = operation.key
    priority = LAST_PRIORITY if rule.last else RULE_PRIORITY
    values = {_FRA_TABLE: rule.table, _FRA_PRIORITY: priority, _FRA_MARK: rule.mark, _FRA_MASK: rule.mask}
    body = _RULE.pack(socket.AF_INET, 0, 0, 0, 0, _FR_TO_TABLE, 0)
    body += b"".join(u32(kind, value) for kind, value in values.items() if value)
    if rule.port:
        body += attribute(_FRA_IIFNAME, b"lo\0") + attribute(_FRA_PROTOCOL, bytes([socket.IPPROTO_UDP]))
        body += attribute(_FRA_PORTS, struct.pack("=HH", rule.port, rule.port))
    if isinstance(operation, op.Remove):
        return Message(_DEL_RULE, 0, body)
    return Message(_NEW_RULE, CREATE | EXCLUSIVE, body)


def _set_neighbour(family: int, ifindex: int, state: int, flags: int, body: bytes) -> Message:
    return Message(_NEW_NEIGHBOUR, REPLACE | CREATE, _NEIGHBOUR.pack(family, 0, ifindex, state, flags, 0) + body)


def _remove_neighbour(family: int, ifindex: int, state: int, flags: int, body: bytes) -> Message:
    return Message(_DEL_NEIGHBOUR, 0, _NEIGHBOUR.pack(family, 0, ifindex, state, flags, 0) + body)


def _route(table: int, prefix: str, scope: int = _RT_UNIVERSE, kind: int = _RTN_UNICAST, flags: int = 0) -> bytes:
    address, _, length = prefix.partition("/")
    head = _ROUTE.pack(socket.AF_INET, int(length), 0, 0, 0, _RTPROT_STATIC, scope, kind, flags)
    return head + _ip(_RTA_DST, address) + u32(_RTA_TABLE, table)


def _family(address: str) -> int:
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def _ip(kind: int, address: str) -> bytes:
    return attribute(kind, socket.inet_pton(_family(address), address))


def _mac(mac: str) -> bytes:
    return attribute(_NDA_LLADDR, bytes.fromhex(mac.replace(":", "")))


# --- reading ---------------------------------------------------------------------------------------------------------


def read_neighbours(kernel: NetlinkSocket, tunnels: Mapping[int, str]) -> KernelState:
    """The neighbours and forwarding entries of our tunnels. `tunnels`: link index → name."""
    fdb: dict[tuple[str, str], str] = {}
    port_fdb: set[tuple[str, str]] = set()
    neighbours: dict[tuple[str, str], str] = {}
    for family in (socket.AF_INET, socket.AF_INET6, socket.AF_BRIDGE):
        for body in kernel.dump(_GET_NEIGHBOUR, _NEIGHBOUR.pack(family, 0, 0, 0, 0, 0)):
            _, _, ifindex, state, flags, _ = _NEIGHBOUR.unpack_from(body)
            name = tunnels.get(ifindex)
            if name is None:
                continue
            found = attribute_map(body, _NEIGHBOUR.size)
            mac, address = found.get(_NDA_LLADDR, b"").hex(":"), found.get(_NDA_DST, b"")
            ip = socket.inet_ntop(_FAMILIES[len(address)], address) if len(address) in _FAMILIES else ""
            if family != socket.AF_BRIDGE:
                if state & _NUD_PERMANENT:
                    neighbours[name, ip] = mac
            elif flags & _NTF_SELF and ip:
                fdb[name, mac] = ip
            elif _NDA_MASTER in found and state & _NUD_NOARP:
                port_fdb.add((name, mac))
    return KernelState(fdb=fdb, port_fdb=frozenset(port_fdb), neighbours=neighbours)


def read_routing(kernel: NetlinkSocket, names: Mapping[int, str]) -> KernelState:
    """The routes of our tables, and the rules that lead to them. `names`: link index → name, for all links."""
    routes: dict[tuple[int, str], tuple[str, str]] = {}
    for body in kernel.dump(_GET_ROUTE, _ROUTE.pack(socket.AF_INET, 0, 0, 0, 0, 0, 0, 0, 0)):
        _, length, _, _, _, _, _, kind, _ = _ROUTE.unpack_from(body)
        found = attribute_map(body, _ROUTE.size)
        if is_our_table(table := integer(found.get(_RTA_TABLE))):
            prefix = f"{socket.inet_ntoa(found.get(_RTA_DST, bytes(4)))}/{length}"
            via = socket.inet_ntoa(found[_RTA_GATEWAY]) if _RTA_GATEWAY in found else ""
            routes[table, prefix] = (LOCAL if kind == _RTN_LOCAL else via, names.get(integer(found.get(_RTA_OIF)), ""))
    rules: set[Rule] = set()
    for body in kernel.dump(_GET_RULE, _RULE.pack(socket.AF_INET, 0, 0, 0, 0, 0, 0)):
        found = attribute_map(body, _RULE.size)
        if is_our_table(table := integer(found.get(_FRA_TABLE))):
            port = integer(found.get(_FRA_PORTS, b"")[:2]) if found.get(_FRA_IIFNAME) == b"lo\0" else 0
            last = integer(found.get(_FRA_PRIORITY)) == LAST_PRIORITY
            rules.add(Rule(integer(found.get(_FRA_MARK)), integer(found.get(_FRA_MASK)), table, port, last))
    return KernelState(routes=routes, rules=frozenset(rules))


def link_towards(kernel: NetlinkSocket, address: str) -> int:
    """The index of the outgoing link for this IPv4 address. Raises OSError if there is no route."""
    head = _ROUTE.pack(socket.AF_INET, 32, 0, 0, 0, 0, 0, 0, 0)
    [body] = kernel.ask(Message(_GET_ROUTE, 0, head + _ip(_RTA_DST, address)))
    return integer(attribute_map(body, _ROUTE.size).get(_RTA_OIF))
