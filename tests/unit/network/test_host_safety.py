"""The plan's decisions about the host itself: covered addresses, rule priorities, marks and a small MTU."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from swarm_agent.dataplane.own_addresses import held_ports
from swarm_agent.identity.settings import Settings
from swarm_agent.identity.state import SavedState
from swarm_agent.model.network.rows import PortRow
from swarm_agent.model.report.host_use import ADDRESS, GATEWAY, RESOLVER, ROUTE, HostUse
from swarm_agent.network.plan.clashes import clashes, cutting_off
from swarm_agent.network.plan.plan import plan
from swarm_agent.network.plan.routing import first_priority
from swarm_agent.network.plan.state import EngineNetwork
from swarm_agent.network.plan.tables import NetworkTables
from tests.support.network_bed import make_network
from tests.unit.network.test_plan import BRIDGE, FACTS, HOSTS, INGRESS, WEB, row

DUAL = make_network("dual", 4099, subnets=("10.0.2.0/24", "fd00:2::/64"))
TABLES = NetworkTables(
    networks=[INGRESS, DUAL],
    own={INGRESS.id: "10.0.0.2/24", "dual": "10.0.2.2/24"},
    hosts=HOSTS,
    endpoints=[("other", row(5, WEB, vip="10.0.0.9"))],
)
DNS = HostUse(RESOLVER, "10.0.0.2")


@pytest.mark.parametrize(
    ("use", "built", "refused"),
    [
        (HostUse(ROUTE, "10.0.0.0/16"), [], []),
        (HostUse(GATEWAY, "10.0.0.1"), [], [INGRESS.id]),
        (HostUse(GATEWAY, "10.0.0.1"), [BRIDGE], []),
        (HostUse(GATEWAY, "10.0.0.2"), [BRIDGE], [INGRESS.id]),  # the bridge's own address
        (HostUse(GATEWAY, "10.0.2.1"), ["swb-dual"], ["dual"]),
        (HostUse(ADDRESS, "10.0.0.7"), [BRIDGE], [INGRESS.id]),
        (HostUse(ADDRESS, "fd00:2::7"), [], ["dual"]),
        (HostUse(RESOLVER, "10.0.2.53"), ["swb-dual"], ["dual"]),
        (DNS, [], [INGRESS.id]),
        (DNS, [BRIDGE], []),
    ],
)
def test_which_networks_a_host_refuses(use, built, refused):
    assert list(clashes(TABLES, [use], built)[0]) == refused


def test_a_tolerated_clash_is_reported_with_the_way_out():
    [problem] = clashes(TABLES, [DNS], [BRIDGE])[1]
    assert re.search(r"10\.0\.0\.0/24 .*DNS server 10\.0\.0\.2\b.*--subnet", problem)


def test_a_member_that_seems_dead_still_counts_and_a_host_name_is_ignored():
    tables = replace(TABLES, members={"10.0.2.40": "node n3", "manager.example": "a manager"})
    assert "10.0.2.40 (node n3)" in clashes(tables, [], [])[0]["dual"]


def test_before_the_first_manager_answers_only_networks_that_cut_the_host_off_are_removed():
    networks = {str(n): EngineNetwork(str(n), "", "", f"10.0.{n}.0/24", "", "", 1450) for n in range(4)}
    assert list(
        cutting_off(
            networks, [DNS, HostUse(GATEWAY, "10.0.0.1"), HostUse(ADDRESS, "10.0.1.4")], {"10.0.2.4": "a manager"}
        )
    ) == ["1", "2"]


@pytest.mark.parametrize(("theirs", "ours"), [([], 1074), ([32764, 32765], 1074), ([1072, 1073], 1067), ([0, 3], 1074)])
def test_our_rules_come_before_those_that_take_all_packets(theirs, ours):
    assert first_priority(theirs) == ours


@pytest.mark.parametrize("balancer", ["iptables", "ipvs"])
@pytest.mark.parametrize("foreign", [0x40000, 0x80000, 51820, 51821])
def test_no_rule_takes_the_marks_of_tailscale_and_wg_quick_for_ours(balancer, foreign):
    hosts = HOSTS | {f"n{number}": f"192.168.0.{number}" for number in (4, 8)} | {"wg": "192.168.202.108"}
    state = plan(replace(TABLES, hosts=hosts), replace(FACTS, balancer=balancer))
    text = "\n".join(rule for rules in state.chains.values() for rule in rules)
    tests = [(rule.mark, rule.mask) for rule in state.rules]
    tests += [(int(mark, 16), int(mask, 16)) for mark, mask in re.findall(r"(?<!! )--mark (\w+)/(\w+)", text)]
    assert len(tests) > 15 and not [(mark, mask) for mark, mask in tests if mark and foreign & mask == mark]
    assert not any(int(mark, 16) & 0xFF0000 for mark in re.findall(r"--set-xmark (\w+)/", text))


def test_beside_firewalld_ports_use_dnat_and_keep_their_ipvs_services():
    facts = replace(FACTS, balancer="ipvs")
    usual, beside = plan(TABLES, facts), plan(TABLES, replace(facts, firewalld=True))
    assert beside.chains["mangle", "SWARM-PUBLISH"] == () and beside.destinations == usual.destinations
    assert beside.chains["nat", "SWARM-LOOPBACK"] == ()  # its rules would send 127.0.0.1 to a task without a mark
    assert "DNAT --to-destination 10.0.0.5:80" in beside.chains["nat", "SWARM-P-tcp-8080"][-1]


def test_a_published_port_does_not_take_the_agents_metrics_and_the_log_says_so():
    saved = SavedState(
        node_id="me", cluster_id="c", role="worker", listen="0.0.0.0", listen_port=2377, advertise="192.168.7.1",
        advertise_port=2377, data_path="192.168.7.1", managers=[],
    )  # fmt: skip
    facts = replace(FACTS, held=held_ports(saved, Settings(metrics_addr="127.0.0.1:9323")))
    state = plan(replace(TABLES, endpoints=[("other", row(5, PortRow("tcp", 80, 9323, "ingress")))]), facts)
    assert state.chains["nat", "SWARM-PUBLISH"][0] == "-d 127.0.0.1/32 -p tcp -m tcp --dport 9323 -j RETURN"
    assert state.problems == ["published port 9323/tcp on 127.0.0.1: the agent listens there; publish another port"]


def test_a_data_path_over_a_vpn_with_the_mtu_1280_keeps_ipv6_networks_and_sets_no_missing_sysctl():
    state = plan(TABLES, replace(FACTS, mtu=1280))
    assert [state.networks[key].mtu for key in (INGRESS.id, "dual")] == [1230, 1280]
    assert not [path for path in state.sysctls if path.startswith("net/ipv6/conf/swmesh")]
