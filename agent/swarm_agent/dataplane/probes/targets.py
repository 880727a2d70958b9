"""The paths that a host can test, from what its kernel has and what the other hosts announce (pure)."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from swarm_agent.network.plan.names import MESH_LINK, VXLAN_OVERHEAD, WIREGUARD_LINK, WIREGUARD_OVERHEAD, vxlan_name
from swarm_agent.network.plan.probes import beside_mesh, uses_wireguard
from swarm_agent.network.plan.state import KernelState
from swarm_agent.network.plan.tables import NetworkTables

from .rows import PathKind, PathRow
from .watch import PathKey

SMALL = 64  # bytes of a small probe
MODEST = 1200  # the full size towards a host that has not announced its MTU yet


@dataclass(frozen=True, slots=True)
class PathTarget:
    """How to probe a path, and what a user must know to repair it."""

    underlay: str  # the peer's address on the data path
    size: int  # of a full-size packet inside the tunnel
    wire_size: int  # of that packet between the hosts
    port: int  # UDP, between the hosts
    used: bool  # the peer has a task that this host can send to
    gateway: str = ""  # the peer's address on a network; "" for the mesh
    encrypted: bool = False


def own_sizes(state: KernelState) -> dict[PathKind, int]:
    """The largest packets that this host's tasks send. Users may have given all networks a lower MTU."""
    if MESH_LINK not in state.vxlans or not state.networks:
        return {}
    largest = max(network.mtu for network in state.networks.values())
    sizes = {PathKind.MESH: min(state.vxlans[MESH_LINK].mtu, largest)}
    if others := beside_mesh(state):
        sizes[PathKind.NETWORK] = max(state.networks[network_id].mtu for network_id in others)
    return sizes


def targets(tables: NetworkTables, state: KernelState, rows: Mapping[str, PathRow]) -> dict[PathKey, PathTarget]:
    """`state` is the plan for `tables`. Probes fit the MTUs of both hosts, as the segments of TCP do."""
    sizes = own_sizes(state)
    if not sizes:
        return {}
    networks_of: dict[str, set[str]] = {}  # of each host's tasks; a host may have refused its other networks
    publishers = set()
    for owner, row in tables.endpoints:
        networks_of.setdefault(owner, set()).update(address.network_id for address in row.addresses)
        if row.ports:
            publishers.add(owner)
    found = {}
    for peer, underlay in _mesh_peers(tables, state):
        size = min(sizes[PathKind.MESH], rows.get(peer, PathRow()).sizes.get(PathKind.MESH, MODEST))
        used = peer in publishers or not networks_of.get(peer, set()).isdisjoint(state.networks)
        found[PathKey(peer, PathKind.MESH)] = _target(state, MESH_LINK, underlay, size, used=used)
    others = beside_mesh(state)
    for peer, on_network in tables.peers if others else ():
        network_id, link = on_network.network_id, vxlan_name(on_network.network_id)
        theirs = rows.get(peer, PathRow()).sizes.get(PathKind.NETWORK)
        is_shared = network_id in others and network_id in networks_of.get(peer, ())
        if theirs and is_shared and (address := state.fdb.get((link, on_network.mac))):
            path, size = PathKey(peer, PathKind.NETWORK), min(theirs, state.networks[network_id].mtu)
            if path not in found or size > found[path].size:
                found[path] = _target(state, link, address, size, used=True, gateway=on_network.gateway)
    return found


def _mesh_peers(tables: NetworkTables, state: KernelState) -> Iterator[tuple[str, str]]:
    return ((peer, underlay) for peer, underlay in tables.hosts.items() if (MESH_LINK, underlay) in state.neighbours)


def _target(state: KernelState, link: str, underlay: str, size: int, *, used: bool, gateway: str = "") -> PathTarget:
    size = max(size, SMALL)
    if encrypted := uses_wireguard(state, link):
        wire_size, port = size + VXLAN_OVERHEAD + WIREGUARD_OVERHEAD, state.wireguards[WIREGUARD_LINK].port
    else:
        wire_size, port = size + VXLAN_OVERHEAD, state.vxlans[link].port
    return PathTarget(underlay, size, wire_size, port, used, gateway, encrypted)
