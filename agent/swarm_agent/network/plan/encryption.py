"""Encrypted networks send to other hosts through WireGuard, or not at all (pure).

The path of a frame from host A to host B:

    A  VXLAN         to B's UDP port encrypted_vxlan_port(), which no other network uses
    A  routing       a rule for packets to this port leads to table WIREGUARD_TABLE: B is reached through WIREGUARD_LINK
    A  OUTPUT mangle drops packets that would leave by another link (if a route or rule was removed externally)
    the wire         WireGuard, from and to wireguard_port()
    B  WIREGUARD_LINK     the key must belong to the host that has the source address
    B  PREROUTING    raw: drops packets to this port from other links, and all other packets from WIREGUARD_LINK

Each host generates a key pair when its agent first starts after boot, and gossips the public key in its peer rows
(model.rows.PeerRow). WireGuard itself rotates the session keys every two minutes.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from swarm_agent.model.rows import PeerRow

from .names import (
    WIREGUARD_ADDRESS,
    WIREGUARD_LINK,
    WIREGUARD_OVERHEAD,
    WIREGUARD_TABLE,
    encrypted_vxlan_port,
    wireguard_port,
)
from .state import Chain, KernelState, Rule, WireGuard
from .tables import HostFacts

LACKING = (
    "encrypted networks need WireGuard in this host's kernel, and a data path address (--data-path-addr) that is this "
    "host's own"
)


def guards(port: int) -> tuple[Chain, Chain]:
    """The rules for raw PREROUTING and mangle OUTPUT that block unencrypted packets. `port`: the VXLAN port."""
    to_port = f"-p udp -m udp --dport {encrypted_vxlan_port(port)}"
    return (
        f"-i {WIREGUARD_LINK} {to_port} -m addrtype --dst-type LOCAL -j RETURN",
        f"-i {WIREGUARD_LINK} -j DROP",
        f"{to_port} -m addrtype --dst-type LOCAL -j DROP",
    ), (f"! -o {WIREGUARD_LINK} {to_port} -j DROP",)


def plan_encryption(facts: HostFacts, peers: Iterable[tuple[str, PeerRow]], hosts: Mapping[str, str]) -> KernelState:
    """This host's WireGuard link, with the other hosts as peers. Empty if this host has no key.

    peers: (owner, row) of the other hosts on the encrypted networks that this host is also on.
    """
    if not facts.key:
        return KernelState()
    keys = {hosts[owner]: row.key for owner, row in peers if row.key}  # one for each host
    known = {key: underlay for underlay, key in keys.items() if key != facts.key}
    return KernelState(
        wireguards={
            WIREGUARD_LINK: WireGuard(
                facts.key, wireguard_port(facts.port), facts.mtu - WIREGUARD_OVERHEAD, WIREGUARD_ADDRESS
            )
        },
        wireguard_peers={(WIREGUARD_LINK, key): underlay for key, underlay in known.items()},
        routes={(WIREGUARD_TABLE, f"{underlay}/32"): (underlay, WIREGUARD_LINK) for underlay in known.values()},
        rules=frozenset({Rule(0, 0, WIREGUARD_TABLE, encrypted_vxlan_port(facts.port))}),
        sysctls={f"net/ipv4/conf/{WIREGUARD_LINK}/rp_filter": "2"},  # the route back to a host uses another link
    )
