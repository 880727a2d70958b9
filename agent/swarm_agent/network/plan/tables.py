"""The inputs of the plan: the cluster's tables as this host sees them, and facts about the host itself."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from swarm_agent.model.network.addresses import DEFAULT_DATA_PATH_PORT, ip_of, mac_of
from swarm_agent.model.network.dualstack import DualStack, dual_stack
from swarm_agent.model.network.rows import EndpointRow, PeerRow, PortRow
from swarm_agent.model.objects import Network
from swarm_agent.model.report.encryption_stages import EncryptionStage

from .names import RULE_PRIORITY, VXLAN_OVERHEAD, WIREGUARD_OVERHEAD

VNI_OPTION = "com.docker.network.driver.overlay.vxlanid_list"


class NetworkUnavailable(Exception):
    """A task's network cannot be used on this host (yet); the text says why."""


@dataclass(frozen=True, slots=True)
class NetworkTables:
    """One view of the cluster. Lists may be in any order; the plan does not depend on it.

    networks   cluster networks that this host must have (model.session.Welcome.networks)
    own        network id → this host's own address on it, "10.0.0.2/24" (Node.attachments)
    hosts      node id → underlay IPv4 address of every host that is considered alive, including this one
    endpoints  (owner's node id, row) of every visible endpoint row, own ones included
    peers      (owner's node id, row) of every visible peer row
    members    address → name of each host that this one must reach, also of those that seem dead
    router     whether this host is a router, whose ports no published port may take
    unreached  addresses of the tasks behind a broken path; balancers use them only if they have no others
    encryption the stage of the cluster's encryption
    lone_ports the ports in host mode of this host's tasks that have no cluster network, and so no row
    """

    networks: Sequence[Network] = ()
    own: Mapping[str, str] = field(default_factory=dict)
    hosts: Mapping[str, str] = field(default_factory=dict)
    endpoints: Sequence[tuple[str, EndpointRow]] = ()
    peers: Sequence[tuple[str, PeerRow]] = ()
    members: Mapping[str, str] = field(default_factory=dict)
    router: bool = False
    unreached: frozenset[str] = frozenset()
    encryption: EncryptionStage = EncryptionStage.OFF
    lone_ports: Sequence[PortRow] = ()

    @property
    def ingress_id(self) -> str:
        return next((network.id for network in self.networks if network.spec.ingress), "")


@dataclass(frozen=True, slots=True)
class Ipv6Limitations:
    """Why a host does not support IPv6 networks, IPv6 VIPs or ip6tables rules. "" means supported."""

    ipv6: str = ""
    vips: str = ""
    rules: str = ""


class HeldPort(NamedTuple):
    """A port on which `holder` must stay reachable at this IPv4 address, or at all addresses if that is ""."""

    protocol: str
    number: int
    address: str
    holder: str = "the agent"


@dataclass(frozen=True, slots=True)
class HostFacts:
    """The facts about this host that the plan depends on."""

    node_id: str
    underlay: str
    mtu: int = 1500  # of the link that has the underlay address
    port: int = DEFAULT_DATA_PATH_PORT  # VXLAN port
    lacking: Ipv6Limitations = Ipv6Limitations()
    key: str = ""  # public WireGuard key, base64; "" if the host has no WireGuard
    behind_nat: bool = False  # the other hosts reach this one at `underlay`, but no link has it
    balancer: str = "iptables"  # or "ipvs"
    held: tuple[HeldPort, ...] = ()
    priority: int = RULE_PRIORITY  # of our first routing rule
    firewalld: bool = False  # whether firewalld filters packets in a table of its own
    strict_paths: bool = False  # whether conf.all.rp_filter is 1
    refused: Mapping[str, str] = field(default_factory=dict)  # network id → why this host must not have it
    can_filter_bridges: bool = True  # whether br_netfilter is loaded
    engine_nftables: bool = False  # whether the engine's firewall backend is nftables
    engine_subnets: tuple[str, ...] = ()  # IPv4, of the engine's other bridge networks; read only with that backend
    host_links: tuple[tuple[str, str], ...] = ()  # other hosts' addresses, with the link that the route to each takes

    @property
    def source(self) -> str:
        """The source address of tunnels; "" leaves the choice to the kernel."""
        return "" if self.behind_nat else self.underlay

    def tunnel_port(self, *, encrypted: bool) -> int:
        """The VXLAN port. The port of encrypted networks never appears on the wire, because they use WireGuard."""
        return self.port - 1 if encrypted else self.port

    def tunnel_mtu(self, *, encrypted: bool) -> int:
        return self.mtu - (WIREGUARD_OVERHEAD if encrypted else 0) - VXLAN_OVERHEAD


def own_peer_rows(own: Mapping[str, str], key: str = "") -> list[PeerRow]:
    """The peer rows that this host gossips, one for each of its networks. `key` is its public WireGuard key."""
    return [PeerRow(network_id, ip_of(cidr), mac_of(cidr), key) for network_id, cidr in sorted(own.items())]


def duals_of(networks: Iterable[Network]) -> dict[str, DualStack]:
    """The networks that have IPv6, by id."""
    return {network.id: dual for network in networks if (dual := dual_stack(network)) is not None}


def vni_of(network: Network) -> int:
    """The VXLAN id that the manager assigned to the network, or 0 if it has none yet."""
    first = network.driver_state.options.get(VNI_OPTION, "").partition(",")[0]
    return int(first) if first.isdecimal() and 0 < int(first) < 1 << 24 else 0
