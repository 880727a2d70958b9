"""Our state in a host's engine and kernel, as plain data.

A plan is the desired `KernelState`, and an observation is the actual one. Entries use the kernel's own keys, so a diff
is a comparison of dictionaries. Links are identified by name, because a recreated link gets a new index.
"""

from __future__ import annotations

from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class EngineNetwork:
    """The engine's bridge network for a cluster network.

    Recreating it disconnects its containers, so only the subnets, gateways, bridge and isolation must match the plan.
    """

    network_id: str
    name: str = field(compare=False)
    bridge: str
    subnet: str
    gateway: str
    ip_range: str = field(compare=False)
    mtu: int = field(compare=False)  # of new containers; the engine cannot change it (kernel/mtu.py)
    internal: bool = False
    subnet6: str = ""  # "" without IPv6
    gateway6: str = ""
    ip_range6: str = field(default="", compare=False)
    engine_id: str = field(default="", compare=False)  # "" in a plan
    unprotected: bool = field(default=False, compare=False)  # the engine does not filter what reaches its containers


@dataclass(frozen=True, slots=True)
class Bridge:
    """The link of an engine network. Addresses are CIDR; `address6` is "" without IPv6."""

    mac: str
    address: str
    address6: str = ""
    mtu: int = field(default=0, compare=False)  # used only when the link is recreated
    filtered: bool = False  # iptables sees the packets between its ports, whatever the host's setting is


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
    """The link between hosts for encrypted traffic. `key` is public, base64; `address` is CIDR."""

    key: str
    port: int
    mtu: int
    address: str


@dataclass(frozen=True, slots=True, order=True)
class Rule:
    """A routing rule: packets with this mark, from this `link` ("lo": locally generated), use this table.

    With `port`, it matches only UDP packets to that port. With `skip_to`, the packets continue at that priority.
    """

    priority: int
    table: int
    mark: int = 0
    mask: int = 0
    link: str = ""
    port: int = 0
    skip_to: int = 0
    protected: bool = True  # systemd-networkd leaves it alone


Chain = tuple[str, ...]  # rules as iptables-save prints them, without "-A NAME "
ChainKey = tuple[str, str]  # table, chain; tables of ip6tables end in IPV6
IPV6 = "6"  # suffix of ip6tables table names ("nat6")


@dataclass(frozen=True, slots=True, order=True)
class Jump:
    """A rule at the top of a foreign chain that jumps to one of our chains.

    When the host has no chain `parent`, `fallback` is used (DOCKER-USER, else FORWARD). `match` keeps other packets
    out of our chain; it must be written as iptables-save prints it.
    """

    table: str
    parent: str
    target: str
    fallback: str = ""
    match: str = ""
    is_last: bool = False  # it is added at the end, and may stand anywhere

    @property
    def rule(self) -> str:
        return f"{self.match} -j {self.target}".lstrip()


@dataclass(frozen=True, slots=True)
class Timeouts:
    """Seconds after which IPVS expires an idle connection: established TCP, closing TCP, UDP."""

    tcp: int
    tcp_fin: int
    udp: int


NextHop = tuple[str, ...]  # gateway, link and, if the kernel must not choose it, the source address
Destination = tuple[int, str, int]  # IPVS service (its packet mark), task address, task port (0: unchanged)


@dataclass(slots=True)
class KernelState:
    """Each planner or reader adds its entries. A finished state is never changed."""

    networks: dict[str, EngineNetwork] = field(default_factory=dict)  # by network id
    bridges: dict[str, Bridge] = field(default_factory=dict)  # by link
    vxlans: dict[str, Vxlan] = field(default_factory=dict)  # by link
    fdb: dict[tuple[str, str], str] = field(default_factory=dict)  # (vxlan link, MAC) → underlay address
    port_fdb: set[tuple[str, str]] = field(default_factory=set)  # (vxlan link, MAC) in the bridge's own table
    neighbours: dict[tuple[str, str], str] = field(default_factory=dict)  # (link, address) → MAC
    routes: dict[tuple[int, str], NextHop] = field(default_factory=dict)  # by (table, prefix)
    rules: set[Rule] = field(default_factory=set)
    sysctls: dict[str, str] = field(default_factory=dict)  # path under /proc/sys → value
    chains: dict[ChainKey, Chain] = field(default_factory=dict)
    jumps: set[Jump] = field(default_factory=set)
    services: dict[int, str] = field(default_factory=dict)  # IPVS: packet mark → scheduler
    destinations: dict[Destination, int] = field(default_factory=dict)  # IPVS: weight (0: no new connections)
    timeouts: Timeouts | None = None  # IPVS: None leaves them as they are
    wireguards: dict[str, WireGuard] = field(default_factory=dict)  # by link
    wireguard_peers: dict[tuple[str, str], str] = field(default_factory=dict)  # (link, public key) → underlay
    problems: list[str] = field(default_factory=list)  # why parts of a plan are missing, for the log

    def append(self, table: str, chain: str, *rules: str) -> None:
        """Add rules at the end of a chain, which need not exist yet."""
        self.chains[table, chain] = (*self.chains.get((table, chain), ()), *rules)


@dataclass(frozen=True, slots=True)
class RepliesFrom:
    """Selects conntrack entries whose replies come from this task or VIP, for one protocol or all ("").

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
