"""Cluster networks stay clear of what the hosts use: when they are created, when they get a subnet, and at a join."""

from __future__ import annotations

import json
import random
import re
import subprocess
import sys

import pytest

from swarm_agent.manager.allocator.networks import ipv4
from swarm_agent.manager.control.networks import create_network
from swarm_agent.model.base import decode
from swarm_agent.model.errors import InvalidArgument
from swarm_agent.model.network import overlaps
from swarm_agent.model.objects import Cluster, Network, Node, NodeDescription, NodeStatus
from swarm_agent.model.report.host_use import MAX_USES, HostUse, bounded
from swarm_agent.model.requests import NetworkCreateRequest
from tests.memory_store import memory_store
from tests.unit.manager.allocator_world import INGRESS, World, network, replace

CLOUD = [
    HostUse("gateway", "10.0.1.1", "route default dev eth0"),
    HostUse("resolver", "10.0.0.2", "/etc/resolv.conf"),
    HostUse("address", "10.0.1.10", "eth0"),
    HostUse("address", "fd00:1::10", "eth0"),
    HostUse("route", "10.0.0.0/16", "via 10.0.1.1 dev eth0"),
    HostUse("route", "10.0.1.0/24", "dev eth0"),
    HostUse("network", "172.30.0.0/16", "vlan"),
]


def host(name: str, *uses: HostUse, address: str = "") -> Node:
    return Node(id=name, description=NodeDescription(name), status=NodeStatus(addr=address), host_uses=list(uses))


def routes(*subnets: str) -> list[HostUse]:
    return [HostUse("route", subnet) for subnet in subnets]


def first_subnet(*nodes: Node, pool: str = "10.0.0.0/8") -> str | None:
    world = World(Cluster(id="c", default_addr_pool=[pool], subnet_size=24), *nodes, INGRESS)
    world.plan()
    config = ipv4(world.get(INGRESS))
    return config and config.subnet


# --- subnets that the user gives -------------------------------------------------------------------------------------


async def create(subnet: str, *nodes: Node) -> Network:
    body = {"Name": "back", "Driver": "overlay", "EnableIPv6": ":" in subnet, "IPAM": {"Config": [{"Subnet": subnet}]}}
    request = decode(NetworkCreateRequest, json.dumps(body).encode())
    store = memory_store()
    try:
        await store.update(lambda tx: [tx.create(node) for node in nodes])
        return await store.update(lambda tx: create_network(tx, request, random.Random(1)))
    finally:
        await store.close()


@pytest.mark.parametrize(
    ("subnet", "named"),
    [
        ("10.0.1.8/29", "the address 10.0.1.10 (eth0) of host web1 in the route 10.0.1.0/24 (dev eth0)"),
        ("10.0.1.0/30", "the gateway 10.0.1.1 (route default dev eth0) of host web1"),
        ("10.0.0.0/24", "the DNS server 10.0.0.2 (/etc/resolv.conf) of host web1 in the route 10.0.0.0/16 (via"),
        ("fd00:1::/64", "the address fd00:1::10 (eth0) of host web1"),
        ("192.168.7.0/24", "the cluster address 192.168.7.7 of host silent"),
    ],
)
async def test_a_subnet_that_covers_what_a_host_needs_is_refused(subnet: str, named: str) -> None:
    with pytest.raises(InvalidArgument) as refusal:
        await create(subnet, host("web1", *CLOUD), host("silent", address="192.168.7.7"))
    assert f"subnet {subnet} of network back covers {named}" in str(refusal.value)


@pytest.mark.parametrize(
    ("subnet", "told"),
    [("10.0.9.0/24", "cannot reach other machines in 10.0.9.0/24"), ("172.30.1.0/24", "an engine refuses")],
)
async def test_a_subnet_that_only_overlaps_a_range_is_created_and_reported(subnet: str, told: str) -> None:
    [overlap] = overlaps.find([await create(subnet, host("web1", *CLOUD))], {"web1": CLOUD})
    assert not overlap.vital and told in overlap.problem and "remove network back" in overlap.remedy


def test_a_message_names_only_a_few_hosts() -> None:
    [overlap] = overlaps.find([network("a", "10.0.0.0/24")], {f"web{number}": CLOUD for number in range(500)})
    assert "web2 " in overlap.problem and "web3 " not in overlap.problem and "497 more hosts" in overlap.problem


# --- automatic subnets -----------------------------------------------------------------------------------------------


def test_automatic_subnets_avoid_routes_resolvers_and_local_networks_of_all_hosts() -> None:
    first = host("a", *routes("10.57.0.0/23"), HostUse("resolver", "10.57.3.2"))
    second = host("b", HostUse("network", "10.57.2.128/25"))
    assert first_subnet(first, second) == "10.57.4.0/24"


def test_a_route_over_the_whole_pool_does_not_hide_the_narrower_ones() -> None:
    nodes = [host(name, *routes("10.0.0.0/8", f"10.57.{number}.0/24")) for number, name in enumerate("abc")]
    assert first_subnet(*nodes) == "10.57.3.0/24"


def test_a_host_that_claims_the_pool_in_pieces_costs_the_others_nothing() -> None:
    greedy = host("greedy", *routes(*(f"10.{number}.0.0/15" for number in range(0, 256, 2))))
    honest = host("honest", *routes("10.240.0.0/12"))
    subnet = first_subnet(greedy, honest)
    assert subnet and not overlaps.find([network("a", subnet)], {"honest": honest.host_uses})


def test_no_automatic_subnet_covers_a_resolver_even_if_none_is_left() -> None:
    assert first_subnet(host("a", *CLOUD), pool="10.0.0.0/23") is None


def test_an_existing_network_keeps_its_subnet_when_a_host_starts_to_use_it() -> None:
    world = World(Cluster(id="c"), host("a"), INGRESS)
    world.plan()
    before = world.get(INGRESS)
    world.put(replace(world.objects["a"], host_uses=[HostUse("resolver", "10.57.0.2")]))
    world.plan()
    assert world.get(INGRESS) == before
    [overlap] = overlaps.find([before], overlaps.hosts_of([world.objects["a"]]))
    assert overlap.vital and "docker network create --driver overlay --ingress --subnet" in overlap.remedy


# --- joining ---------------------------------------------------------------------------------------------------------


def test_a_host_that_cannot_work_in_the_cluster_does_not_join() -> None:
    with pytest.raises(InvalidArgument, match=r"join: .* ingress .*DNS server 10.0.0.2.*network rm"):
        overlaps.check_joining([network("ingress", "10.0.0.0/24", ingress=True)], "new", CLOUD)
    with pytest.raises(InvalidArgument, match=r"join: .* back .*10.9.0.7 .*host new"):
        overlaps.check_joining([network("back", "10.9.0.0/24")], "new", [HostUse("member", "10.9.0.7")])


def test_a_host_with_other_overlaps_joins_and_they_are_reported() -> None:
    networks = [network("ingress", "10.0.7.0/24", ingress=True), network("back", "10.0.0.0/24")]
    found = overlaps.check_joining(networks, "new", CLOUD)
    assert [(one.network, one.vital) for one in found] == [("back", True), ("ingress", False)]


def test_a_member_may_not_move_into_a_network() -> None:
    networks, old = [network("back", "10.9.0.0/24")], host("a", address="192.0.2.1")
    assert "cluster address 10.9.0.7" in overlaps.moved_into(networks, old, host("a", address="10.9.0.7"))
    new_path = replace(old, host_uses=overlaps.with_data_path([], "10.9.0.7"))
    assert re.search(r"another address.* network back", overlaps.moved_into(networks, old, new_path))
    assert not overlaps.moved_into(networks, old, host("a", address="192.0.2.2"))
    assert not overlaps.moved_into(networks, new_path, new_path), "an overlap that exists does not lock the node out"


def test_a_node_cannot_report_cluster_addresses_that_it_does_not_announce() -> None:
    stored = overlaps.with_data_path([HostUse("member", "10.9.0.7"), *routes("10.1.0.0/16")], "192.0.2.1")
    assert stored == [HostUse("member", "192.0.2.1"), *routes("10.1.0.0/16")]


# --- what a node reports ---------------------------------------------------------------------------------------------


def test_a_report_is_bounded_and_loses_what_makes_no_sense() -> None:
    odd = [
        HostUse("address", "10.0.0.0/8"),
        HostUse("route", "0.0.0.0/1"),
        HostUse("route", "nonsense"),
        HostUse("resolver", "127.0.0.53"),
        HostUse("address", "fd00::1%\x1b[2J"),
        HostUse("unknown", "10.1.0.0/16"),
    ]
    assert bounded([*odd, HostUse("route", "10.1.0.0/16", "a\x1b\n" + "b" * 10_000)]) == [
        HostUse("route", "10.1.0.0/16", "a" + "b" * 61)
    ]
    assert len(bounded(routes(*(f"10.{a}.{b}.0/24" for a in range(99) for b in range(99))))) == MAX_USES


SET_UP = """
for link in eth0 vpn swb-ours; do ip link add $link type bridge; ip link set $link up; done
ip address add 10.0.1.10/24 dev eth0
ip address add 10.8.0.2/24 dev vpn
ip address add 10.57.0.2/24 dev swb-ours
ip route add default via 10.0.1.1
ip route add 0.0.0.0/1 dev vpn
ip route add 10.20.0.0/16 dev vpn table 52
ip route add 10.30.0.0/16 nexthop via 10.0.1.2 nexthop via 10.8.0.1
ip route add 10.57.1.7 dev eth0 table 0x73770000
ip route add blackhole 10.40.0.0/16
exec "$0" -c 'from swarm_agent.network.kernel.host_use import read; print(*read(), sep="\\n")'
"""


def test_the_kernels_addresses_and_routes_are_read_without_our_own() -> None:
    command = ["unshare", "--net", "sh", "-ec", SET_UP, sys.executable]
    lines = subprocess.run(command, capture_output=True, text=True, check=True).stdout.splitlines()
    assert [line for line in lines if "DNS server" not in line] == [
        "the gateway 10.0.1.1 (route default dev eth0)",
        "the gateway 10.0.1.2 (route 10.30.0.0/16 dev eth0)",
        "the gateway 10.8.0.1 (route 10.30.0.0/16 dev vpn)",
        "the address 10.0.1.10 (eth0)",
        "the address 10.8.0.2 (vpn)",
        "the route 10.20.0.0/16 (dev vpn)",
        "the route 10.30.0.0/16 (via 10.0.1.2 dev eth0)",
        "the route 10.0.1.0/24 (dev eth0)",
        "the route 10.8.0.0/24 (dev vpn)",
    ]
