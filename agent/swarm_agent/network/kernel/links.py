"""The links of this network namespace, their addresses and their options as bridge ports.

Functions raise OSError if the kernel rejects a request. Layout: linux/if_link.h, if_addr.h. Blocking; runs in a
worker thread.
"""

from __future__ import annotations

import errno
import os
import socket
import struct
from collections.abc import Container, Iterator, Mapping
from dataclasses import dataclass

from swarm_agent.netlink import (
    CREATE,
    EXCLUSIVE,
    REPLACE,
    Message,
    NetlinkSocket,
    attribute,
    attribute_map,
    integer,
    nested,
    u32,
)
from swarm_agent.network.plan.state import Vxlan

ALREADY_GONE = (errno.ENOENT, errno.ESRCH, errno.ENODEV, errno.EADDRNOTAVAIL)
_NEW_LINK, _DEL_LINK, _GET_LINK, _SET_LINK = 16, 17, 18, 19
_NEW_ADDRESS, _DEL_ADDRESS, _GET_ADDRESS = 20, 21, 22

_UP, _LOOPBACK = 0x1, 0x8
_MAC, _NAME, _MTU, _PEER, _MASTER, _PORT, _INFO, _PEER_NAMESPACE, _IN_NAMESPACE = 1, 3, 4, 5, 10, 12, 18, 37, 46
_KIND, _DATA, _PORT_DATA = 1, 2, 5
_PORT_HAIRPIN, _PORT_LEARNING = 4, 8
_VXLAN_ID, _VXLAN_LOCAL, _VXLAN_LEARNING, _VXLAN_PROXY, _VXLAN_PORT = 1, 4, 7, 11, 15

_ADDRESS, _LOCAL, _BROADCAST = 1, 2, 4
NO_CHECK, TENTATIVE = 0x02, 0x40  # address flags: skip duplicate address detection; detection in progress
SCOPE_LINK = 253

_LINK = struct.Struct("=BxHiII")
_ADDRESS_HEAD = struct.Struct("=BBBBi")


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
    data: Mapping[int, bytes]  # attributes specific to `kind`
    peer: int  # the index of a veth's peer
    namespace: int | None  # id of the peer's namespace, as seen from this one; None: this namespace


@dataclass(frozen=True, slots=True)
class Address:
    link: int
    address: str
    length: int
    flags: int

    @property
    def cidr(self) -> str:
        return f"{self.address}/{self.length}"


# --- links -----------------------------------------------------------------------------------------------------------


def index_of(name: str) -> int:
    """A link's index, or 0 if it does not exist."""
    try:
        return socket.if_nametoindex(name)
    except OSError:
        return 0


def links(kernel: NetlinkSocket) -> list[Link]:
    """All links, sorted by index."""
    return sorted(map(_link, kernel.dump(_GET_LINK, _head())), key=lambda link: link.index)


def link(kernel: NetlinkSocket, index: int, namespace: int | None = None) -> Link:
    """One link, in this namespace or in the namespace with the given id."""
    there = b"" if namespace is None else u32(_IN_NAMESPACE, namespace)
    [body] = kernel.ask(Message(_GET_LINK, 0, _head(index) + there))
    return _link(body)


def _link(body: bytes) -> Link:
    _, _, index, flags, _ = _LINK.unpack_from(body)
    found = attribute_map(body, _LINK.size)
    about = attribute_map(found.get(_INFO, b""))
    return Link(
        index=index,
        name=_text(found.get(_NAME, b"")),
        up=bool(flags & _UP),
        loopback=bool(flags & _LOOPBACK),
        mac=found.get(_MAC, b"").hex(":"),
        mtu=integer(found.get(_MTU)),
        master=integer(found.get(_MASTER)),
        kind=_text(about.get(_KIND, b"")),
        data=attribute_map(about.get(_DATA, b"")),
        peer=integer(found.get(_PEER)),
        namespace=integer(found[_PEER_NAMESPACE]) if _PEER_NAMESPACE in found else None,
    )


def vxlan_of(found: Link) -> Vxlan | None:
    """The link's VXLAN options, or None if it is not a VXLAN tunnel. A tunnel that is down or learns has VNI 0."""
    if found.kind != "vxlan":
        return None
    data = found.data
    return Vxlan(
        vni=integer(data.get(_VXLAN_ID)) if found.up and not integer(data.get(_VXLAN_LEARNING)) else 0,
        port=int.from_bytes(data.get(_VXLAN_PORT, b""), "big"),
        local=socket.inet_ntoa(data[_VXLAN_LOCAL]) if _VXLAN_LOCAL in data else "",
        mtu=found.mtu,
        proxy=bool(integer(data.get(_VXLAN_PROXY))),
    )


def add_link(kernel: NetlinkSocket, name: str, kind: str, *, mac: str = "", mtu: int = 0, data: bytes = b"") -> int:
    """Create a link and return its index. `data`: attributes specific to `kind`."""
    info = nested(_INFO, attribute(_KIND, kind.encode()), nested(_DATA, data) if data else b"")
    body = _name(name) + _mac(mac) + info + (u32(_MTU, mtu) if mtu else b"")
    kernel.ask(Message(_NEW_LINK, CREATE | EXCLUSIVE, _head() + body))
    return socket.if_nametoindex(name)


def add_vxlan(kernel: NetlinkSocket, name: str, vxlan: Vxlan) -> int:
    """Create a VXLAN tunnel that does not learn MAC addresses, and return its index."""
    data = u32(_VXLAN_ID, vxlan.vni) + attribute(_VXLAN_PORT, struct.pack(">H", vxlan.port))
    data += attribute(_VXLAN_LEARNING, b"\0") + attribute(_VXLAN_PROXY, bytes([vxlan.proxy]))
    if vxlan.local:
        data += attribute(_VXLAN_LOCAL, socket.inet_aton(vxlan.local))
    return add_link(kernel, name, "vxlan", mac=vxlan.mac, mtu=vxlan.mtu, data=data)


def set_link_up(kernel: NetlinkSocket, index: int, *, mac: str = "") -> None:
    """Set a link up, and give it a MAC address."""
    kernel.ask(Message(_SET_LINK, 0, _head(index, flags=_UP) + _mac(mac)))


def remove_link(kernel: NetlinkSocket, name: str) -> None:
    kernel.ask(Message(_DEL_LINK, 0, _head() + _name(name)))


def _head(index: int = 0, family: int = socket.AF_UNSPEC, flags: int = 0) -> bytes:
    return _LINK.pack(family, 0, index, flags, flags)


def _name(name: str) -> bytes:
    return attribute(_NAME, name.encode() + b"\0")


def _mac(mac: str) -> bytes:
    return attribute(_MAC, bytes.fromhex(mac.replace(":", ""))) if mac else b""


def _text(data: bytes) -> str:
    return data.rstrip(b"\0").decode()


# --- bridge ports ----------------------------------------------------------------------------------------------------


def join_bridge(kernel: NetlinkSocket, index: int, bridge: int) -> None:
    """Make a link a port of a bridge."""
    kernel.ask(Message(_SET_LINK, 0, _head(index) + u32(_MASTER, bridge)))


def stop_learning(kernel: NetlinkSocket, index: int) -> None:
    """Disable the bridge's MAC address learning on this port."""
    kernel.ask(_port_option(index, _PORT_LEARNING, b"\0"))


def open_hairpins(bridges: Container[int]) -> None:
    """Enable hairpin mode on the container ports of these bridges.

    With bridge netfilter on, a packet to a VIP is bridged, not routed, if the chosen task is on the same bridge. If
    that task is the sender, the packet must leave through the port where it entered. That requires hairpin mode.
    """
    with NetlinkSocket() as kernel:
        codes = kernel.send([_port_option(port, _PORT_HAIRPIN, b"\1") for port in _closed_ports(kernel, bridges)])
    for code in codes:
        if code and code not in ALREADY_GONE:
            raise OSError(code, f"cannot set the options of a bridge port: {os.strerror(code)}")


def _closed_ports(kernel: NetlinkSocket, bridges: Container[int]) -> Iterator[int]:
    """The container ports of these bridges that have hairpin mode off."""
    for body in kernel.dump(_GET_LINK, _head()):
        found = attribute_map(body, _LINK.size)
        if integer(found.get(_MASTER)) in bridges:
            about = attribute_map(found.get(_INFO, b""))
            mode = attribute_map(about.get(_PORT_DATA, b"")).get(_PORT_HAIRPIN)
            if mode == b"\0" and _text(about.get(_KIND, b"")) == "veth":
                yield _LINK.unpack_from(body)[2]


def _port_option(index: int, option: int, value: bytes) -> Message:
    return Message(_SET_LINK, 0, _head(index, socket.AF_BRIDGE) + nested(_PORT, attribute(option, value)))


# --- addresses -------------------------------------------------------------------------------------------------------


def addresses(kernel: NetlinkSocket, family: int = socket.AF_UNSPEC) -> Iterator[Address]:
    """The addresses of all links, in the kernel's order."""
    for body in kernel.dump(_GET_ADDRESS, _ADDRESS_HEAD.pack(family, 0, 0, 0, 0)):
        kind, length, flags, _, index = _ADDRESS_HEAD.unpack_from(body)
        found = attribute_map(body, _ADDRESS_HEAD.size)
        packed = found.get(_LOCAL) or found.get(_ADDRESS)
        if packed and kind in (socket.AF_INET, socket.AF_INET6):
            yield Address(index, socket.inet_ntop(kind, packed), length, flags)


def set_address(
    kernel: NetlinkSocket, index: int, cidr: str, *, flags: int = 0, scope: int = 0, broadcast: str = ""
) -> None:
    """Add an address to a link, or update its flags if it exists."""
    more = attribute(_BROADCAST, socket.inet_aton(broadcast)) if broadcast else b""
    kernel.ask(Message(_NEW_ADDRESS, CREATE | REPLACE, _address(index, cidr, flags, scope) + more))


def remove_address(kernel: NetlinkSocket, index: int, cidr: str) -> None:
    kernel.ask(Message(_DEL_ADDRESS, 0, _address(index, cidr)))


def _address(index: int, cidr: str, flags: int = 0, scope: int = 0) -> bytes:
    address, _, length = cidr.partition("/")
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    packed = socket.inet_pton(family, address)
    head = _ADDRESS_HEAD.pack(family, int(length), flags, scope, index)
    return head + attribute(_LOCAL, packed) + attribute(_ADDRESS, packed)
