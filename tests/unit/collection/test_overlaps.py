"""Preflight compares the cluster's networks with what the hosts use."""

from __future__ import annotations

import random
import re

import pytest
from ansible_collections.swarm.cluster.plugins.filter.subnets import subnet_report

from swarm_agent.manager.allocator.subnets import SubnetPool
from swarm_agent.model.report.host_use import HostUse
from swarm_client.rules import overlaps

ADDRESSES = [
    {"ifname": "lo", "addr_info": [{"local": "127.0.0.1"}]},
    {"ifname": "eth0", "addr_info": [{"local": "10.0.1.10"}]},
    {"ifname": "swb-abc", "addr_info": [{"local": "10.57.0.2"}]},
]
ROUTES = [
    {"dst": "default", "gateway": "10.0.1.1", "dev": "eth0"},
    {"dst": "10.0.0.0/16", "nexthops": [{"gateway": "10.0.1.1", "dev": "eth0"}]},
    {"dst": "0.0.0.0/1", "dev": "tun0"},
    {"dst": "10.57.0.0/24", "dev": "swb-abc"},
    {"type": "local", "dst": "10.0.1.10", "dev": "eth0", "table": "local"},
]
CLOUD = overlaps.list_used_addresses(ADDRESSES, ROUTES, {"/etc/resolv.conf": ["127.0.0.53", "10.0.0.2", "fd00::1"]})


def host(*uses, **facts):
    return {"uses": list(uses), "findings": [], "address": "10.0.1.10", **facts}


def checked(pools=(), **hosts):
    """The findings by host, and the warnings."""
    result = subnet_report(hosts, pools)
    return {name: facts["findings"] for name, facts in result["facts"].items() if facts["findings"]}, result["warnings"]


def test_a_hosts_use_leaves_out_loopback_default_routes_and_the_clusters_links():
    assert [tuple(use.values()) for use in CLOUD] == [
        ("gateway", "10.0.1.1", "route default dev eth0"),
        ("DNS server", "10.0.0.2", "/etc/resolv.conf"),
        ("address", "10.0.1.10", "eth0"),
        ("route", "10.0.0.0/16", "via 10.0.1.1 dev eth0"),
    ]


def test_cloud_hosts_pass_with_the_default_pool():
    assert checked(one=host(*CLOUD, manager=True), two=host(*CLOUD)) == ({}, [])


def test_a_new_clusters_ingress_must_not_cut_off_a_host_that_joins_later():
    findings, warnings = checked(["10.0.0.0/16"], one=host(manager=True), two=host(*CLOUD))
    [finding] = findings.pop("two")
    assert re.search(r"10\.0\.0\.0/24 .*ingress would .* 10\.0\.0\.2 \(/etc/resolv\.conf\)", finding["found"])
    assert "swarm_cluster_address_pools" in finding["fix"] and not findings and not warnings


def test_a_pool_inside_a_route_is_a_warning():
    findings, [warning] = checked(["10.0.8.0/21"], one=host(*CLOUD, manager=True))
    assert not findings and "would overlap" in warning and "route 10.0.0.0/16" in warning and "address_pools" in warning


def test_an_overlap_stops_a_new_host_but_not_a_member():
    member = host(*CLOUD, manager=True, overlays={"10.0.0.0/24": "ingress"})
    findings, [warning] = checked(old=member, new=host(*CLOUD))
    assert list(findings) == ["new"] and "network rm ingress" in findings["new"][0]["fix"]
    assert re.match(r"old: .*10\.0\.0\.0/24 .*ingress overlaps .* 10\.0\.0\.2", warning)


@pytest.mark.parametrize(("subnet", "refused"), [("10.0.1.8/29", True), ("10.0.0.0/24", False)])
def test_another_network_stops_a_new_host_only_if_it_covers_its_cluster_address(subnet, refused):
    findings, warnings = checked(old=host(overlays={subnet: "back"}), new=host(*CLOUD))
    assert (len(findings), len(warnings)) == (refused, not refused)


@pytest.mark.parametrize("seed", range(40))
def test_preflight_predicts_the_subnet_that_the_allocator_chooses(seed):
    rng = random.Random(seed)
    pools, size = rng.choice([([], 0), (["10.0.0.0/8"], 20), (["10.57.0.0/22", "10.58.0.0/23"], 24)])
    prefixes = rng.sample([8, 15, 16, 22, 23, 24, 25], 3)
    ranges = [overlaps.Subnet((f"10.57.{rng.randrange(4)}.0", prefix), strict=False) for prefix in prefixes]
    used = [("address", f"10.57.{rng.randrange(4)}.9"), *(("route", str(one)) for one in ranges)]
    allocator = SubnetPool(pools, size) if pools else SubnetPool()
    for pool, entry in allocator.claims_of_host(HostUse(*use) for use in used):
        pool.hold(entry)
    predicted = overlaps.predict_ingress_subnet(
        [{"kind": kind, "subnet": subnet} for kind, subnet in used], pools, size
    )
    assert str(predicted) == allocator.peek()
