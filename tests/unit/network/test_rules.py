"""The cost of our rules for packets that do not belong to the cluster."""

from __future__ import annotations

from swarm_agent.network.plan.rules import JUMPS, add_rules
from swarm_agent.network.plan.state import EngineNetwork, KernelState
from swarm_agent.network.plan.tables import HostFacts


def rules_on_arrival(size: int) -> int:
    """Count the rules that a packet for the host itself traverses, with `size` other hosts and networks."""
    hosts = {f"10.99.1.{number}": number for number in range(1, size + 1)}
    networks = [
        EngineNetwork(
            network_id=f"n{n}", name=f"n{n}", bridge=f"swb-{n}", subnet=f"10.0.{n}.0/24", gateway=f"10.0.{n}.2",
            ip_range="", mtu=1450, internal=False,
        )
        for n in range(size)
    ]  # fmt: skip
    state = KernelState(networks={network.network_id: network for network in networks})
    add_rules(state, HostFacts("h1", "10.99.0.1"), hosts, (), set())
    arriving = [jump for jump in JUMPS if jump.parent in ("PREROUTING", "INPUT") and jump.table != "nat"]
    return sum(1 if jump.match else 1 + len(state.chains[jump.table, jump.target]) for jump in arriving)


def test_host_traffic_traverses_no_more_rules_in_a_larger_cluster() -> None:
    assert rules_on_arrival(200) == rules_on_arrival(1) < 10
