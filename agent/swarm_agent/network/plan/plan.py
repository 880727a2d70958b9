"""Computes this host's desired state from the cluster's tables (pure). The order of the input does not matter.

Invalid rows and networks are skipped and reported in `problems`.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Mapping
from dataclasses import replace

from swarm_agent.model.network.addresses import is_ipv4, mac_of, reserved_range
from swarm_agent.model.network.dualstack import dual_stack
from swarm_agent.model.network.encryption import is_encrypted
from swarm_agent.model.network.mtu import mtu_of
from swarm_agent.model.network.rows import PeerRow
from swarm_agent.model.objects import Network
from swarm_agent.model.report.encryption_stages import EncryptionStage

from . import iptables_balancer, ipvs_balancer, names
from .encryption import LACKING, add_guards, add_wireguard
from .engine_nftables import fit_to_nftables
from .frontends import merged, preferring_reached
from .held_ports import add_exemptions
from .ingress import add_separation
from .ipv6 import add_ipv6, ipv6_vips
from .plan_cache import MAC, ForwardingEntries, PlanCache, PlanContext, ServicePart
from .probes import admit_probes
from .routing import mark_rules
from .rules import add_rules
from .state import Bridge, EngineNetwork, KernelState, Vxlan
from .tables import HostFacts, NetworkTables, duals_of, vni_of

_KEY = re.compile(r"([A-Za-z0-9+/]{43}=)?")


def plan(tables: NetworkTables, facts: HostFacts, cache: PlanCache | None = None) -> KernelState:
    """The desired state of this host. It is empty if there are no networks (outside a cluster).

    `cache` speeds up later plans and does not change the result.
    """
    state = KernelState()
    if not tables.networks:
        return state
    stage = tables.encryption
    for network in sorted(tables.networks, key=lambda item: item.id):
        _add_overlay(state, network, tables.own.get(network.id), facts, stage)
    hosts = _hosts(tables, facts, state.problems)
    peers = [(hosts[owner], peer) for owner, peer in _peers(tables, hosts, state.problems) if owner != facts.node_id]
    encrypted = frozenset(item.id for item in tables.networks if item.is_overlay and is_encrypted(item))
    if stage is not EncryptionStage.OFF and not facts.key:
        state.problems.append(f"the cluster's traffic to other hosts: {LACKING}")
    elif stage is not EncryptionStage.OFF:
        add_wireguard(state, facts, {host: peer.key for host, peer in peers if peer.key})
    elif encrypted and facts.key:
        shared = encrypted.intersection(state.networks)
        add_wireguard(state, facts, {host: peer.key for host, peer in peers if peer.key and peer.network_id in shared})

    duals = duals_of(item for item in tables.networks if item.id in state.networks)
    keyed = frozenset(state.wireguard_peers.values())
    context = PlanContext(facts.node_id, tables.ingress_id, hosts, frozenset(state.networks), duals, encrypted, keyed)
    parts = (cache or PlanCache()).parts(tables.endpoints, context)
    state.problems += [problem for part in parts for problem in part.problems]
    gateways = ForwardingEntries()
    for underlay, peer in peers:
        gateways.remote(context, peer.network_id, peer.gateway, peer.mac, underlay)
    for entries in (gateways, *(part.inactive for part in parts), *(part.active for part in parts)):
        entries.add_to(state)
    state.port_fdb = set(state.fdb)

    others = {host: number for host, number in names.host_indexes(hosts.values()).items() if host != facts.underlay}
    _add_mesh(state, facts, others, stage, encrypted=tables.ingress_id in encrypted)
    _add_sysctls(state, facts)
    sources = {peer.source for _, peer in peers if is_ipv4(peer.source)}
    add_rules(state, facts, others, {port for part in parts for port in part.task_ports}, sources)
    add_guards(state, facts, stage, of_networks=bool(encrypted))
    _add_frontends(state, facts, parts, context, tables)
    admit_probes(state)
    on_ingress = {peer.gateway for _, peer in peers if peer.network_id == context.ingress_id}
    add_separation(state, facts, context.ingress_id, on_ingress, {task for part in parts for task in part.routed})
    if facts.engine_nftables:
        fit_to_nftables(state, facts, tables.lone_ports)
    return state


def _add_frontends(
    state: KernelState, facts: HostFacts, parts: list[ServicePart], context: PlanContext, tables: NetworkTables
) -> None:
    """Add the ports and VIPs, in a fixed order. For the same port, entries bound to addresses come first."""
    ports = preferring_reached(merged(part.ports for part in parts), tables.unreached)
    order = sorted(ports, key=lambda port: (port.protocol, port.number, not port.addresses, port.addresses))
    vips = preferring_reached(dict(sorted(merged(part.vips for part in parts).items())), tables.unreached)
    vips6 = {} if facts.lacking.vips else ipv6_vips(vips, context.duals)
    add_ipv6(state, vips6, facts.lacking)
    ports = {port: ports[port] for port in order}
    if facts.balancer == "ipvs":
        ipvs_balancer.add_frontends(state, ports, vips, firewalld=facts.firewalld)
    else:
        iptables_balancer.add_frontends(state, ports, vips)
    add_exemptions(state, facts, order, router=tables.router)
    # The tunnel answers ARP for a VIP with the MAC of this host's bridge, so no link needs the VIP as an address.
    for network_id, ip in (*vips, *vips6):
        state.neighbours[names.vxlan_name(network_id), ip] = state.bridges[state.networks[network_id].bridge].mac


def _add_mesh(
    state: KernelState, facts: HostFacts, others: Mapping[str, int], stage: EncryptionStage, *, encrypted: bool
) -> None:
    """Add the tunnel for connections to published ports. `others`: underlay address of another host → its number."""
    state.vxlans[names.MESH_LINK] = Vxlan(
        names.MESH_VNI,
        facts.tunnel_port(encrypted=encrypted),
        facts.source,
        facts.tunnel_mtu(encrypted=encrypted or stage.sends),
        mac=names.mesh_mac(facts.underlay),
        address=names.MESH_ADDRESS,
        proxy=False,
    )
    for underlay, number in others.items():
        mac, table = names.mesh_mac(underlay), names.TABLE_BASE + number
        state.fdb[names.MESH_LINK, mac] = underlay
        state.neighbours[names.MESH_LINK, underlay] = mac
        state.routes[table, "0.0.0.0/0"] = (underlay, names.MESH_LINK)
    state.rules |= mark_rules(facts, others.values())


def _add_overlay(
    state: KernelState, network: Network, own: str | None, facts: HostFacts, stage: EncryptionStage
) -> None:
    """Add the engine network, bridge and tunnel of an overlay network, if this host can create them now."""
    if not network.is_overlay or own is None or not vni_of(network):
        return  # the manager may not have assigned the address or VXLAN id yet; attach() waits for them
    try:
        made = _engine_network(network, own, _mtu(network, facts, stage))
    except ValueError as error:
        state.problems.append(f"network {network.spec.name} ({network.id}): invalid host address {own!r}: {error}")
        return
    if network.id in facts.refused:
        state.problems.append(f"network {network.spec.name} ({network.id}): {facts.refused[network.id]}")
    elif network.spec.ipv6_enabled and facts.lacking.ipv6:
        state.problems.append(f"network {network.spec.name} ({network.id}) has IPv6: {facts.lacking.ipv6}")
    elif is_encrypted(network) and not facts.key:
        state.problems.append(f"network {network.spec.name} ({network.id}): {LACKING}")
    else:
        address = f"{made.gateway}/{made.subnet.partition('/')[2]}"
        address6 = f"{made.gateway6}/{made.subnet6.partition('/')[2]}" if made.subnet6 else ""
        port = facts.tunnel_port(encrypted=is_encrypted(network))
        state.networks[network.id] = made
        state.bridges[made.bridge] = Bridge(mac_of(made.gateway), address, address6, made.mtu)
        state.vxlans[names.vxlan_name(network.id)] = Vxlan(vni_of(network), port, facts.source, made.mtu, made.bridge)


def _mtu(network: Network, facts: HostFacts, stage: EncryptionStage) -> int:
    """The MTU of a network. One that the user has chosen may be older than the cluster's encryption."""
    if stage.sends:
        most = facts.tunnel_mtu(encrypted=True)
        return min(mtu_of(network) or most, most)
    return mtu_of(network) or facts.tunnel_mtu(encrypted=is_encrypted(network))


def _engine_network(network: Network, own: str, mtu: int) -> EngineNetwork:
    interface = ipaddress.IPv4Interface(own)
    reserved = reserved_range(interface.network)
    made = EngineNetwork(
        network_id=network.id,
        name=network.spec.name or network.id,
        bridge=names.bridge_name(network.id),
        subnet=str(interface.network),
        gateway=str(interface.ip),
        ip_range=str(reserved),
        mtu=mtu,
        internal=network.spec.internal,
    )
    dual = dual_stack(network)
    if dual is None:
        return made
    # Use only the range that the manager never allocates, or the whole subnet if it is too small to have one.
    first, length = dual.beside(str(reserved.network_address)), 128 - (32 - reserved.prefixlen)
    subnet6, range6 = (str(ipaddress.IPv6Network(text, strict=False)) for text in (dual.subnet6, f"{first}/{length}"))
    mtu = max(made.mtu, names.IPV6_MTU)  # if the hosts' network cannot carry that, VXLAN packets are fragmented
    return replace(made, mtu=mtu, subnet6=subnet6, gateway6=dual.beside(own), ip_range6=range6)


def _hosts(tables: NetworkTables, facts: HostFacts, problems: list[str]) -> dict[str, str]:
    hosts = {}
    for node_id, address in tables.hosts.items():
        if is_ipv4(address):
            hosts[node_id] = address
        else:
            problems.append(f"host {node_id}: underlay address {address!r} is not IPv4")
    hosts[facts.node_id] = facts.underlay
    return hosts


def _peers(tables: NetworkTables, hosts: Mapping[str, str], problems: list[str]) -> list[tuple[str, PeerRow]]:
    found = []
    for owner, peer in tables.peers:
        if owner not in hosts:
            continue
        if is_ipv4(peer.gateway) and MAC.fullmatch(peer.mac) and _KEY.fullmatch(peer.key):
            found.append((owner, peer))
        else:
            reason = f"the gateway {peer.gateway!r}, the MAC {peer.mac!r} or the WireGuard key is invalid"
            problems.append(f"peer row of network {peer.network_id} from node {owner}: {reason}")
    return sorted(found, key=lambda item: (item[0], item[1].network_id))


def _add_sysctls(state: KernelState, facts: HostFacts) -> None:
    """rp_filter is 2 because a reply may use another bridge than its request, and 0 on the mesh tunnel because this
    host may have no route to the clients. The kernel uses the higher of this value and that of "all", so only 2 undoes
    a 1 there. send_redirects is 0 because a redirect would make containers bypass a VIP. The kernel ORs the link's
    value with that of "all", so both are set."""
    state.sysctls |= {"net/ipv4/ip_forward": "1", "net/ipv4/conf/all/send_redirects": "0"}
    # Otherwise a TCP segment outside the window is not translated, and this host answers it with a reset.
    state.sysctls["net/netfilter/nf_conntrack_tcp_be_liberal"] = "1"
    for link in (names.MESH_LINK, *state.bridges):
        paths = "0" if link == names.MESH_LINK and not facts.strict_paths else "2"
        values = {"rp_filter": paths, "route_localnet": "1", "send_redirects": "0"}
        state.sysctls |= {f"net/ipv4/conf/{link}/{name}": value for name, value in values.items()}
