"""The iptables rules around the balancer: marks, zones, source addresses, forwarding (pure).

The path of a mesh connection from client C through entry host E to task T on host H:

    E  the balancer       a published port: changes the destination to T, sets PUBLISHED_BIT on packet and connection
    E  routing            marked packets to T go through the mesh tunnel to H (table PUBLISH_TABLE), source still C
    H  PREROUTING raw     from E's MAC: uses E's conntrack zone, so that C can use one source port for two entry hosts
    H  PREROUTING mangle  from E's MAC: stores E's number in the connection's mark
    H  bridge             to T; T replies to C through its default route, which leads to a bridge of H
    H  PREROUTING mangle  a reply: copies E's number from the connection's mark to the packet's
    H  routing            that mark routes it through the tunnel to E, which undoes the DNAT and sends to C

From the tunnel, a host accepts only replies and new connections to the published ports of its own tasks. It accepts
VXLAN packets, for the mesh and for all overlay networks, only from the cluster's hosts.

A source address is rewritten only if the reply would take another path, that is, if it belongs to a host or an overlay
network. The tunnel has an unused link-local address, because the kernel drops remote packets on a link without an
address. The links have route_localnet=1 so that ports work on 127.0.0.1; raw rules block outside access to loopback.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from .frontends import TaskPort
from .iptables_balancer import REFUSE_CHAIN
from .names import BRIDGE_PREFIX, HOST_MASK, MESH_LINK, PUBLISHED_MARK, VIP_MARK, mesh_mac
from .state import Chain, ChainKey, EngineNetwork, Jump, KernelState
from .tables import HostFacts

BRIDGES = BRIDGE_PREFIX + "+"  # iptables' wildcard for our bridges
_FROM_HOST = f"-m connmark ! --mark 0x0/{HOST_MASK:#x}"
_KNOWN = "-m conntrack --ctstate RELATED,ESTABLISHED"
_PORTED = ("tcp", "udp", "sctp")
MESH_PORTS = "1024-32767"
"""Source ports of tunnelled connections, below the usual client range (Linux from 32768, others from 49152).

The task's host may also be an entry host for the same client. IPVS identifies connections only by addresses and ports,
so it would otherwise capture replies that must go back through the tunnel (ipvs_balancer.py).
"""

JUMPS = (
    Jump("raw", "PREROUTING", "SWARM-RAW"),
    Jump("mangle", "PREROUTING", "SWARM-MARK"),
    Jump("mangle", "OUTPUT", "SWARM-MARK-OUT"),
    Jump("mangle", "POSTROUTING", "SWARM-UNMARK"),
    Jump("nat", "PREROUTING", "SWARM-PRE"),
    Jump("nat", "OUTPUT", "SWARM-PRE"),
    Jump("nat", "POSTROUTING", "SWARM-POST"),
    Jump("filter", "DOCKER-USER", "SWARM-FORWARD", fallback="FORWARD"),
    Jump("filter", "OUTPUT", REFUSE_CHAIN),
    Jump("filter", "INPUT", "SWARM-NAMES"),
)


def add_rules(
    state: KernelState, facts: HostFacts, others: Mapping[str, int], task_ports: Iterable[TaskPort], sources: set[str]
) -> None:
    """Add the chains around the balancer's chains (frontends.py), and the jumps to them.

    others: underlay address of every other host → its number; task_ports: published ports of the tasks here; sources:
    additional source addresses of other hosts' VXLAN packets.
    """
    overlays = list(state.networks.values())
    entry_hosts = [(f"-m mac --mac-source {mesh_mac(address)}", number) for address, number in sorted(others.items())]
    state.chains |= _raw_table(facts.port, entry_hosts, sorted({*others, *sources}))
    state.chains |= _mangle_table(entry_hosts, task_ports)
    state.chains |= _nat_table(facts.underlay, sorted(others), overlays)
    state.chains |= _filter_table(overlays)
    state.jumps.update(JUMPS)


def _raw_table(port: int, entry_hosts: list[tuple[str, int]], senders: list[str]) -> dict[ChainKey, Chain]:
    """Guard the data path, and give each entry host (its match, its number) a conntrack zone."""
    zones = [f"{match} -j CT --zone-orig {number}" for match, number in entry_hosts]
    return {
        ("raw", "SWARM-RAW"): (
            f"-p udp -m udp --dport {port} -j SWARM-PATH",
            f"-i {BRIDGES} -j SWARM-LINKS",
            f"-i {MESH_LINK} -j SWARM-ZONES",
        ),
        ("raw", "SWARM-ZONES"): (*zones, "-j SWARM-LINKS"),
        # Engines from 28 on drop packets for a container that do not enter through its bridge. That would affect mesh
        # packets and replies to plain containers. Accept them here; SWARM-FORWARD filters them.
        ("raw", "SWARM-LINKS"): ("-d 127.0.0.0/8 -j DROP", "-j ACCEPT"),
        # Accept VXLAN packets only from other cluster hosts, on the link that routes back to them. Block those sent by
        # containers, because other hosts would see this host's address as the source.
        ("raw", "SWARM-PATH"): (
            *(f"-s {address}/32 -m rpfilter -j RETURN" for address in senders),
            "-m addrtype --dst-type LOCAL -j DROP",
            *(f"-d {address}/32 -j DROP" for address in senders),
        ),
    }


def _mangle_table(entry_hosts: list[tuple[str, int]], task_ports: Iterable[TaskPort]) -> dict[ChainKey, Chain]:
    """Mark mesh connections with their entry host, and limit them to published ports."""
    hosts = [f"{match} -j CONNMARK --set-xmark {number << 16:#x}/{HOST_MASK:#x}" for match, number in entry_hosts]
    return {
        ("mangle", "SWARM-MARK"): (
            f"-i {MESH_LINK} -m conntrack --ctstate NEW -j SWARM-HOSTS",
            f"! -i {MESH_LINK} {_FROM_HOST} -m conntrack --ctdir REPLY "
            f"-j CONNMARK --restore-mark --nfmask {HOST_MASK:#x} --ctmask {HOST_MASK:#x}",
            "-j SWARM-FRONT",
        ),
        ("mangle", "SWARM-HOSTS"): (*hosts, "-j SWARM-DOORS"),
        ("mangle", "SWARM-DOORS"): (
            *(
                f"-d {ip}/32 -p {protocol} -m {protocol} --dport {number} -j RETURN"
                for protocol, ip, number in sorted(task_ports)
            ),
            "-j DROP",
        ),
        ("mangle", "SWARM-MARK-OUT"): ("-j SWARM-FRONT-OUT",),
        # Outer VXLAN packets inherit the inner packet's mark and would be routed into the tunnel again.
        ("mangle", "SWARM-UNMARK"): (f"-o {MESH_LINK} -j MARK --set-xmark 0x0/{HOST_MASK:#x}",),
    }


def _nat_table(underlay: str, others: list[str], overlays: list[EngineNetwork]) -> dict[ChainKey, Chain]:
    """Rewrite the source where replies would otherwise take another path."""
    subnets = [network.subnet for network in overlays]
    tunnel = ["-m addrtype --src-type LOCAL -j SWARM-OWN"]
    tunnel += [f"-s {address}/32 -j SWARM-OWN" for address in others]
    tunnel += [f"-s {subnet} -j SWARM-OWN" for subnet in subnets]
    tunnel += [f"-p {protocol} -j SNAT --to-source :{MESH_PORTS}" for protocol in _PORTED]
    own = [f"-p {protocol} -j SNAT --to-source {underlay}:{MESH_PORTS}" for protocol in _PORTED]
    masquerade = [f"-s {source} -o {BRIDGES} -j MASQUERADE" for source in ("127.0.0.0/8", *subnets)]
    return {
        ("nat", "SWARM-POST"): (
            *(
                f"-o {network.bridge} -m connmark --mark {VIP_MARK} -j SNAT --to-source {network.gateway}"
                for network in overlays
            ),
            f"-m mark --mark {PUBLISHED_MARK} -j SWARM-SOURCE",
        ),
        ("nat", "SWARM-SOURCE"): (f"-o {MESH_LINK} -j SWARM-TUNNEL", *masquerade),
        ("nat", "SWARM-TUNNEL"): tuple(tunnel),
        ("nat", "SWARM-OWN"): (*own, f"-j SNAT --to-source {underlay}"),
    }


def _filter_table(overlays: list[EngineNetwork]) -> dict[ChainKey, Chain]:
    """Decide which packets may reach tasks and this host's DNS server."""
    return {
        ("filter", "SWARM-FORWARD"): (
            f"-i {BRIDGES} -o {BRIDGES} {_KNOWN} -j ACCEPT",  # most packets
            f"-m connmark --mark {PUBLISHED_MARK} -j ACCEPT",
            f"-i {MESH_LINK} {_FROM_HOST} -j ACCEPT",
            f"-o {MESH_LINK} {_FROM_HOST} -j ACCEPT",
            f"-j {REFUSE_CHAIN}",
            f"-i {MESH_LINK} -j DROP",
            # The fallback rule for task addresses (plan.py) can route other networks' containers here.
            f"-o {MESH_LINK} -j DROP",
            *guard(overlays),
        ),
        # Always let containers reach this host's DNS server, regardless of the host's firewall.
        ("filter", "SWARM-NAMES"): (
            f"! -i {BRIDGES} -j RETURN",
            *(
                f"-i {network.bridge} -d {network.gateway} -p {protocol} --dport 53 -j ACCEPT"
                for network in overlays
                for protocol in ("udp", "tcp")
            ),
        ),
    }


def guard(networks: Iterable[EngineNetwork]) -> Chain:
    """Rules that filter traffic into overlay networks and out of internal ones, for iptables and ip6tables.

    A new connection must come from the same network or go to a port that the engine published (DNAT). VIPs also use
    DNAT, but are reachable only from their own network. The engine's own rules for our bridges do not matter.
    """
    links = [(network.bridge, network.internal) for network in networks]
    internal = [link for link, is_internal in links if is_internal]
    return (
        *(f"{way} {BRIDGES} {_KNOWN} -j ACCEPT" for way in ("-i", "-o")),
        *(f"-i {link} -o {link} -j ACCEPT" for link, _ in links),
        *(f"{way} {link} -j DROP" for link in internal for way in ("-i", "-o")),
        f"-o {BRIDGES} -m conntrack --ctstate DNAT -m connmark ! --mark {VIP_MARK} -j ACCEPT",
        f"-o {BRIDGES} -j DROP",
    )
