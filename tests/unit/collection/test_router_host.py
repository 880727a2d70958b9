"""What preflight says about a router's host, and which firewall rules it lacks. tests/operations runs the real ones."""

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils import router_firewall, router_host
from ansible_collections.swarm.cluster.plugins.module_utils.membership import membership_plan
from ansible_collections.swarm.cluster.plugins.modules.swarm_node import wanted_labels

from swarm_agent.model.routing.routes import read_routing
from swarm_client.resources.routes import read_route_claims

FINE = {"holders": {}, "lacks_lua": False}
ANYWHERE = "0.0.0.0/0 any 0.0.0.0/0"


@pytest.mark.parametrize(
    ("facts", "found"),
    [
        ({}, []),
        ({"lacks_lua": True}, ["HAProxy without Lua"]),
        ({"holders": {"80/tcp": "nginx"}}, ["80/tcp is in use by nginx"]),
    ],
)
def test_findings(facts, found):
    assert [entry["found"] for entry in router_host.findings({**FINE, **facts})] == found


@pytest.mark.parametrize(
    ("rule", "lacking"),
    [
        (f"allow tcp 8080 {ANYWHERE} in", [80, 443]),
        (f"allow udp 443 {ANYWHERE} in", [80, 443]),
        (f"allow tcp 443 {ANYWHERE} out", [80, 443]),
        (f"route:allow tcp 443 {ANYWHERE} in", [80, 443]),
        ("allow any any 0.0.0.0/0 any 10.0.80.0/24 in", [80, 443]),
        (f"deny any 80 {ANYWHERE} in_eth0", [443]),
        ("allow tcp 443 0.0.0.0/0 any 10.0.0.5 in comment=6c62", [80]),
        (f"allow tcp 80,443 {ANYWHERE} Nginx%20Full - in", []),
        (f"allow tcp 1:1024 {ANYWHERE} in", []),
    ],
)
def test_a_port_with_a_rule_of_ufw_is_left_alone(rule, lacking):
    assert router_firewall.without_ufw_rule(f"*filter\n### tuple ### {rule}\n") == lacking


@pytest.mark.parametrize(
    ("line", "lacking"),
    [
        ("services: dhcpv6-client http3 ssh", [80, 443]),
        ("services: https ssh", [80]),
        ("ports: 80/tcp 443/udp", [443]),
        ("source-ports: 80/tcp", [80, 443]),
        ('rule family="ipv4" source address="10.0.0.5" port port="443" protocol="tcp" accept', [80]),
        ('rule service name="http" reject', [443]),
        ("target: ACCEPT", []),
    ],
)
def test_a_port_with_a_rule_of_firewalld_is_left_alone(line, lacking):
    assert router_firewall.without_firewalld_rule(f"public (default, active)\n  {line}\n  protocols: \n") == lacking


@pytest.mark.parametrize(
    ("wanted", "state", "differs"),
    [(False, None, False), (True, "ready", False), (True, None, True), (False, "ready", True), (True, "failing", True)],
)
def test_a_router_that_does_not_serve_is_checked_by_each_run(wanted, state, differs):
    node = {"id": "1", "role": "manager", "availability": "active", "labels": {}}
    info = {"local_state": "active", "control_available": True, "node_id": "1", "node_ids": ["1"], "nodes": [node]}
    info["routers"] = [{"id": "1", "state": state}] if state else []
    plan = membership_plan({"a": info}, ["a"], {"a": {"availability": "", "labels": {}, "router": wanted}})
    assert plan["differing"] == ["a"] * differs


def test_only_the_option_router_removes_the_routers_label():
    current = {"swarm.http.router": "true", "disk": "ssd"}
    params = {"labels": {}, "labels_to_remove": None, "labels_state": "replace", "router": None}
    assert wanted_labels(params, current) == {"swarm.http.router": "true"}
    assert wanted_labels({**params, "labels": None, "router": False}, current) == {"disk": "ssd"}


def test_the_collection_finds_the_same_routes_in_labels_as_the_agent():
    short = {
        "host": "A.test, b.test",
        "path": "/a/",
        "redirect_from": "c.test",
        "routes.x.path": "/x",
        "routes.y.host": "d",
    }
    labels = {f"swarm.http.{name}": text for name, text in short.items()}
    assert read_route_claims(labels) == set(read_routing(labels).claims)
