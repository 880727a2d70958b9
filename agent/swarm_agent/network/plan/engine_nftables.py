"""What differs if the engine's firewall backend is nftables (pure).

Our rules stay in iptables. The engine's are in a table of its own, where an ACCEPT of ours no longer skips them:

- It drops packets for a container that come from another link. The mesh may lead to any network of a task that is not
  internal. So these are made without that protection, and SWARM-FORWARD alone guards them. Mesh connections of the
  engine's other containers get the host's address, so that their replies pass.
- It accepts nothing in iptables, where ufw or the former backend leaves the policy DROP. So after the host's own
  rules, we let tasks out, and admit the ports of those on the default bridge. The engine's table still filters them.
- Its nat chains have the priority of ours, and the newer ones come first. So kernel/nftables.py claims port 53 earlier.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from swarm_agent.model.network.rows import PortRow

from .names import MESH_LINK
from .rules import BRIDGES
from .state import IPV6, Jump, KernelState
from .tables import HostFacts

LAST_CHAIN = "SWARM-LAST"
DEFAULT_BRIDGE = "docker0"  # of builds, and of tasks without a network


def fit_to_nftables(state: KernelState, facts: HostFacts, lone_ports: Iterable[PortRow]) -> None:
    """Change a finished plan."""
    state.networks = {key: replace(it, unprotected=not it.internal) for key, it in state.networks.items()}
    own = (f"-s {subnet} -o {MESH_LINK} -j SWARM-OWN" for subnet in facts.engine_subnets)
    state.chains["nat", "SWARM-SOURCE"] = (*own, *state.chains["nat", "SWARM-SOURCE"])
    ports = {(port.protocol, port.published) for port in lone_ports}
    rules = (
        *(f"-i {bridge} -j ACCEPT" for bridge in (BRIDGES, DEFAULT_BRIDGE)),
        f"-o {DEFAULT_BRIDGE} -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT",
        *(
            f"-o {DEFAULT_BRIDGE} -p {protocol} -m conntrack --ctstate DNAT --ctorigdstport {number} -j ACCEPT"
            for protocol, number in sorted(ports)
        ),
    )
    for table in ("filter", f"filter{IPV6}"):
        if (table, "SWARM-FORWARD") in state.chains:
            state.chains[table, LAST_CHAIN] = rules
            state.jumps.add(Jump(table, "FORWARD", LAST_CHAIN, is_last=True))
