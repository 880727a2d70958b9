"""What the tests of the paths between hosts (the package `paths`) need from a plan (pure)."""

from __future__ import annotations

from .names import MESH_LINK, WIREGUARD_LINK, vxlan_name
from .state import KernelState


def uses_wireguard(state: KernelState, link: str) -> bool:
    """Whether the packets of this VXLAN link go through WireGuard."""
    return WIREGUARD_LINK in state.wireguards and any(rule.port == state.vxlans[link].port for rule in state.rules)


def beside_mesh(state: KernelState) -> set[str]:
    """The ids of the networks that take another way between hosts than the mesh does."""
    if WIREGUARD_LINK not in state.wireguards:
        return set()
    mesh = uses_wireguard(state, MESH_LINK)
    return {network_id for network_id in state.networks if uses_wireguard(state, vxlan_name(network_id)) != mesh}


def admit_probes(state: KernelState) -> None:
    """Let pings pass the host's firewall on those networks. The mesh is tested with ARP, which needs no rule."""
    networks = (state.networks[network_id] for network_id in sorted(beside_mesh(state)))
    rules = (f"-d {network.gateway}/32 -i {network.bridge} -p icmp -j ACCEPT" for network in networks)
    state.chains["filter", "SWARM-NAMES"] = (*rules, *state.chains["filter", "SWARM-NAMES"])
