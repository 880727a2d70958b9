"""The cost of our rules for each packet. tests/lab/test_network_costs.py counts with real packets."""

from __future__ import annotations

from dataclasses import replace

import pytest

from swarm_agent.model.report.encryption_stages import EncryptionStage
from swarm_agent.network.plan.plan import plan
from swarm_agent.network.plan.state import KernelState
from swarm_agent.network.plan.tables import NetworkTables
from tests.unit.network.test_plan import FACTS, INGRESS

OFF, ON = EncryptionStage.OFF, EncryptionStage.ON


def plan_host(balancer: str, stage: EncryptionStage) -> KernelState:
    hosts = {f"h{number}": f"10.99.1.{number}" for number in range(1, 20)}
    tables = NetworkTables([INGRESS], {INGRESS.id: "10.0.0.2/24"}, hosts, encryption=stage)
    return plan(tables, replace(FACTS, balancer=balancer))


@pytest.mark.parametrize(
    ("balancer", "stage", "count"), [("iptables", OFF, 7), ("iptables", ON, 9), ("ipvs", OFF, 10), ("ipvs", ON, 12)]
)
def test_a_hosts_own_traffic_passes_only_conditional_jumps(balancer: str, stage: EncryptionStage, count: int) -> None:
    jumps = [jump for jump in plan_host(balancer, stage).jumps if jump.table != "nat" and jump.fallback != "FORWARD"]
    assert len(jumps) == count
    assert all(jump.match for jump in jumps)


@pytest.mark.parametrize(("chain", "way"), [("SWARM-NEW-IN", "-i"), ("SWARM-NEW-OUT", "-o")])
def test_with_ipvs_vxlan_packets_skip_the_rules_of_ports_and_vips(chain: str, way: str) -> None:
    rules = plan_host("ipvs", OFF).chains["mangle", chain]
    assert rules[1] == f"! {way} swb-+ -p udp -m udp --dport {FACTS.port} -j RETURN"
