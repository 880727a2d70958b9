"""Encrypted networks send to other hosts through WireGuard, or not at all (pure).

The path of a frame from host A to host B:

    A  VXLAN         to B's UDP port (the data path port minus 1), which no unencrypted network uses
    A  routing       a rule for packets to this port leads to table WIREGUARD_TABLE: B is reached through WIREGUARD_LINK
    A  OUTPUT mangle drops packets that would leave by another link (if a route or rule was removed externally)
    the wire         WireGuard, from and to the data path port plus 1
    B  WIREGUARD_LINK     the key must belong to the host that has the source address
    B  PREROUTING    raw: drops packets to this port from other links, and all other packets from WIREGUARD_LINK

Each host generates a key pair when its agent first starts after boot, and gossips the public key in its peer rows
(model.rows.PeerRow). WireGuard itself rotates the session keys every two minutes.
"""

from __future__ import annotations

from collections.abc import Mapping

from .names import WIREGUARD_ADDRESS, WIREGUARD_LINK, WIREGUARD_OVERHEAD, WIREGUARD_TABLE
from .routing import encrypted_rule
from .state import KernelState, WireGuard
from .tables import HostFacts

LACKING = (
    "encrypted networks need WireGuard in this host's kernel, and a data path address (--data-path-addr) that belongs "
    "to this host"
)


def add_guards(state: KernelState, facts: HostFacts) -> None:
    """Block unencrypted packets of encrypted networks, before all other rules of rules.py."""
    to_port = f"-p udp -m udp --dport {facts.tunnel_port(encrypted=True)}"
    incoming, outgoing = ("raw", "SWARM-RAW"), ("mangle", "SWARM-MARK-OUT")
    state.chains[incoming] = (
        f"-i {WIREGUARD_LINK} {to_port} -m addrtype --dst-type LOCAL -j RETURN",
        f"-i {WIREGUARD_LINK} -j DROP",
        f"{to_port} -m addrtype --dst-type LOCAL -j DROP",
        *state.chains[incoming],
    )
    state.chains[outgoing] = (f"! -o {WIREGUARD_LINK} {to_port} -j DROP", *state.chains[outgoing])


def add_wireguard(state: KernelState, facts: HostFacts, keys: Mapping[str, str]) -> None:
    """Add this host's WireGuard link and its peers. `keys`: underlay address of another host → its public key."""
    link = WireGuard(facts.key, facts.port + 1, facts.mtu - WIREGUARD_OVERHEAD, WIREGUARD_ADDRESS)
    state.wireguards[WIREGUARD_LINK] = link
    state.wireguard_peers = {(WIREGUARD_LINK, key): underlay for underlay, key in keys.items() if key != facts.key}
    for underlay in state.wireguard_peers.values():
        state.routes[WIREGUARD_TABLE, f"{underlay}/32"] = (underlay, WIREGUARD_LINK)
    state.rules.add(encrypted_rule(facts))
    state.sysctls[f"net/ipv4/conf/{WIREGUARD_LINK}/rp_filter"] = "2"  # the route back to a host uses another link
