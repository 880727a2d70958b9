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

Every packet of the host passes the built-in chains of raw, mangle and filter. So the jumps from there have matches that
keep other traffic out of our chains. The jumps of one built-in chain may stand in any order.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from .frontends import TaskPort
from .iptables_balancer import REFUSE_CHAIN
from .names import (
    BRIDGE_PREFIX,
    DNS_PORT,
    HOST_MARK,
    HOST_MASK,
    HOST_TAG,
    LINK_PREFIX,
    MESH_LINK,
    PUBLISHED_MARK,
    VIP_MARK,
    mesh_mac,
)
from .state import Chain, ChainKey, EngineNetwork, Jump, KernelState
from .tables import HostFacts

BRIDGES = BRIDGE_PREFIX + "+"  # iptables' wildcard for our bridges
_FROM_HOST = f"-m connmark --mark {HOST_MARK}"
_KNOWN = "-m conntrack --ctstate RELATED,ESTABLISHED"
_DNS = ("udp", "tcp")
_PORTED = ("tcp", "udp", "sctp")
MESH_PORTS = "1024-32767"
"""Source ports of tunnelled connections, below the usual client range (Linux from 32768, others from 49152).

The task's host may also be an entry host for the same client. IPVS identifies connections only by addresses and ports,
so it would otherwise capture replies that must go back through the tunnel (ipvs_balancer.py).
"""

JUMPS = (
    Jump("raw", "PREROUTING", "SWARM-OWN-LINKS", match=f"-i {LINK_PREFIX}+"),
    Jump("nat", "PREROUTING", "SWARM-PRE"),
    Jump("nat", "OUTPUT", "SWARM-PRE"),
    Jump("nat", "POSTROUTING", "SWARM-POST"),
    Jump("filter", "DOCKER-USER", "SWARM-FORWARD", fallback="FORWARD"),
    Jump("filter", "INPUT", "SWARM-NAMES", match=f"-i {BRIDGES}"),
)


def add_rules(
    state: KernelState, facts: HostFacts, others: Mapping[str, int], task_ports: Iterable[TaskPort], sources: set[str]
) -> None:
    """Add the chains around the balancer's chains (frontends.py), and the jumps to them except in mangle.

    others: underlay address of every other host → its number; task_ports: published ports of the tasks here; sources:
    additional source addresses of other hosts' VXLAN packets.
    """
    overlays = list(state.networks.values())
    entry_hosts = [(f"-m mac --mac-source {mesh_mac(address)}", number) for address, number in sorted(others.items())]
    state.chains |= _raw_table(facts, entry_hosts, sorted({*others, *sources}))
    state.chains |= _mangle_table(entry_hosts, task_ports)
    state.chains |= _nat_table(facts.underlay, sorted(others), overlays)
    state.chains |= _filter_table(overlays)
    state.jumps.update(JUMPS)
    state.jumps.add(Jump("raw", "PREROUTING", "SWARM-UNDERLAY", match=f"! -i {LINK_PREFIX}+ {match_vxlan(facts)}"))


def match_vxlan(facts: HostFacts) -> str:
    """Return the match for both VXLAN ports: the port of encrypted networks, and the data path port."""
    return f"-p udp -m udp --dport {facts.tunnel_port(encrypted=True)}:{facts.port}"


def _raw_table(facts: HostFacts, entry_hosts: list[tuple[str, int]], senders: list[str]) -> dict[ChainKey, Chain]:
    """Guard the data path, and give each entry host (its match, its number) a conntrack zone."""
    zones = [f"{match} -j CT --zone-orig {number}" for match, number in entry_hosts]
    check_sender = f"-p udp -m udp --dport {facts.port} -j SWARM-PATH"
    known_links = [f"-s {address}/32 -i {link} -j RETURN" for address, link in facts.host_links if address in senders]
    return {
        ("raw", "SWARM-UNDERLAY"): (check_sender,),
        ("raw", "SWARM-OWN-LINKS"): (
            check_sender,
            f"-i {BRIDGES} -j SWARM-LINKS",
            f"-i {MESH_LINK} -j SWARM-ZONES",
        ),
        ("raw", "SWARM-ZONES"): (*zones, "-j SWARM-LINKS"),
        # Engines from 28 on drop packets for a container that do not enter through its bridge. That would affect mesh
        # packets and replies to plain containers. Accept them here; SWARM-FORWARD filters them.
        ("raw", "SWARM-LINKS"): ("! -d 127.0.0.0/8 -j ACCEPT", "-j DROP"),
        # Accept VXLAN packets only from other cluster hosts, on the link that routes back to them. Block those sent by
        # containers, because other hosts would see this host's address as the source. A known link spares each
        # packet the lookup of that route.
        ("raw", "SWARM-PATH"): (
            *known_links,
            *(f"-s {address}/32 -m rpfilter -j RETURN" for address in senders),
            "-m addrtype --dst-type LOCAL -j DROP",
            *(f"-d {address}/32 -j DROP" for address in senders),
        ),
    }


def _mangle_table(entry_hosts: list[tuple[str, int]], task_ports: Iterable[TaskPort]) -> dict[ChainKey, Chain]:
    """Mark mesh connections with their entry host, and limit them to published ports."""
    hosts = [f"{match} -j CONNMARK --set-xmark {HOST_TAG | number:#x}/{HOST_MASK:#x}" for match, number in entry_hosts]
    return {
        ("mangle", "SWARM-MARKED"): (
            "-m connmark --mark 0x0/0xffff0000 -g SWARM-FRONT",
            f"! -i {MESH_LINK} {_FROM_HOST} -m conntrack --ctdir REPLY "
            f"-j CONNMARK --restore-mark --nfmask {HOST_MASK:#x} --ctmask {HOST_MASK:#x}",
        ),
        ("mangle", "SWARM-HOSTS"): (*hosts, "-j SWARM-DOORS"),
        ("mangle", "SWARM-DOORS"): (
            *(
                f"-d {ip}/32 -p {protocol} -m {protocol} --dport {number} -j RETURN"
                for protocol, ip, number in sorted(task_ports)
            ),
            "-j DROP",
        ),
    }


def _nat_table(underlay: str, others: list[str], overlays: list[EngineNetwork]) -> dict[ChainKey, Chain]:
    """Send queries to our DNS server, and rewrite the source where replies would otherwise take another path."""
    subnets = [network.subnet for network in overlays]
    tunnel = ["-m addrtype --src-type LOCAL -j SWARM-OWN"]
    tunnel += [f"-s {address}/32 -j SWARM-OWN" for address in others]
    tunnel += [f"-s {subnet} -j SWARM-OWN" for subnet in subnets]
    tunnel += [f"-p {protocol} -j SNAT --to-source :{MESH_PORTS}" for protocol in _PORTED]
    own = [f"-p {protocol} -j SNAT --to-source {underlay}:{MESH_PORTS}" for protocol in _PORTED]
    masquerade = [f"-s {source} -o {BRIDGES} -j MASQUERADE" for source in ("127.0.0.0/8", *subnets)]
    return {
        # This comes before the ports that the cluster and the engine publish, which may include 53.
        ("nat", "SWARM-PRE"): tuple(f"-p {protocol} -m {protocol} --dport 53 -j SWARM-DNS" for protocol in _DNS),
        ("nat", "SWARM-DNS"): tuple(
            f"-d {network.gateway}/32 -p {protocol} -j DNAT --to-destination {network.gateway}:{DNS_PORT}"
            for network in overlays
            for protocol in _DNS
        ),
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
    """Decide which packets may reach tasks, and which packets of tasks may reach this host."""
    return {
        ("filter", "SWARM-FORWARD"): (
            f"-i {BRIDGES} -o {BRIDGES} {_KNOWN} -j ACCEPT",  # most packets
            f"-m connmark --mark {PUBLISHED_MARK} -j ACCEPT",
            f"-i {MESH_LINK} {_FROM_HOST} -j ACCEPT",
            f"-o {MESH_LINK} {_FROM_HOST} -j SWARM-ANSWER",
            f"-j {REFUSE_CHAIN}",
            f"-i {MESH_LINK} -j DROP",
            # The fallback rule for task addresses (routing.py) can route other networks' containers here.
            f"-o {MESH_LINK} -j DROP",
            *guard(overlays),
        ),
        # The outer VXLAN packet would inherit the mark, where other programs' rules could take its number for theirs.
        ("filter", "SWARM-ANSWER"): (f"-j MARK --set-xmark 0x0/{HOST_MASK:#x}", "-j ACCEPT"),
        # Always let containers reach this host's DNS server, regardless of the host's firewall.
        ("filter", "SWARM-NAMES"): (
            f"-p tcp -m tcp ! --dport {DNS_PORT} {_KNOWN} -j RETURN",  # most packets
            *(
                f"-i {network.bridge} -d {network.gateway} -p {protocol} --dport {DNS_PORT} -j ACCEPT"
                for network in overlays
                for protocol in _DNS
            ),
            *shield(overlays, "icmp"),
        ),
    }


def shield(networks: Iterable[EngineNetwork], icmp: str) -> Chain:
    """Rules for INPUT that keep internal networks away from the host's servers. With IPVS, VIPs pass INPUT too."""
    drops = tuple(f"-i {network.bridge} -j DROP" for network in networks if network.internal)
    allowed = (_KNOWN, f"-m connmark --mark {VIP_MARK}", f"-p {icmp}")
    return (*(f"{match} -j RETURN" for match in allowed), *drops) if drops else ()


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
