"""The plan beside an engine whose firewall backend is nftables. tests/lab/test_nftables.py needs Docker 29."""

import shutil
from dataclasses import replace

import pytest

from swarm_agent.network.bridge_networks import BridgeNetworks, creation_request, read_network
from swarm_agent.network.kernel.xtables import is_first, parse_save, restore_text
from swarm_agent.network.plan.diff import Restore
from swarm_agent.network.plan.plan import plan
from swarm_agent.network.plan.tables import HostFacts, NetworkTables
from tests.support.network_bed import make_network
from tests.unit.node.test_standard_checks import in_namespaces, needs_root

TABLES = NetworkTables(
    networks=[make_network("ingress", 4097, ingress=True), make_network("closed", 4098, internal=True)],
    own={"ingress": "10.0.0.2/24", "closed": "10.0.1.2/24"},
)
IPTABLES = HostFacts("h1", "192.0.2.1")
NFTABLES = replace(IPTABLES, engine_nftables=True, engine_subnets=("172.17.0.0/16",))


def test_the_engine_keeps_protecting_all_bridges_that_the_mesh_can_reach_otherwise():
    def list_unprotected(facts):
        bodies = [creation_request(network, network.name) for network in plan(TABLES, facts).networks.values()]
        return [body["Name"] for body in bodies if read_network(body | {"Id": "1"}).unprotected]

    assert list_unprotected(IPTABLES) == []
    assert list_unprotected(NFTABLES) == ["ingress"]


async def test_a_bridge_is_created_again_for_nftables_but_not_for_the_way_back():
    class Engine:
        async def recreate(self, old, new):
            recreated.append(new.name)
            return new

    recreated, bridges = [], BridgeNetworks(Engine(), lambda: 0.0)
    bridges.networks = dict(plan(TABLES, IPTABLES).networks)
    for facts in (IPTABLES, NFTABLES, NFTABLES, IPTABLES):
        assert await bridges.create(plan(TABLES, facts).networks) == []
    assert recreated == ["ingress"]


def test_the_hosts_own_rules_come_before_the_one_that_lets_tasks_out():
    [jump] = plan(TABLES, NFTABLES).jumps - plan(TABLES, IPTABLES).jumps
    saved = "*filter\n:FORWARD DROP [0:0]\n-A FORWARD -d 169.254.0.0/16 -j DROP\n"
    [added] = [
        line for line in restore_text(Restore("filter", jumps=(jump,)), parse_save(saved)).splitlines() if "-j" in line
    ]
    assert added.startswith("-A FORWARD ")
    assert is_first(parse_save(saved + added), jump)


KEEP = """
import os
from swarm_agent.network.kernel import nftables

def look(wanted):
    nftables.keep_tables(wanted=wanted)
    print([int(nftables.has_table(name)) for name in (nftables.NAMES_TABLE, nftables.FORWARDING_TABLE)], end="")

look(True)
os.system("echo 0 > /proc/sys/net/ipv4/ip_forward")
look(True), look(True), look(False)
"""


@needs_root
@pytest.mark.skipif(not shutil.which("nft"), reason="needs nft")
def test_forwarding_is_limited_only_if_the_agent_turns_it_on_and_stays_so():
    assert in_namespaces("--net", "echo 1 > /proc/sys/net/ipv4/ip_forward", KEEP) == "[1, 0][1, 1][1, 1][0, 1]"
