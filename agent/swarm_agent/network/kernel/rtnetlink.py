"""Reads and changes our neighbours, forwarding entries, routes and routing rules.

Layout: linux/neighbour.h, linux/rtnetlink.h, linux/fib_rules.h. Blocking; runs in a worker thread.
"""

from __future__ import annotations

import errno
import functools
import socket
import struct
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress

from swarm_agent.network.plan.diff import Change, Remove, Set
from swarm_agent.network.plan.names import LOCAL, SKIP_TABLE, UNREACHABLE, is_our_table
from swarm_agent.network.plan.state import KernelState, Rule
from swarm_agent.system import netlink
from swarm_agent.system.netlink import Attributes, Fields, Message, NetlinkSocket, ip_bytes, mac_bytes, pack

from .links import Link, addresses, get_link, index_of

TABLES = ("neighbours", "fdb", "port_fdb", "routes", "rules")  # fields of KernelState
_NEW_ROUTE, _GET_ROUTE, _NEW_NEIGHBOUR, _GET_NEIGHBOUR, _NEW_RULE, _GET_RULE = 24, 26, 28, 30, 32, 34
_NUD_NOARP, _NUD_PERMANENT = 0x40, 0x80
_NTF_SELF, _NTF_MASTER = 0x02, 0x04
_NDA_DST, _NDA_LLADDR, _NDA_MASTER = 1, 2, 9
_RTA_DST, _RTA_SRC, _RTA_OIF, _RTA_GATEWAY, _RTA_SOURCE, _RTA_TABLE = 1, 2, 4, 5, 7, 15
_RTNH_ONLINK, _RTPROT_STATIC = 4, 4
_RT_UNIVERSE, _RT_HOST, _RT_ANY_SCOPE = 0, 254, 255
_RTN_ANY, _RTN_UNICAST, _RTN_LOCAL, _RTN_UNREACHABLE = 0, 1, 2, 7
_FRA_IIFNAME, _FRA_GOTO, _FRA_PRIORITY, _FRA_MARK, _FRA_SUPPRESS, _FRA_TABLE, _FRA_MASK = 3, 4, 6, 10, 14, 15, 16
_FRA_ORIGIN, _FRA_PROTOCOL, _FRA_PORTS = 21, 22, 24
_FR_TO_TABLE, _FR_GOTO, _FR_NOP = 1, 2, 3
_FR_INVERT, _NO_SUPPRESSION = 0x2, 0xFFFFFFFF
_RTPROT_KERNEL = 2  # systemd-networkd deletes all routing rules that it did not create, unless they have this origin
_NEIGHBOUR = struct.Struct("=BxHiHBB")
_ROUTE = struct.Struct("=BBBBBBBBI")
_RULE = struct.Struct("=BBBBBxxBI")


# --- writing ---------------------------------------------------------------------------------------------------------


def execute(kernel: NetlinkSocket, operations: Sequence[Change]) -> list[OSError | None]:
    """Run operations in batches and return the error of each."""
    index = functools.cache(_index)
    messages: dict[int, Message] = {}
    errors: dict[int, OSError | None] = {}
    for number, operation in enumerate(operations):
        try:
            messages[number] = _message(operation, index)
        except OSError as error:
            errors[number] = error
    errors.update(zip(messages, kernel.send(list(messages.values())), strict=True))
    return [errors[number] for number in range(len(operations))]


def _index(name: str) -> int:
    """A link's index. Raises OSError for a missing link, because the kernel would only say "Invalid argument"."""
    if index := index_of(name):
        return index
    raise OSError(errno.ENODEV, f"this host has no link {name}")


def _message(operation: Change, index: Callable[[str], int]) -> Message:
    """`index`: link name → index."""
    if operation.table == "rules":
        kind, flags, body = _NEW_RULE, netlink.EXCLUSIVE, _rule(operation.key)
    elif operation.table == "routes":
        kind, flags, body = _NEW_ROUTE, netlink.REPLACE, _route(operation, index)
    else:
        kind, flags, body = _NEW_NEIGHBOUR, netlink.REPLACE, _neighbour(operation, index)
    if isinstance(operation, Remove):
        return Message(kind + 1, 0, body)  # each RTM_DEL* follows its RTM_NEW*
    return Message(kind, netlink.CREATE | flags, body)


def _neighbour(operation: Change, index: Callable[[str], int]) -> bytes:
    """A neighbour maps an IP address to a MAC. A forwarding entry maps a MAC to a host, or to a port of a bridge."""
    link, key = operation.key
    value = operation.value if isinstance(operation, Set) else None
    if operation.table == "neighbours":
        head = _NEIGHBOUR.pack(netlink.family_of(key), 0, index(link), _NUD_PERMANENT if value else 0, 0, 0)
        return head + pack({_NDA_DST: ip_bytes(key), _NDA_LLADDR: value and mac_bytes(value)})
    state, flags = (_NUD_PERMANENT, _NTF_SELF) if operation.table == "fdb" else (_NUD_NOARP, _NTF_MASTER)
    head = _NEIGHBOUR.pack(socket.AF_BRIDGE, 0, index(link), state, flags, 0)
    return head + pack({_NDA_LLADDR: mac_bytes(key), _NDA_DST: value and ip_bytes(value)})


def _route(operation: Change, index: Callable[[str], int]) -> bytes:
    table, prefix = operation.key
    address, _, length = prefix.partition("/")
    next_hop: Fields = {}
    match operation:
        case Set(value=(via, link)) if via == LOCAL:
            scope, kind, flags = _RT_HOST, _RTN_LOCAL, 0
            next_hop = {_RTA_OIF: index(link)}
        case Set(value=(via, _)) if via == UNREACHABLE:
            scope, kind, flags = _RT_UNIVERSE, _RTN_UNREACHABLE, 0
        case Set(value=(via, link, *source)):  # "onlink": the gateway need not be in the link's subnet
            scope, kind, flags = _RT_UNIVERSE, _RTN_UNICAST, _RTNH_ONLINK
            next_hop = {_RTA_GATEWAY: ip_bytes(via), _RTA_OIF: index(link)}
            next_hop[_RTA_SOURCE] = ip_bytes(source[0]) if source else None
        case _:
            scope, kind, flags = _RT_ANY_SCOPE, _RTN_ANY, 0
    head = _ROUTE.pack(socket.AF_INET, int(length), 0, 0, 0, _RTPROT_STATIC, scope, kind, flags)
    return head + pack({_RTA_DST: ip_bytes(address), _RTA_TABLE: table, **next_hop})


def _rule(rule: Rule) -> bytes:
    action = _FR_GOTO if rule.skip_to else _FR_NOP if rule.table == SKIP_TABLE else _FR_TO_TABLE
    fields: Fields = {
        _FRA_TABLE: rule.table,
        _FRA_PRIORITY: rule.priority,
        _FRA_MARK: rule.mark or None,
        _FRA_MASK: rule.mask or None,
        _FRA_IIFNAME: rule.link or None,
        _FRA_GOTO: rule.skip_to or None,
        _FRA_ORIGIN: bytes([_RTPROT_KERNEL]) if rule.protected else None,
        _FRA_PROTOCOL: bytes([socket.IPPROTO_UDP]) if rule.port else None,
        _FRA_PORTS: struct.pack("=HH", rule.port, rule.port) if rule.port else None,
    }
    return _RULE.pack(socket.AF_INET, 0, 0, 0, 0, action, 0) + pack(fields)


# --- reading ---------------------------------------------------------------------------------------------------------


def observe(kernel: NetlinkSocket, there: KernelState, names: Mapping[int, str]) -> None:
    """Add the entries of the tunnels in `there`, our routes and our rules. `names`: index → name of every link."""
    for family in (socket.AF_INET, socket.AF_INET6, socket.AF_BRIDGE):
        for body in kernel.dump(_GET_NEIGHBOUR, _NEIGHBOUR.pack(family, 0, 0, 0, 0, 0)):
            _, _, index, state, flags, _ = _NEIGHBOUR.unpack_from(body)
            if (name := names.get(index, "")) not in there.vxlans:
                continue
            found = Attributes(body, _NEIGHBOUR.size)
            mac, ip = found[_NDA_LLADDR].hex(":"), found.ip(_NDA_DST)
            if family != socket.AF_BRIDGE:
                if state & _NUD_PERMANENT:
                    there.neighbours[name, ip] = mac
            elif flags & _NTF_SELF and ip:
                there.fdb[name, mac] = ip
            elif _NDA_MASTER in found and state & _NUD_NOARP:
                there.port_fdb.add((name, mac))
    for body in kernel.dump(_GET_ROUTE, _ROUTE.pack(socket.AF_INET, 0, 0, 0, 0, 0, 0, 0, 0)):
        _, length, _, _, _, _, _, kind, _ = _ROUTE.unpack_from(body)
        found = Attributes(body, _ROUTE.size)
        if is_our_table(table := found.number(_RTA_TABLE)):
            prefix = f"{found.ip(_RTA_DST) or '0.0.0.0'}/{length}"
            via = {_RTN_LOCAL: LOCAL, _RTN_UNREACHABLE: UNREACHABLE}.get(kind) or found.ip(_RTA_GATEWAY)
            source = [found.ip(_RTA_SOURCE)] if _RTA_SOURCE in found else []
            there.routes[table, prefix] = (via, names.get(found.number(_RTA_OIF), ""), *source)
    there.rules.update(_read_rule(found) for _, found in _rules(kernel) if is_our_table(found.number(_FRA_TABLE)))


def _rules(kernel: NetlinkSocket) -> list[tuple[int, Attributes]]:
    """The flags and attributes of all IPv4 routing rules."""
    bodies = kernel.dump(_GET_RULE, _RULE.pack(socket.AF_INET, 0, 0, 0, 0, 0, 0))
    return [(_RULE.unpack_from(body)[-1], Attributes(body, _RULE.size)) for body in bodies]


def _read_rule(found: Attributes) -> Rule:
    return Rule(
        priority=found.number(_FRA_PRIORITY),
        table=found.number(_FRA_TABLE),
        mark=found.number(_FRA_MARK),
        mask=found.number(_FRA_MASK),
        link=found.text(_FRA_IIFNAME),
        port=found.number(_FRA_PORTS) & 0xFFFF,
        skip_to=found.number(_FRA_GOTO),
        protected=found.number(_FRA_ORIGIN) == _RTPROT_KERNEL,
    )


def catch_all_priorities(kernel: NetlinkSocket) -> list[int]:
    """The priorities of the rules with which VPNs take all packets: "not fwmark …" and "suppress_prefixlength"."""
    return [
        found.number(_FRA_PRIORITY)
        for flags, found in _rules(kernel)
        if flags & _FR_INVERT or (_FRA_SUPPRESS in found and found.number(_FRA_SUPPRESS) != _NO_SUPPRESSION)
    ]


def underlay_link(kernel: NetlinkSocket, address: str, *, behind_nat: bool) -> Link | None:
    """The link that has this address. Behind NAT no link has it, so use the link that routes to it."""
    index = next((found.link for found in list(addresses(kernel, socket.AF_INET)) if found.address == address), 0)
    if behind_nat and not index:
        index = find_route_link(kernel, address)
    return get_link(kernel, index) if index else None


def find_route_link(kernel: NetlinkSocket, target: str, source: str = "") -> int:
    """Return the index of the link by which packets from `source` leave for `target`; 0 if there is no route."""
    head = _ROUTE.pack(socket.AF_INET, 32, 32 if source else 0, 0, 0, 0, 0, 0, 0)
    addresses = {_RTA_DST: ip_bytes(target), _RTA_SRC: ip_bytes(source) if source else None}
    with suppress(OSError):
        [body] = kernel.ask(_GET_ROUTE, head + pack(addresses))
        return Attributes(body, _ROUTE.size).number(_RTA_OIF)
    return 0


def underlay_mtu(address: str, *, behind_nat: bool) -> int:
    """The MTU of the `underlay_link`. Raises LookupError if there is no such link."""
    with NetlinkSocket() as kernel:
        if link := underlay_link(kernel, address, behind_nat=behind_nat):
            return link.mtu
    raise LookupError(f"no interface of this host has the data path address {address}")
