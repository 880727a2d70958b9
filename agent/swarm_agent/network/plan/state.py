"""What a host's engine and kernel hold for us, as plain data.

A plan is the `KernelState` that we want, an observation is the one that is there. Entries have the kernel's own keys,
so a difference is a comparison of dictionaries. Links have names, because numbers change when a link is made anew.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from typing import Any


@dataclass(frozen=True, slots=True)
class EngineNetwork:
    """A bridge network of the host's engine that stands for a cluster network. All but `name` must match."""

    network_id: str
    name: str
    bridge: str
    subnet: str
    gateway: str
    ip_range: str
    mtu: int
    internal: bool = False
    subnet6: str = ""  # "" without IPv6
    gateway6: str = ""
    ip_range6: str = ""


@dataclass(frozen=True, slots=True)
class Bridge:
    """The link of an engine network. Addresses are CIDR; `address6` is "" without IPv6."""

    mac: str
    address: str
    address6: str = ""
    mtu: int = field(default=0, compare=False)  # of a link that is made anew


@dataclass(frozen=True, slots=True)
class Vxlan:
    """A tunnel link: the port of a bridge, or the routed mesh tunnel (without `bridge`, with own MAC and address)."""

    vni: int
    port: int
    local: str  # source address; "": the kernel chooses
    mtu: int
    bridge: str = ""
    mac: str = ""
    address: str = ""  # CIDR
    proxy: bool = True  # answers ARP from its neighbour entries


@dataclass(frozen=True, slots=True)
class WireGuard:
    """The link between hosts for encrypted networks. `key` is public, base64; `address` is CIDR."""

    key: str
    port: int
    mtu: int
    address: str


@dataclass(frozen=True, slots=True, order=True)
class Rule:
    """Packets with this mark use this routing table; with `port`, those that this host itself sends there over UDP;
    with `last`, those that no other table has a route for."""

    mark: int
    mask: int
    table: int
    port: int = 0
    last: bool = False


Chain = tuple[str, ...]  # rules as iptables-save prints them, without "-A NAME "
ChainKey = tuple[str, str]  # table, chain; tables of ip6tables end in IPV6
IPV6 = "6"  # behind a table's name ("nat6"): it is ip6tables'


@dataclass(frozen=True, slots=True, order=True)
class Jump:
    """A rule in a chain that is not ours, always its first, which leads into one of ours.

    When the host has no chain `parent`, `fallback` is used (DOCKER-USER, else FORWARD).
    """

    table: str
    parent: str
    target: str
    fallback: str = ""


@dataclass(frozen=True, slots=True)
class Timeouts:
    """Seconds after which IPVS forgets a silent connection: established TCP, TCP being closed, UDP."""

    tcp: int
    tcp_fin: int
    udp: int


Destination = tuple[int, str, int]  # IPVS service (its packet mark), address and port of a task (port 0: as asked for)


@dataclass(frozen=True, slots=True)
class KernelState:
    networks: Mapping[str, EngineNetwork] = field(default_factory=dict)  # by network id
    bridges: Mapping[str, Bridge] = field(default_factory=dict)  # by link
    vxlans: Mapping[str, Vxlan] = field(default_factory=dict)  # by link
    fdb: Mapping[tuple[str, str], str] = field(default_factory=dict)  # (vxlan link, MAC) → underlay address
    port_fdb: frozenset[tuple[str, str]] = frozenset()  # (vxlan link, MAC): the bridge finds this MAC behind the link
    neighbours: Mapping[tuple[str, str], str] = field(default_factory=dict)  # (link, address) → MAC
    routes: Mapping[tuple[int, str], tuple[str, str]] = field(default_factory=dict)  # (table, prefix) → (via, link)
    rules: frozenset[Rule] = frozenset()
    sysctls: Mapping[str, str] = field(default_factory=dict)  # path under /proc/sys → value
    chains: Mapping[ChainKey, Chain] = field(default_factory=dict)
    jumps: frozenset[Jump] = frozenset()
    services: Mapping[int, str] = field(default_factory=dict)  # IPVS: packet mark → scheduler
    destinations: Mapping[Destination, int] = field(default_factory=dict)  # IPVS: weight (0: no new connections)
    timeouts: Timeouts | None = None  # IPVS: None leaves them as they are
    wireguards: Mapping[str, WireGuard] = field(default_factory=dict)  # by link
    sealed: Mapping[tuple[str, str], str] = field(default_factory=dict)  # (link, a host's public key) → its underlay

    def __or__(self, other: KernelState) -> KernelState:
        """All entries of both states; where both have one, that of `other`."""
        values: dict[str, Any] = {}
        for one in fields(self):
            mine, others = getattr(self, one.name), getattr(other, one.name)
            values[one.name] = mine | others if mine and others else mine or others
        return KernelState(**values)


@dataclass(frozen=True, slots=True)
class KernelPlan:
    """What a host should hold, and why something could not be planned (for the log)."""

    state: KernelState
    problems: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Answers:
    """Entries whose answers come from this address (a task's), of one protocol or of all ("").

    `closed`: only TCP connections that this host has balanced to the address and that have ended.
    """

    ip: str
    protocol: str = ""
    closed: bool = False


@dataclass(frozen=True, slots=True)
class SentTo:
    """Entries of packets sent to this port of any IPv4 address (ip ""), or to this address (port 0)."""

    protocol: str
    port: int = 0
    ip: str = ""


Selection = Answers | SentTo
