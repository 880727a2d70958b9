"""Our state in a host's engine and kernel, as plain data.

A plan is the desired `KernelState`, and an observation is the actual one. Entries use the kernel's own keys, so a diff
is a comparison of dictionaries. Links are identified by name, because a recreated link gets a new index.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from typing import Any


@dataclass(frozen=True, slots=True)
class EngineNetwork:
    """The engine's bridge network for a cluster network. All fields except diff.CHOSEN_ONCE must match the plan."""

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
    mtu: int = field(default=0, compare=False)  # used only when the link is recreated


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
    """A routing rule: packets with this mark use this table. With `port`, it matches locally generated UDP packets to
    that port. With `last`, it matches packets that no other table routes."""

    mark: int
    mask: int
    table: int
    port: int = 0
    last: bool = False


Chain = tuple[str, ...]  # rules as iptables-save prints them, without "-A NAME "
ChainKey = tuple[str, str]  # table, chain; tables of ip6tables end in IPV6
IPV6 = "6"  # suffix of ip6tables table names ("nat6")


@dataclass(frozen=True, slots=True, order=True)
class Jump:
    """A rule at the top of a foreign chain that jumps to one of our chains.

    When the host has no chain `parent`, `fallback` is used (DOCKER-USER, else FORWARD).
    """

    table: str
    parent: str
    target: str
    fallback: str = ""


@dataclass(frozen=True, slots=True)
class Timeouts:
    """Seconds after which IPVS expires an idle connection: established TCP, closing TCP, UDP."""

    tcp: int
    tcp_fin: int
    udp: int


Destination = tuple[int, str, int]  # IPVS service (its packet mark), task address, task port (0: unchanged)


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
    wireguard_peers: Mapping[tuple[str, str], str] = field(default_factory=dict)  # (link, public key) → underlay

    def __or__(self, other: KernelState) -> KernelState:
        """The union of both states. On conflict, `other` wins."""
        values: dict[str, Any] = {}
        for one in fields(self):
            mine, others = getattr(self, one.name), getattr(other, one.name)
            values[one.name] = mine | others if mine and others else mine or others
        return KernelState(**values)


@dataclass(frozen=True, slots=True)
class KernelPlan:
    """A host's desired state, and the reasons why parts could not be planned (for the log)."""

    state: KernelState
    problems: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class RepliesFrom:
    """Selects conntrack entries whose replies come from this task address, for one protocol or all ("").

    `closed`: only TCP connections that this host has balanced to the address and that have ended.
    """

    ip: str
    protocol: str = ""
    closed: bool = False


@dataclass(frozen=True, slots=True)
class SentTo:
    """Selects conntrack entries for packets to this port on any IPv4 address (ip ""), or to this address (port 0)."""

    protocol: str
    port: int = 0
    ip: str = ""


Selection = RepliesFrom | SentTo
