"""Encrypted traffic goes to other hosts through WireGuard, or not at all (pure).

The VXLAN port decides what is encrypted. Networks with the option `encrypted` have a port of their own (the data path
port minus 1). The cluster's encryption adds the data path port, which the mesh and all other networks use. So it needs
no other link or entry, and can change under open connections (model/report/encryption_stages.py).

The path of a frame from host A to host B:

    A  routing        a rule for packets to such a port leads to WIREGUARD_TABLE, which has B behind WIREGUARD_LINK
                      and refuses the packet if the link or B's key is missing
    A  OUTPUT mangle  drops packets that would leave by another link (if a route or rule was removed externally)
    the wire          WireGuard, from and to the data path port plus 1
    B  WIREGUARD_LINK the key must belong to the host that has the source address
    B  PREROUTING raw drops packets to such a port from other links, and all other packets from WIREGUARD_LINK

Each host generates a key pair when its agent first starts after boot, and gossips the public key in its peer rows
(model.network.rows.PeerRow). WireGuard itself rotates the session keys every two minutes.
"""

from __future__ import annotations

from collections.abc import Mapping

from swarm_agent.model.report.encryption_stages import EncryptionStage

from .names import LOCAL, UNREACHABLE, WIREGUARD_ADDRESS, WIREGUARD_LINK, WIREGUARD_OVERHEAD, WIREGUARD_TABLE
from .routing import decrypted_rule, encrypted_rule
from .rules import match_vxlan
from .state import Jump, KernelState, WireGuard
from .tables import HostFacts

LACKING = "encryption needs WireGuard in this host's kernel, or the program wireguard-go"
_INPUT = Jump("filter", "INPUT", "SWARM-SEALED", match=f"-i {WIREGUARD_LINK}")


def add_guards(state: KernelState, facts: HostFacts, stage: EncryptionStage, *, of_networks: bool) -> None:
    """Route into WireGuard and block clear packets, before all other rules of rules.py.

    `of_networks`: whether this host has a network with the option `encrypted`.
    """
    own_port = [facts.tunnel_port(encrypted=True)] if of_networks else []
    accepted = own_port + ([facts.port] if stage is not EncryptionStage.OFF else [])
    sent = own_port + ([facts.port] if stage.sends else [])
    required = own_port + ([facts.port] if stage is EncryptionStage.ON else [])
    if not accepted:
        return
    state.routes[WIREGUARD_TABLE, "0.0.0.0/0"] = (UNREACHABLE, "")
    state.rules.update(encrypted_rule(facts, port) for port in sent)
    local = "-m addrtype --dst-type LOCAL"
    to_host = f"-d {facts.underlay}/32" if facts.behind_nat else local
    state.chains["mangle", "SWARM-CLEAR"] = tuple(f"{_to(port)} -j DROP" for port in sent)
    state.jumps.add(Jump("mangle", "OUTPUT", "SWARM-CLEAR", match=f"! -o {WIREGUARD_LINK} {match_vxlan(facts)}"))
    drop_clear = [f"{_to(port)} {local} -j DROP" for port in required]
    _prepend(state, "raw", "SWARM-UNDERLAY", *drop_clear)
    let_in = [f"-i {WIREGUARD_LINK} {_to(port)} {to_host} -j RETURN" for port in accepted]
    _prepend(state, "raw", "SWARM-OWN-LINKS", *let_in, f"-i {WIREGUARD_LINK} -j DROP", *drop_clear)
    # What the raw table has let through comes from a member, whatever the host's firewall thinks of this link.
    state.append("filter", _INPUT.target, "-j ACCEPT")
    state.jumps.add(_INPUT)


def _to(port: int) -> str:
    return f"-p udp -m udp --dport {port}"


def _prepend(state: KernelState, table: str, chain: str, *rules: str) -> None:
    state.chains[table, chain] = (*rules, *state.chains[table, chain])


def add_wireguard(state: KernelState, facts: HostFacts, keys: Mapping[str, str]) -> None:
    """Add this host's WireGuard link and its peers. `keys`: underlay address of another host → its public key."""
    link = WireGuard(facts.key, facts.port + 1, facts.mtu - WIREGUARD_OVERHEAD, WIREGUARD_ADDRESS)
    state.wireguards[WIREGUARD_LINK] = link
    state.wireguard_peers = {(WIREGUARD_LINK, key): underlay for underlay, key in keys.items() if key != facts.key}
    source: tuple[str, ...] = ()
    if facts.behind_nat:
        # The provider cannot translate addresses inside the tunnel. So there the host has its public address itself.
        # NAT rules would not do: the kernel miscalculates the checksum of a translated VXLAN packet.
        source = (facts.underlay,)
        state.routes[WIREGUARD_TABLE, f"{facts.underlay}/32"] = (LOCAL, "lo")
        state.rules.add(decrypted_rule(facts))
    for underlay in state.wireguard_peers.values():
        state.routes[WIREGUARD_TABLE, f"{underlay}/32"] = (underlay, WIREGUARD_LINK, *source)
    state.sysctls[f"net/ipv4/conf/{WIREGUARD_LINK}/rp_filter"] = "2"  # the route back to a host uses another link
