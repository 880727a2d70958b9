"""What differs if the engine's firewall backend is nftables (pure).

Our rules stay in iptables. The engine's are in a table of its own, where an ACCEPT of ours no longer skips them:

- It drops packets for a container that come from another link. The mesh may lead to any network of a task that is not
  internal. So these are made without that protection, and SWARM-FORWARD alone guards them. Mesh connections of the
  engine's other containers get the host's address, so that their replies pass.
- It accepts nothing in iptables, where ufw or the former backend leaves the policy DROP. So we let tasks out, after the
  host's own rules.
- Its nat chains have the priority of ours, and the newer ones come first. So kernel/nftables.py claims port 53 earlier.
"""

from __future__ import annotations

from dataclasses import replace

from .names import MESH_LINK
from .rules import BRIDGES
from .state import IPV6, Jump, KernelState
from .tables import HostFacts

OUT_CHAIN = "SWARM-OUTGOING"


def fit_to_nftables(state: KernelState, facts: HostFacts) -> None:
    """Change a finished plan."""
    state.networks = {key: replace(it, unprotected=not it.internal) for key, it in state.networks.items()}
    own = (f"-s {subnet} -o {MESH_LINK} -j SWARM-OWN" for subnet in facts.engine_subnets)
    state.chains["nat", "SWARM-SOURCE"] = (*own, *state.chains["nat", "SWARM-SOURCE"])
    for table in ("filter", f"filter{IPV6}"):
        if (table, "SWARM-FORWARD") in state.chains:
            state.chains[table, OUT_CHAIN] = ("-j ACCEPT",)
            state.jumps.add(Jump(table, "FORWARD", OUT_CHAIN, match=f"-i {BRIDGES}", is_last=True))
