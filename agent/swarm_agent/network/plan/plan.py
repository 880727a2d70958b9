"""Computes this host's desired state from the cluster's tables (pure). The order of the input does not matter.

Invalid rows and networks are skipped and reported in `problems`.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable, Mapping, Sequence

from swarm_agent.model.addresses import is_ipv4, mac_of, reserved_range
from swarm_agent.model.dualstack import dual_stack
from swarm_agent.model.encryption import is_encrypted
from swarm_agent.model.objects import Network
from swarm_agent.model.rows import PeerRow

from .encryption import LACKING, plan_encryption
from .frontends import Balancer, VirtualAddress
from .ipv6 import plan_ipv6, virtual_addresses
from .names import (
    HOST_MASK,
    MESH_ADDRESS,
    MESH_LINK,
    MESH_VNI,
    PUBLISH_TABLE,
    PUBLISHED_BIT,
    TABLE_BASE,
    bridge_name,
    host_indexes,
    mesh_mac,
    vxlan_name,
)
from .plan_cache import MAC, ForwardingEntries, PlanCache, PlanContext, ServicePart, all_published, all_virtual
from .rules import JUMPS, base_chains
from .state import Bridge, EngineNetwork, KernelPlan, KernelState, Rule, Vxlan
from .tables import HostFacts, NetworkTables, duals_of, mtu_of, vni_of

_KEY = re.compile(r"([A-Za-z0-9+/]{43}=)?")


def plan(tables: NetworkTables, facts: HostFacts, balancer: Balancer, cache: PlanCache | None = None) -> KernelPlan:
    """The desired state of this host. It is empty if there are no networks (outside a cluster).

    `cache` speeds up later plans and does not change the result.
    """
    if not tables.networks:
        return KernelPlan(KernelState())
    problems: list[str] = []
    networks = _networks(tables, facts, problems)
    hosts = _hosts(tables, facts, problems)
    peers = [(owner, peer) for owner, peer in _usable_peers(tables, hosts, problems) if owner != facts.node_id]
    ingress_id = next((item.id for item in tables.networks if item.spec.ingress), "")
    encrypted = {item.id for item in tables.networks if item.is_overlay and is_encrypted(item)}
    duals = duals_of(item for item in tables.networks if item.id in networks)
    context = PlanContext(facts.node_id, ingress_id, hosts, frozenset(networks), duals)
    parts = (cache or PlanCache()).parts(tables.endpoints, context)
    problems += [problem for part in parts for problem in part.problems]

    gateways = [(owner, peer) for owner, peer in peers if peer.network_id in networks]
    forwarding = _forwarding_entries(parts, gateways, context)
    encryption = KernelState()
    if encrypted:
        encryption = plan_encryption(facts, [item for item in gateways if item[1].network_id in encrypted], hosts)
        _drop_unencrypted(forwarding, {vxlan_name(network_id) for network_id in encrypted}, encryption)

    virtual = all_virtual(parts)
    virtual6 = virtual_addresses(virtual, duals) if not facts.lacking.vips else []
    _add_vip_neighbours(forwarding, networks, (*virtual, *virtual6))
    ipv6 = plan_ipv6([networks[network_id] for network_id in sorted(duals)], virtual6, facts.lacking)
    balanced = balancer.balance(all_published(parts), virtual, {key: item.subnet for key, item in networks.items()})

    others = {address: number for address, number in host_indexes(hosts.values()).items() if address != facts.underlay}
    task_ports = frozenset().union(*(part.task_ports for part in parts))
    sources = {peer.source for _, peer in peers if is_ipv4(peer.source)}
    state = KernelState(
        fdb=forwarding.fdb,
        port_fdb=frozenset(forwarding.fdb),
        neighbours=forwarding.neighbours,
        routes=forwarding.routes,
        sysctls=_sysctls([MESH_LINK, *(network.bridge for network in networks.values())]),
        chains=base_chains(facts, others, networks.values(), task_ports, sources, encrypted=bool(encrypted)),
        jumps=JUMPS,
    )
    state |= _overlays(tables.networks, networks, facts)
    state |= _mesh(facts, others, encrypted=ingress_id in encrypted)
    state = state | ipv6.state | encryption | balanced.state
    return KernelPlan(state, (*problems, *ipv6.problems, *balanced.problems))


def _overlays(networks: Iterable[Network], made: Mapping[str, EngineNetwork], facts: HostFacts) -> KernelState:
    """The bridges and tunnels of overlay networks. `made`: the networks that this host can create, by id."""
    return KernelState(
        networks=made,
        bridges={
            network.bridge: Bridge(
                mac_of(network.gateway),
                f"{network.gateway}/{network.subnet.partition('/')[2]}",
                f"{network.gateway6}/{network.subnet6.partition('/')[2]}" if network.subnet6 else "",
                network.mtu,
            )
            for network in made.values()
        },
        vxlans={
            vxlan_name(network.id): Vxlan(
                vni_of(network),
                facts.tunnel_port(encrypted=is_encrypted(network)),
                facts.source,
                made[network.id].mtu,
                bridge=made[network.id].bridge,
            )
            for network in networks
            if network.id in made
        },
    )


def _mesh(facts: HostFacts, others: Mapping[str, int], *, encrypted: bool) -> KernelState:
    """The tunnel for connections to published ports. `others`: underlay address of every other host → its number."""
    macs = {underlay: mesh_mac(underlay) for underlay in others}
    tunnel = Vxlan(
        MESH_VNI,
        facts.tunnel_port(encrypted=encrypted),
        facts.source,
        facts.tunnel_mtu(encrypted=encrypted),
        mac=mesh_mac(facts.underlay),
        address=MESH_ADDRESS,
        proxy=False,
    )
    return KernelState(
        vxlans={MESH_LINK: tunnel},
        fdb={(MESH_LINK, mac): underlay for underlay, mac in macs.items()},
        neighbours={(MESH_LINK, underlay): mac for underlay, mac in macs.items()},
        routes={(TABLE_BASE + number, "0.0.0.0/0"): (underlay, MESH_LINK) for underlay, number in others.items()},
        rules=frozenset(
            {
                Rule(PUBLISHED_BIT, PUBLISHED_BIT, PUBLISH_TABLE),
                # For hosts with no default route that are not on the task's network. Without this rule, rp_filter
                # (which ignores the mark) would drop the task's replies, and IPVS would find no route to the task.
                Rule(0, 0, PUBLISH_TABLE, last=True),
                *(Rule(number << 16, HOST_MASK, TABLE_BASE + number) for number in others.values()),
            }
        ),
    )


def _forwarding_entries(
    parts: Sequence[ServicePart], gateways: Iterable[tuple[str, PeerRow]], context: PlanContext
) -> ForwardingEntries:
    """The forwarding entries, neighbours and routes for other hosts' gateways and tasks."""
    forwarding = ForwardingEntries()
    for owner, peer in gateways:
        forwarding.remote(context, peer.network_id, peer.gateway, peer.mac, context.hosts[owner])
    for part in parts:
        forwarding.update(part.inactive)
    for part in parts:
        forwarding.update(part.active)
    return forwarding


def _drop_unencrypted(forwarding: ForwardingEntries, links: set[str], encryption: KernelState) -> None:
    """Remove the entries of encrypted networks (`links`) that lead to hosts without a key."""
    known = set(encryption.wireguard_peers.values())
    for key in [key for key, underlay in forwarding.fdb.items() if key[0] in links and underlay not in known]:
        del forwarding.fdb[key]
    for link, ip in [
        key for key, mac in forwarding.neighbours.items() if key[0] in links and (key[0], mac) not in forwarding.fdb
    ]:
        del forwarding.neighbours[link, ip]


def _add_vip_neighbours(
    forwarding: ForwardingEntries, networks: Mapping[str, EngineNetwork], vips: Iterable[VirtualAddress]
) -> None:
    """The tunnel answers ARP for a VIP with the MAC of this host's bridge, so no link needs the VIP as an address."""
    own = {network_id: (vxlan_name(network_id), mac_of(network.gateway)) for network_id, network in networks.items()}
    for vip in vips:
        link, mac = own[vip.network_id]
        forwarding.neighbours[link, vip.vip] = mac


def _networks(tables: NetworkTables, facts: HostFacts, problems: list[str]) -> dict[str, EngineNetwork]:
    """The overlay networks that this host can create now, by id."""
    found: dict[str, EngineNetwork] = {}
    for network in sorted(tables.networks, key=lambda item: item.id):
        if not network.is_overlay:
            continue
        own = tables.own.get(network.id)
        if own is None or not vni_of(network):
            continue  # the manager has not assigned the address or VXLAN id yet; attach() waits for them
        if network.spec.ipv6_enabled and facts.lacking.ipv6:
            problems.append(f"network {network.spec.name} ({network.id}) has IPv6: {facts.lacking.ipv6}")
            continue
        if is_encrypted(network) and not facts.key:
            problems.append(f"network {network.spec.name} ({network.id}): {LACKING}")
            continue
        try:
            found[network.id] = _engine_network(network, own, facts)
        except ValueError as error:
            problems.append(f"network {network.spec.name} ({network.id}): own address {own!r}: {error}")
    return found


def _engine_network(network: Network, own: str, facts: HostFacts) -> EngineNetwork:
    interface = ipaddress.IPv4Interface(own)
    dual = dual_stack(network)
    reserved = reserved_range(interface.network)
    six: dict[str, str] = {}
    if dual is not None:
        # Use only the range that the manager never allocates, or the whole subnet if it is too small to have one.
        first, length = dual.beside(str(reserved.network_address)), 128 - (32 - reserved.prefixlen)
        six = {
            "subnet6": str(ipaddress.IPv6Network(dual.subnet6, strict=False)),
            "gateway6": dual.beside(own),
            "ip_range6": str(ipaddress.IPv6Network(f"{first}/{length}", strict=False)),
        }
    return EngineNetwork(
        network_id=network.id,
        name=network.spec.name or network.id,
        bridge=bridge_name(network.id),
        subnet=str(interface.network),
        gateway=str(interface.ip),
        ip_range=str(reserved),
        mtu=mtu_of(network) or facts.tunnel_mtu(encrypted=is_encrypted(network)),
        internal=network.spec.internal,
        **six,
    )


def _hosts(tables: NetworkTables, facts: HostFacts, problems: list[str]) -> dict[str, str]:
    hosts = {}
    for node_id, address in tables.hosts.items():
        if is_ipv4(address):
            hosts[node_id] = address
        else:
            problems.append(f"host {node_id}: underlay address {address!r} is not IPv4")
    hosts[facts.node_id] = facts.underlay
    return hosts


def _usable_peers(tables: NetworkTables, hosts: Mapping[str, str], problems: list[str]) -> list[tuple[str, PeerRow]]:
    found = []
    for owner, peer in tables.peers:
        if owner not in hosts:
            continue
        if is_ipv4(peer.gateway) and MAC.fullmatch(peer.mac) and _KEY.fullmatch(peer.key):
            found.append((owner, peer))
        else:
            problems.append(f"peer row of network {peer.network_id} from node {owner}: {peer.gateway!r}, {peer.mac!r}")
    return sorted(found, key=lambda item: (item[0], item[1].network_id))


def _sysctls(links: list[str]) -> dict[str, str]:
    """rp_filter is 2 because a reply may use another bridge than its request, and 0 on the mesh tunnel because this
    host may have no route to the clients. send_redirects is 0 because a redirect would make containers bypass a VIP.
    The kernel ORs the link's value with that of "all", so both are set."""
    values = {"net/ipv4/ip_forward": "1", "net/ipv4/conf/all/send_redirects": "0"}
    # Otherwise a TCP segment outside the window is not translated, and this host answers it with a reset.
    values["net/netfilter/nf_conntrack_tcp_be_liberal"] = "1"
    for link in links:
        conf = f"net/ipv4/conf/{link}"
        filtered = "0" if link == MESH_LINK else "2"
        values |= {f"{conf}/rp_filter": filtered, f"{conf}/route_localnet": "1", f"{conf}/send_redirects": "0"}
    return values
