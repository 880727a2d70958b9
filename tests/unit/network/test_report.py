"""The report on ports and VIPs that `swarmctl mesh` shows."""

from __future__ import annotations

from dataclasses import replace

import pytest

from swarm_agent.network.plan.plan import plan
from swarm_agent.network.plan.tables import NetworkTables
from swarm_agent.network.report import Frontend, Reporter
from tests.unit.network.test_plan import FACTS, HOSTS, INGRESS, WEB, row

ROWS = (("other", row(5, WEB, vip="10.0.0.9")), ("me", row(4, WEB, vip="10.0.0.9", active=False)))


def reported(balancer: str, connections: int = 0) -> list[Frontend]:
    tables = NetworkTables([INGRESS], {INGRESS.id: "10.0.0.2/24"}, HOSTS, ROWS)
    state = plan(tables, replace(FACTS, balancer=balancer))
    counted = dict.fromkeys(state.destinations, connections)
    return Reporter(tables, FACTS.node_id, state, counted).frontends()


@pytest.mark.parametrize("balancer", ["iptables", "ipvs"])
def test_each_port_and_vip_lists_its_tasks_with_host_and_state(balancer: str) -> None:
    port, vip = reported(balancer)
    assert (port.kind, port.name, port.network) == ("port", "8080/tcp", "ingress")
    assert (vip.kind, vip.name, vip.network) == ("vip", "10.0.0.9", "ingress")
    assert [(item.address, item.host, item.here, item.state) for item in port.backends] == [
        ("10.0.0.4:80", "192.168.7.1", True, "draining"),
        ("10.0.0.5:80", "192.168.7.2", False, "active"),
    ]
    assert [item.address for item in vip.backends] == ["10.0.0.4", "10.0.0.5"]


def test_the_report_names_the_kernel_chain_or_ipvs_service() -> None:
    port, vip = reported("iptables")
    assert (port.programmed, vip.programmed) == ("nat SWARM-P-tcp-8080", "nat SWARM-V-10.0.0.9")
    port, vip = reported("ipvs")
    assert port.programmed.startswith("ipvs 0x")
    assert vip.programmed.count("0x") == 2  # one for UDP, one for other protocols


def test_connections_are_counted_over_all_services_of_a_vip() -> None:
    port, vip = reported("ipvs", connections=3)
    assert [item.connections for item in port.backends] == [3, 3]
    assert [item.connections for item in vip.backends] == [3, 6]  # the draining task is not in the UDP service
    assert [item.connections for item in reported("iptables")[0].backends] == [None, None]


def test_a_port_without_an_active_task_says_so() -> None:
    rows = (("me", row(4, WEB, active=False)),)
    tables = NetworkTables([INGRESS], {INGRESS.id: "10.0.0.2/24"}, HOSTS, rows)
    state = plan(tables, FACTS)
    (port,) = Reporter(tables, FACTS.node_id, state, {}).frontends()
    assert port.programmed == "nothing: no task is active"
