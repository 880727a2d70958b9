"""Links, their addresses, and routing rules of this network namespace.

Functions raise OSError if the kernel rejects a request. Layout: linux/if_link.h, if_addr.h, fib_rules.h. Blocking;
runs in a worker thread.
"""

from __future__ import annotations

import socket
import struct
import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Self

from swarm_agent.netlink import Message, NetlinkSocket, attribute, attributes

_NEW_LINK, _DEL_LINK, _GET_LINK, _SET_LINK = 16, 17, 18, 19
_NEW_ADDRESS, _DEL_ADDRESS, _GET_ADDRESS = 20, 21, 22
_GET_ROUTE = 26
_NEW_RULE, _DEL_RULE, _GET_RULE = 32, 33, 34
_REPLACE, _EXCLUSIVE, _CREATE = 0x100, 0x200, 0x400

_UP, _LOOPBACK = 0x1, 0x8
_MAC, _NAME, _MTU, _PEER, _MASTER, _PORT, _INFO, _PEER_NAMESPACE, _IN_NAMESPACE = 1, 3, 4, 5, 10, 12, 18, 37, 46
_KIND, _DATA, _NESTED = 1, 2, 0x8000
_PORT_LEARNING = 8
_VXLAN_ID, _VXLAN_LOCAL, _VXLAN_LEARNING, _VXLAN_PROXY, _VXLAN_PORT = 1, 4, 7, 11, 15

_ADDRESS, _LOCAL, _BROADCAST = 1, 2, 4
NO_CHECK, TENTATIVE = 0x02, 0x40  # address flags: skip duplicate address detection; detection in progress
SCOPE_LINK = 253

_TO_TABLE = 1
_IN_LINK, _PRIORITY, _MARK, _TABLE, _MASK, _PROTOCOL, _PORTS = 3, 6, 10, 15, 16, 22, 24
_DESTINATION, _OUT_LINK = 1, 4  # route attributes

_LINK = struct.Struct("=BxHiII")
_ADDRESS_HEAD = struct.Struct("=BBBBi")
_RULE = struct.Struct("=BBBBBxxBI")
_ROUTE = struct.Struct("=BBBBBBBBI")


@dataclass(frozen=True, slots=True)
class Link:
    index: int
    name: str
    up: bool
    loopback: bool
    mac: str
    mtu: int
    master: int  # the bridge's index; 0 if none
    kind: str
    data: Mapping[int, bytes] = field(default_factory=dict)  # attributes specific to `kind`
    peer: int = 0  # the index of a veth's peer
    namespace: int | None = None  # id of the peer's namespace, as seen from this one; None: this namespace


@dataclass(frozen=True, slots=True)
class VxlanOptions:
    id: int
    port: int
    local: str  # "": the kernel chooses
    learning: bool
    proxy: bool


@dataclass(frozen=True, slots=True)
class Address:
    link: int
    address: str
    length: int
    flags: int = 0

    @classmethod
    def parse(cls, link: int, cidr: str) -> Self:
        address, _, length = cidr.partition("/")
        return cls(link, address, int(length))

    @property
    def cidr(self) -> str:
        return f"{self.address}/{self.length}"


@dataclass(frozen=True, slots=True)
class RoutingRule:
    """A policy routing rule: the packets that it matches and the table that they use."""

    table: int
    priority: int
    mark: int = 0
    mask: int = 0
    port: int = 0  # matches locally generated UDP packets to this port


# --- links -----------------------------------------------------------------------------------------------------------


def links(kernel: NetlinkSocket) -> list[Link]:
    """All links, sorted by index."""
    found = kernel.dump(_GET_LINK, _LINK.pack(socket.AF_UNSPEC, 0, 0, 0, 0))
    return sorted(map(_link, found), key=lambda link: link.index)


def link(kernel: NetlinkSocket, index: int, namespace: int | None = None) -> Link:
    """One link, in this namespace or in the namespace with the given id."""
    there = b"" if namespace is None else attribute(_IN_NAMESPACE, struct.pack("=i", namespace))
    [body] = kernel.ask(Message(_GET_LINK, 0, _LINK.pack(socket.AF_UNSPEC, 0, index, 0, 0) + there))
    return _link(body)


def _link(body: bytes) -> Link:
    _, _, index, flags, _ = _LINK.unpack_from(body)
    found = dict(attributes(body, _LINK.size))
    about = dict(attributes(found.get(_INFO, b""), 0))
    return Link(
        index=index,
        name=_text(found.get(_NAME, b"")),
        up=bool(flags & _UP),
        loopback=bool(flags & _LOOPBACK),
        mac=found.get(_MAC, b"").hex(":"),
        mtu=_number(found.get(_MTU)),
        master=_number(found.get(_MASTER)),
        kind=_text(about.get(_KIND, b"")),
        data=dict(attributes(about.get(_DATA, b""), 0)),
        peer=_number(found.get(_PEER)),
        namespace=_number(found[_PEER_NAMESPACE]) if _PEER_NAMESPACE in found else None,
    )


def add_link(
    kernel: NetlinkSocket, name: str, kind: str, *, mac: str = "", mtu: int = 0, vxlan: VxlanOptions | None = None
) -> int:
    """Create a link and return its index."""
    info = attribute(_KIND, kind.encode())
    if vxlan is not None:
        data = (
            attribute(_VXLAN_ID, struct.pack("=I", vxlan.id))
            + attribute(_VXLAN_PORT, struct.pack(">H", vxlan.port))
            + attribute(_VXLAN_LEARNING, bytes([vxlan.learning]))
            + attribute(_VXLAN_PROXY, bytes([vxlan.proxy]))
        )
        if vxlan.local:
            data += attribute(_VXLAN_LOCAL, socket.inet_aton(vxlan.local))
        info += attribute(_DATA | _NESTED, data)
    body = attribute(_NAME, name.encode() + b"\0") + _mac(mac) + attribute(_INFO | _NESTED, info)
    if mtu:
        body += attribute(_MTU, struct.pack("=I", mtu))
    head = _LINK.pack(socket.AF_UNSPEC, 0, 0, 0, 0)
    kernel.ask(Message(_NEW_LINK, _CREATE | _EXCLUSIVE, head + body))
    return socket.if_nametoindex(name)


def vxlan_options(found: Link) -> VxlanOptions | None:
    """The link's VXLAN options, or None if it is not a VXLAN tunnel."""
    if found.kind != "vxlan":
        return None
    data = found.data
    return VxlanOptions(
        id=_number(data.get(_VXLAN_ID)),
        port=int.from_bytes(data.get(_VXLAN_PORT, b""), "big"),
        local=socket.inet_ntoa(data[_VXLAN_LOCAL]) if _VXLAN_LOCAL in data else "",
        learning=any(data.get(_VXLAN_LEARNING, b"")),
        proxy=any(data.get(_VXLAN_PROXY, b"")),
    )


def set_link_up(kernel: NetlinkSocket, index: int, *, mac: str = "") -> None:
    """Set a link up, and give it a MAC address."""
    kernel.ask(Message(_SET_LINK, 0, _LINK.pack(socket.AF_UNSPEC, 0, index, _UP, _UP) + _mac(mac)))


def join_bridge(kernel: NetlinkSocket, index: int, bridge: int) -> None:
    """Make a link a port of a bridge."""
    master = attribute(_MASTER, struct.pack("=i", bridge))
    kernel.ask(Message(_SET_LINK, 0, _LINK.pack(socket.AF_UNSPEC, 0, index, 0, 0) + master))


def stop_learning(kernel: NetlinkSocket, index: int) -> None:
    """Disable the bridge's MAC address learning on this port."""
    port = attribute(_PORT | _NESTED, attribute(_PORT_LEARNING, b"\0"))
    kernel.ask(Message(_SET_LINK, 0, _LINK.pack(socket.AF_BRIDGE, 0, index, 0, 0) + port))


def remove_link(kernel: NetlinkSocket, index: int) -> None:
    kernel.ask(Message(_DEL_LINK, 0, _LINK.pack(socket.AF_UNSPEC, 0, index, 0, 0)))


# --- addresses -------------------------------------------------------------------------------------------------------


def addresses(kernel: NetlinkSocket, family: int = socket.AF_UNSPEC) -> Iterator[Address]:
    """The addresses of all links, in the kernel's order."""
    for body in kernel.dump(_GET_ADDRESS, _ADDRESS_HEAD.pack(family, 0, 0, 0, 0)):
        kind, length, flags, _, index = _ADDRESS_HEAD.unpack_from(body)
        found = dict(attributes(body, _ADDRESS_HEAD.size))
        packed = found.get(_LOCAL) or found.get(_ADDRESS)
        if packed and kind in (socket.AF_INET, socket.AF_INET6):
            yield Address(index, socket.inet_ntop(kind, packed), length, flags)


def set_address(kernel: NetlinkSocket, address: Address, *, scope: int = 0, broadcast: str = "") -> None:
    """Add an address to a link, or update its flags if it exists."""
    more = attribute(_BROADCAST, socket.inet_aton(broadcast)) if broadcast else b""
    kernel.ask(Message(_NEW_ADDRESS, _CREATE | _REPLACE, _address(address, scope) + more))


def remove_address(kernel: NetlinkSocket, address: Address) -> None:
    kernel.ask(Message(_DEL_ADDRESS, 0, _address(address)))


def _address(address: Address, scope: int = 0) -> bytes:
    family = socket.AF_INET6 if ":" in address.address else socket.AF_INET
    packed = socket.inet_pton(family, address.address)
    head = _ADDRESS_HEAD.pack(family, address.length, address.flags, scope, address.link)
    return head + attribute(_LOCAL, packed) + attribute(_ADDRESS, packed)


def link_towards(kernel: NetlinkSocket, address: str) -> int:
    """The index of the outgoing link for this IPv4 address."""
    head = _ROUTE.pack(socket.AF_INET, 32, 0, 0, 0, 0, 0, 0, 0)
    [body] = kernel.ask(Message(_GET_ROUTE, 0, head + attribute(_DESTINATION, socket.inet_aton(address))))
    return _number(dict(attributes(body, _ROUTE.size)).get(_OUT_LINK))


# --- rules -----------------------------------------------------------------------------------------------------------


def rules(kernel: NetlinkSocket) -> Iterator[RoutingRule]:
    """The IPv4 rules."""
    for body in kernel.dump(_GET_RULE, _RULE.pack(socket.AF_INET, 0, 0, 0, 0, 0, 0)):
        found = dict(attributes(body, _RULE.size))
        own = _text(found.get(_IN_LINK, b"")) == "lo"
        yield RoutingRule(
            table=_number(found.get(_TABLE)) or body[4],
            priority=_number(found.get(_PRIORITY)),
            mark=_number(found.get(_MARK)),
            mask=_number(found.get(_MASK)),
            port=struct.unpack_from("=H", found[_PORTS])[0] if own and _PORTS in found else 0,
        )


def add_rule(kernel: NetlinkSocket, rule: RoutingRule) -> None:
    kernel.ask(Message(_NEW_RULE, _CREATE | _EXCLUSIVE, _rule(rule)))


def remove_rule(kernel: NetlinkSocket, rule: RoutingRule) -> None:
    kernel.ask(Message(_DEL_RULE, 0, _rule(rule)))


def _rule(rule: RoutingRule) -> bytes:
    body = _RULE.pack(socket.AF_INET, 0, 0, 0, 0, _TO_TABLE, 0)
    values = {_TABLE: rule.table, _PRIORITY: rule.priority, _MARK: rule.mark, _MASK: rule.mask}
    body += b"".join(attribute(kind, struct.pack("=I", value)) for kind, value in values.items() if value)
    if rule.port:
        body += attribute(_IN_LINK, b"lo\0") + attribute(_PROTOCOL, bytes([socket.IPPROTO_UDP]))
        body += attribute(_PORTS, struct.pack("=HH", rule.port, rule.port))
    return body


def _mac(mac: str) -> bytes:
    return attribute(_MAC, bytes.fromhex(mac.replace(":", ""))) if mac else b""


def _text(data: bytes) -> str:
    return data.rstrip(b"\0").decode()


def _number(data: bytes | None) -> int:
    return int.from_bytes(data or b"", sys.byteorder)
