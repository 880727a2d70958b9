"""Reads the links and addresses of this network namespace, and creates our bridges and tunnels.

Functions raise OSError if the kernel rejects a request. Layout: linux/if_link.h, if_addr.h. Blocking; runs in a
worker thread.
"""

from __future__ import annotations

import errno
import ipaddress
import socket
import struct
from collections import defaultdict
from collections.abc import Container, Iterable, Iterator, Mapping
from dataclasses import dataclass

from swarm_agent.network.plan.names import BRIDGE_PREFIX, MESH_LINK, VXLAN_PREFIX, WIREGUARD_LINK
from swarm_agent.network.plan.state import Bridge, KernelState, Vxlan, WireGuard
from swarm_agent.system import netlink
from swarm_agent.system.netlink import Attributes, Fields, NetlinkSocket, ip_bytes, mac_bytes, pack

ALREADY_GONE = (errno.ENOENT, errno.ESRCH, errno.ENODEV, errno.EADDRNOTAVAIL)
_NEW_LINK, _DEL_LINK, _GET_LINK, _SET_LINK = 16, 17, 18, 19
_NEW_ADDRESS, _DEL_ADDRESS, _GET_ADDRESS = 20, 21, 22

_UP, _LOOPBACK = 0x1, 0x8
_MAC, _NAME, _MTU, _PEER, _MASTER, _PORT, _INFO, _PEER_NAMESPACE, _IN_NAMESPACE = 1, 3, 4, 5, 10, 12, 18, 37, 46
_KIND, _DATA, _PORT_DATA = 1, 2, 5
_PORT_HAIRPIN, _PORT_LEARNING = 4, 8
_BRIDGE_FILTERED = 36  # IFLA_BR_NF_CALL_IPTABLES; kernels without bridge netfilter ignore it
_VXLAN_ID, _VXLAN_LOCAL, _VXLAN_LEARNING, _VXLAN_PROXY, _VXLAN_PORT = 1, 4, 7, 11, 15

_ADDRESS, _LOCAL, _LABEL, _BROADCAST = 1, 2, 3, 4
_FLOATING = b"swarm-floating\0"  # the label that our keepalived gives its address
_NO_CHECK, _TENTATIVE = 0x02, 0x40  # address flags: skip duplicate address detection; detection in progress
_SCOPE_LINK = 253
_UPSERT = netlink.CREATE | netlink.REPLACE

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
    found: Attributes  # all attributes

    @property
    def other_end(self) -> tuple[int, int] | None:
        """For a veth that leads into another namespace: that namespace's id, and the other end's index there."""
        if self.kind != "veth" or not self.found.number(_PEER) or _PEER_NAMESPACE not in self.found:
            return None
        return self.found.number(_PEER_NAMESPACE), self.found.number(_PEER)


@dataclass(frozen=True, slots=True)
class Address:
    link: int
    address: str
    cidr: str
    flags: int
    floats: bool = False  # the routers' floating address, which is not this host's own


# --- reading ---------------------------------------------------------------------------------------------------------


def index_of(name: str) -> int:
    """A link's index, or 0 if it does not exist."""
    try:
        return socket.if_nametoindex(name)
    except OSError:
        return 0


def indexes(names: Iterable[str]) -> set[int]:
    """The indexes of those links that exist."""
    return set(map(index_of, names)) - {0}


def links(kernel: NetlinkSocket) -> list[Link]:
    """All links, sorted by index."""
    return sorted(map(_link, kernel.dump(_GET_LINK, _head())), key=lambda link: link.index)


def get_link(kernel: NetlinkSocket, index: int, namespace: int | None = None) -> Link:
    """One link, in this namespace or in the namespace with the given id."""
    [body] = kernel.ask(_GET_LINK, _head(index) + pack({_IN_NAMESPACE: namespace}))
    return _link(body)


def _link(body: bytes) -> Link:
    _, _, index, flags, _ = _LINK.unpack_from(body)
    found = Attributes(body, _LINK.size)
    return Link(
        index=index,
        name=found.text(_NAME),
        up=bool(flags & _UP),
        loopback=bool(flags & _LOOPBACK),
        mac=found[_MAC].hex(":"),
        mtu=found.number(_MTU),
        master=found.number(_MASTER),
        kind=found.nested(_INFO).text(_KIND),
        found=found,
    )


def addresses(kernel: NetlinkSocket, family: int = socket.AF_UNSPEC) -> Iterator[Address]:
    """The addresses of all links, in the kernel's order."""
    for body in kernel.dump(_GET_ADDRESS, _ADDRESS_HEAD.pack(family, 0, 0, 0, 0)):
        kind, length, flags, _, index = _ADDRESS_HEAD.unpack_from(body)
        found = Attributes(body, _ADDRESS_HEAD.size)
        address = found.ip(_LOCAL) or found.ip(_ADDRESS)
        if address and kind in (socket.AF_INET, socket.AF_INET6):
            yield Address(index, address, f"{address}/{length}", flags, found[_LABEL] == _FLOATING)


def observe(kernel: NetlinkSocket, there: KernelState, wanted: Mapping[str, Bridge]) -> dict[int, str]:
    """Add our links, except for WireGuard's key and port. Returns the names of all links, by index.

    A bridge is reported with the `wanted` addresses if they are among its addresses. A tunnel that is down or has
    MAC learning enabled is reported with VNI 0.
    """
    present = links(kernel)
    names = {link.index: link.name for link in present}
    cidrs = defaultdict(list)
    for address in addresses(kernel):
        cidrs[address.link].append(address.cidr)
    for link in present:
        own = cidrs[link.index]
        first = next((cidr for cidr in own if ":" not in cidr), "")
        if link.name.startswith(BRIDGE_PREFIX):
            bridge = wanted.get(link.name, Bridge("", ""))
            cidr = bridge.address if bridge.address in own else first
            cidr6 = bridge.address6 if bridge.address6 in own else ""
            filtered = bridge.filtered and link.found.nested(_INFO).nested(_DATA)[_BRIDGE_FILTERED] != b"\0"
            there.bridges[link.name] = Bridge(link.mac, cidr if link.up else "", cidr6, filtered=filtered)
        elif link.name.startswith(VXLAN_PREFIX) or link.name == MESH_LINK:
            there.vxlans[link.name] = _vxlan(link, names.get(link.master, ""), first)
        elif link.name == WIREGUARD_LINK:
            there.wireguards[link.name] = WireGuard("", 0, link.mtu, first if link.up else "")
    return names


def _vxlan(link: Link, bridge: str, address: str) -> Vxlan:
    data = link.found.nested(_INFO).nested(_DATA) if link.kind == "vxlan" else Attributes(b"")
    return Vxlan(
        vni=data.number(_VXLAN_ID) if link.up and not data.number(_VXLAN_LEARNING) else 0,
        port=int.from_bytes(data[_VXLAN_PORT], "big"),
        local=data.ip(_VXLAN_LOCAL),
        mtu=link.mtu,
        bridge=bridge,
        mac=link.mac if link.name == MESH_LINK else "",
        address=address if link.name == MESH_LINK else "",
        proxy=bool(data.number(_VXLAN_PROXY)),
    )


# --- writing ---------------------------------------------------------------------------------------------------------


def add_link(
    kernel: NetlinkSocket, name: str, kind: str, *, mac: str = "", mtu: int = 0, data: Fields | None = None
) -> int:
    """Create a link and return its index. `data`: attributes specific to `kind`."""
    info: Fields = {_KIND: kind.encode(), _DATA: data}
    body = _head() + pack({_NAME: name, _MAC: mac_bytes(mac) or None, _INFO: info, _MTU: mtu or None})
    kernel.ask(_NEW_LINK, body, netlink.CREATE | netlink.EXCLUSIVE)
    return socket.if_nametoindex(name)


def remove_link(kernel: NetlinkSocket, name: str) -> None:
    kernel.ask(_DEL_LINK, _head() + pack({_NAME: name}))


def set_mtu(kernel: NetlinkSocket, index: int, mtu: int) -> None:
    kernel.ask(_SET_LINK, _head(index) + pack({_MTU: mtu}))


def start_tunnel(kernel: NetlinkSocket, index: int, cidr: str) -> None:
    """Set a tunnel up. `cidr`: its link-local address, or ""."""
    if cidr:
        kernel.ask(_NEW_ADDRESS, _address(index, cidr, scope=_SCOPE_LINK), _UPSERT)
    kernel.ask(_SET_LINK, _head(index, flags=_UP))


def add_vxlan(kernel: NetlinkSocket, name: str, vxlan: Vxlan) -> None:
    """Create a VXLAN tunnel. Neither the tunnel nor its bridge port learns MAC addresses."""
    data: Fields = {
        _VXLAN_ID: vxlan.vni,
        _VXLAN_PORT: vxlan.port.to_bytes(2, "big"),
        _VXLAN_LEARNING: b"\0",
        _VXLAN_PROXY: bytes([vxlan.proxy]),
        _VXLAN_LOCAL: ip_bytes(vxlan.local) if vxlan.local else None,
    }
    index = add_link(kernel, name, "vxlan", mac=vxlan.mac, mtu=vxlan.mtu, data=data)
    if vxlan.bridge:
        kernel.ask(_SET_LINK, _head(index) + pack({_MASTER: socket.if_nametoindex(vxlan.bridge)}))
        kernel.ask(_SET_LINK, _head(index, socket.AF_BRIDGE) + pack({_PORT: {_PORT_LEARNING: b"\0"}}))
    start_tunnel(kernel, index, vxlan.address)


def set_bridge(kernel: NetlinkSocket, name: str, bridge: Bridge) -> None:
    """Set a bridge up with its addresses. Recreate it if another program deleted it."""
    existing = index_of(name)
    index = existing or add_link(kernel, name, "bridge", mac=bridge.mac, mtu=bridge.mtu)
    kernel.ask(_SET_LINK, _head(index, flags=_UP) + pack({_MAC: mac_bytes(bridge.mac)}))
    if bridge.filtered:
        kernel.ask(_NEW_LINK, _head(index) + pack({_INFO: {_KIND: b"bridge", _DATA: {_BRIDGE_FILTERED: b"\1"}}}))
    subnet = ipaddress.IPv4Interface(bridge.address).network
    broadcast = pack({_BROADCAST: subnet.broadcast_address.packed})
    kernel.ask(_NEW_ADDRESS, _address(index, bridge.address) + broadcast, _UPSERT)
    if bridge.address6:
        # This address is unique, so skip duplicate address detection. If the engine has already started the
        # detection, only removing the address stops it.
        for found in list(addresses(kernel, socket.AF_INET6)):
            if (found.link, found.cidr) == (index, bridge.address6) and found.flags & _TENTATIVE:
                kernel.ask(_DEL_ADDRESS, _address(index, bridge.address6))
        kernel.ask(_NEW_ADDRESS, _address(index, bridge.address6, _NO_CHECK), _UPSERT)
    if not existing:
        _reattach_containers(kernel, index, subnet)


def _reattach_containers(kernel: NetlinkSocket, bridge: int, subnet: ipaddress.IPv4Network) -> None:
    """Attach the host ends of the containers' veth pairs to the recreated bridge.

    The MAC of the container's end encodes the container's address (model.network.addresses).
    """
    for link in links(kernel):
        if not link.master and link.other_end:
            namespace, peer = link.other_end
            mac = get_link(kernel, peer, namespace).found[_MAC]
            if mac.startswith(b"\x02\x42") and ipaddress.IPv4Address(mac[2:]) in subnet:
                kernel.ask(_SET_LINK, _head(link.index) + pack({_MASTER: bridge}))


def open_hairpins(kernel: NetlinkSocket, bridges: Container[int]) -> None:
    """Enable hairpin mode on the container ports of these bridges.

    With bridge netfilter on, a packet to a VIP is bridged, not routed, if the chosen task is on the same bridge. If
    that task is the sender, the packet must leave through the port where it entered. That requires hairpin mode.
    """
    for link in links(kernel):
        ours = link.kind == "veth" and link.master in bridges
        if ours and link.found.nested(_INFO).nested(_PORT_DATA)[_PORT_HAIRPIN] == b"\0":
            try:
                kernel.ask(_SET_LINK, _head(link.index, socket.AF_BRIDGE) + pack({_PORT: {_PORT_HAIRPIN: b"\1"}}))
            except OSError as error:
                if error.errno not in ALREADY_GONE:
                    raise OSError(error.errno, f"cannot set the options of a bridge port: {error.strerror}") from None


def _head(index: int = 0, family: int = socket.AF_UNSPEC, flags: int = 0) -> bytes:
    return _LINK.pack(family, 0, index, flags, flags)


def _address(index: int, cidr: str, flags: int = 0, scope: int = 0) -> bytes:
    ip, _, length = cidr.partition("/")
    head = _ADDRESS_HEAD.pack(netlink.family_of(ip), int(length), flags, scope, index)
    return head + pack({_LOCAL: ip_bytes(ip), _ADDRESS: ip_bytes(ip)})
