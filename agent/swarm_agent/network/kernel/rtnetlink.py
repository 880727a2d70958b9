"""Netlink messages for neighbours, forwarding entries, routes and bridge ports, which are changed in large batches.

Layout: linux/neighbour.h, linux/rtnetlink.h, linux/if_link.h. Blocking; runs in a worker thread.
"""

from __future__ import annotations

import errno
import ipaddress
import os
import socket
import struct
from collections.abc import Callable, Container, Iterator, Mapping

from swarm_agent.netlink import Message, NetlinkSocket, attribute, attributes
from swarm_agent.network.plan import operations as op
from swarm_agent.network.plan.names import LOCAL, is_our_table
from swarm_agent.network.plan.state import KernelState

ALREADY_GONE = (errno.ENOENT, errno.ESRCH, errno.ENODEV, errno.EADDRNOTAVAIL)
_NEW_NEIGHBOUR, _DEL_NEIGHBOUR, _GET_NEIGHBOUR = 28, 29, 30
_NEW_ROUTE, _DEL_ROUTE, _GET_ROUTE = 24, 25, 26
_GET_LINK, _SET_LINK = 18, 19
_NUD_NOARP, _NUD_PERMANENT = 0x40, 0x80
_NTF_SELF, _NTF_MASTER = 0x02, 0x04
_REPLACE, _CREATE = 0x100, 0x400
_NDA_DST, _NDA_LLADDR, _NDA_MASTER = 1, 2, 9
_RTA_DST, _RTA_OIF, _RTA_GATEWAY, _RTA_TABLE = 1, 4, 5, 15
_RTNH_ONLINK, _RTPROT_STATIC = 4, 4
_RT_UNIVERSE, _RT_HOST, _RT_ANY_SCOPE = 0, 254, 255
_RTN_ANY, _RTN_UNICAST, _RTN_LOCAL = 0, 1, 2
_IFLA_MASTER, _IFLA_PROTINFO, _IFLA_LINKINFO, _NESTED = 10, 12, 18, 0x8000
_IFLA_INFO_KIND, _IFLA_INFO_SLAVE_DATA, _IFLA_BRPORT_MODE = 1, 5, 4
_FAMILIES = {4: socket.AF_INET, 16: socket.AF_INET6}  # by an address's length
_NEIGHBOUR = struct.Struct("=BxHiHBB")
_ROUTE = struct.Struct("=BBBBBBBBI")
_LINK = struct.Struct("=BxHiII")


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
            out = attribute(_RTA_OIF, struct.pack("=i", index(link)))
            if via == LOCAL:
                body = _route(table, prefix, _RT_HOST, _RTN_LOCAL) + out
            else:  # "onlink": the gateway need not be in the link's subnet
                body = _route(table, prefix, flags=_RTNH_ONLINK) + _ip(_RTA_GATEWAY, via) + out
            return Message(_NEW_ROUTE, _REPLACE | _CREATE, body)
        case op.Remove("routes", (table, prefix)):
            return Message(_DEL_ROUTE, 0, _route(table, prefix, _RT_ANY_SCOPE, _RTN_ANY))
        case _:
            return None


def is_failure(message: Message, code: int) -> bool:
    """Whether the errno means failure. Removing a missing entry is not a failure."""
    return code != 0 and not (message.kind in (_DEL_NEIGHBOUR, _DEL_ROUTE) and code in ALREADY_GONE)


def _set_neighbour(family: int, ifindex: int, state: int, flags: int, body: bytes) -> Message:
    return Message(_NEW_NEIGHBOUR, _REPLACE | _CREATE, _NEIGHBOUR.pack(family, 0, ifindex, state, flags, 0) + body)


def _remove_neighbour(family: int, ifindex: int, state: int, flags: int, body: bytes) -> Message:
    return Message(_DEL_NEIGHBOUR, 0, _NEIGHBOUR.pack(family, 0, ifindex, state, flags, 0) + body)


def _route(table: int, prefix: str, scope: int = _RT_UNIVERSE, kind: int = _RTN_UNICAST, flags: int = 0) -> bytes:
    address, _, length = prefix.partition("/")
    head = _ROUTE.pack(socket.AF_INET, int(length), 0, 0, 0, _RTPROT_STATIC, scope, kind, flags)
    return head + _ip(_RTA_DST, address) + attribute(_RTA_TABLE, struct.pack("=I", table))


def _family(address: str) -> int:
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def _ip(kind: int, address: str) -> bytes:
    return attribute(kind, socket.inet_pton(_family(address), address))


def _mac(mac: str) -> bytes:
    return attribute(_NDA_LLADDR, bytes.fromhex(mac.replace(":", "")))


def open_hairpins(bridges: Container[int]) -> None:
    """Enable hairpin mode on the container ports of these bridges. Raises OSError.

    With bridge netfilter on, a packet to a VIP is bridged, not routed, if the chosen task is on the same bridge. If
    that task is the sender, the packet must leave through the port where it entered. That requires hairpin mode.
    """
    mode = attribute(_IFLA_PROTINFO | _NESTED, attribute(_IFLA_BRPORT_MODE, b"\1"))
    with NetlinkSocket() as link:
        closed = list(_closed_ports(link, bridges))
        codes = link.send(
            [Message(_SET_LINK, 0, _LINK.pack(socket.AF_BRIDGE, 0, port, 0, 0) + mode) for port in closed]
        )
    for code in codes:
        if code and code not in ALREADY_GONE:
            raise OSError(code, f"cannot set the options of a bridge port: {os.strerror(code)}")


def _closed_ports(link: NetlinkSocket, bridges: Container[int]) -> Iterator[int]:
    """The container ports of these bridges that have hairpin mode off."""
    for body in link.dump(_GET_LINK, _LINK.pack(socket.AF_UNSPEC, 0, 0, 0, 0)):
        found = dict(attributes(body, _LINK.size))
        if _IFLA_MASTER not in found or struct.unpack("=i", found[_IFLA_MASTER])[0] not in bridges:
            continue
        about = dict(attributes(found.get(_IFLA_LINKINFO, b""), 0))
        mode = dict(attributes(about.get(_IFLA_INFO_SLAVE_DATA, b""), 0)).get(_IFLA_BRPORT_MODE)
        if mode == b"\0" and about.get(_IFLA_INFO_KIND, b"").rstrip(b"\0") == b"veth":
            yield _LINK.unpack_from(body)[2]


# --- reading ---------------------------------------------------------------------------------------------------------


def observe_entries(names: Mapping[int, str], tunnels: Container[str]) -> KernelState:
    """Read the entries of our tunnels and routing tables. `names`: link index → name, for all links."""
    fdb: dict[tuple[str, str], str] = {}
    port_fdb: set[tuple[str, str]] = set()
    neighbours: dict[tuple[str, str], str] = {}
    routes: dict[tuple[int, str], tuple[str, str]] = {}
    with NetlinkSocket() as link:
        for family in (socket.AF_INET, socket.AF_INET6, socket.AF_BRIDGE):
            for body in link.dump(_GET_NEIGHBOUR, _NEIGHBOUR.pack(family, 0, 0, 0, 0, 0)):
                _, _, ifindex, state, flags, _ = _NEIGHBOUR.unpack_from(body)
                name = names.get(ifindex, "")
                if name not in tunnels:
                    continue
                found = dict(attributes(body, _NEIGHBOUR.size))
                mac, address = found.get(_NDA_LLADDR, b"").hex(":"), found.get(_NDA_DST, b"")
                ip = socket.inet_ntop(_FAMILIES[len(address)], address) if len(address) in _FAMILIES else ""
                if family != socket.AF_BRIDGE:
                    if state & _NUD_PERMANENT:
                        neighbours[name, ip] = mac
                elif flags & _NTF_SELF and ip:
                    fdb[name, mac] = ip
                elif _NDA_MASTER in found and state & _NUD_NOARP:
                    port_fdb.add((name, mac))
        for body in link.dump(_GET_ROUTE, _ROUTE.pack(socket.AF_INET, 0, 0, 0, 0, 0, 0, 0, 0)):
            _, length, _, _, _, _, _, kind, _ = _ROUTE.unpack_from(body)
            found = dict(attributes(body, _ROUTE.size))
            (table,) = struct.unpack("=I", found.get(_RTA_TABLE, bytes(4)))
            if is_our_table(table):
                prefix = f"{ipaddress.IPv4Address(found.get(_RTA_DST, bytes(4)))}/{length}"
                via = socket.inet_ntoa(found[_RTA_GATEWAY]) if _RTA_GATEWAY in found else ""
                (ifindex,) = struct.unpack("=i", found.get(_RTA_OIF, bytes(4)))
                routes[table, prefix] = (LOCAL if kind == _RTN_LOCAL else via, names.get(ifindex, ""))
    return KernelState(fdb=fdb, port_fdb=frozenset(port_fdb), neighbours=neighbours, routes=routes)
