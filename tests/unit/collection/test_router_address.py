"""Which floating addresses are refused, and what a drain may leave down. tests/lab runs the real keepalived."""

import ipaddress
import re

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils.router_address import link_for
from ansible_collections.swarm.cluster.plugins.plugin_utils.variables import variable_findings

from swarm_client.resources import health
from swarm_client.rules import router_vrrp

HELD = {"local": "192.0.2.10", "prefixlen": 32, "label": router_vrrp.LABEL}
LINKS = [
    {"ifname": "wg0", "flags": ["POINTOPOINT"], "addr_info": [{"local": "203.0.113.1", "prefixlen": 24}]},
    {"ifname": "eth0", "flags": ["BROADCAST"], "addr_info": [{"local": "198.51.100.7", "prefixlen": 32}]},
    {"ifname": "eth1", "flags": ["BROADCAST"], "addr_info": [HELD, {"local": "192.0.2.11", "prefixlen": 24}]},
]


def problems(address, router=True):
    hosts = {"a": {"swarm_router_address": address}, "b": {"swarm_router": router}}
    return "; ".join(variable_findings(["a"], hosts, {})["problems"])


@pytest.mark.parametrize(
    "value", ["192.0.2.10/24", "2001:db8::1", "a.test", "192.0.2.10\n}", "224.0.0.1", "0.0.0.0", True, 7, ["192.0.2.1"]]
)
def test_a_malformed_address_is_refused(value):
    assert problems(value).startswith("a: swarm_router_address: ")


def test_an_address_needs_a_router_somewhere_in_the_inventory():
    assert problems("192.0.2.10") == problems("", router=False) == problems(None) == ""
    assert "needs routers" in problems("192.0.2.10", router=False)


def test_the_holder_finds_the_link_too():
    assert link_for("192.0.2.10", LINKS) == "eth1"


@pytest.mark.parametrize("address", ["192.0.2.0", "192.0.2.255", "198.51.100.8", "203.0.113.2"])
def test_an_address_outside_the_segments_is_refused(address):
    with pytest.raises(ValueError, match=r"host address.*subnets"):
        link_for(address, LINKS)


def test_clusters_in_one_network_never_share_group_and_id():
    network = ipaddress.ip_network("10.1.64.0/18")
    texts = (router_vrrp.render_files(str(one), "eth0", "")[router_vrrp.CONFIG_FILE] for one in network)
    pairs = {tuple(map(int, re.findall(r"(?:224\.0\.0\.|router_id )(\d+)", text))) for text in texts}
    assert len(pairs) == network.num_addresses
    assert all(150 < group < 251 and 0 < number < 256 for group, number in pairs)


@pytest.mark.parametrize(
    ("running", "desired", "availability", "excused"),
    [(2, 3, "drain", True), (1, 3, "drain", False), (0, 1, "drain", False), (2, 3, "active", False)],
)
def test_a_drain_excuses_only_the_slot_that_it_has_stopped(running, desired, availability, excused):
    spec = {"Name": "db", "Mode": {"Replicated": {"Replicas": desired}}}
    service = {"ID": "s", "Spec": spec, "ServiceStatus": {"RunningTasks": running, "DesiredTasks": desired}}
    volumes = [{"NodeID": "n", "Services": ["db"], "Problem": "it cannot leave"}] * 2
    nodes = [{"ID": "n", "Spec": {"Availability": availability}}]
    assert health.short_by_drains(nodes, [service], volumes) == ["db"] * excused
