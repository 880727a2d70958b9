"""The playbooks test the paths of new hosts before they join, and tell the firewalls who is in the cluster."""

from __future__ import annotations

import re

from tests.unit.playbooks.conftest import Fleet

UFW = {"filters": ["ufw"]}


def test_a_closed_port_stops_the_run_before_anything_is_installed(fleet: Fleet) -> None:
    fleet.add("node1")
    fleet.add("node2", "workers", lost=["vxlan"])
    done = fleet.play("site.yml", "--forks", "1")
    assert done.code != 0 and re.search(r"node2 \(10\.0\.0\.2\) [^.]*4789/udp from node1", done.text), done.text
    assert fleet.calls("swarm_engine") == fleet.calls("swarm_cluster") == []


def test_members_pass_without_probes_or_rules_and_the_variable_keeps_a_firewall_as_it_is(fleet: Fleet) -> None:
    fleet.add("node1", member=True, facts=UFW, lost=["vxlan"], failing=["swarm_firewall"])
    fleet.add("node2", "workers", member=True, facts=UFW, inventory={"swarm_firewall": False})
    done = fleet.play("site.yml", "--tags", "paths")
    assert done.code == 0 and fleet.calls("swarm_netcheck") == [], done.text
    assert [call["host"] for call in fleet.calls("swarm_firewall")] == ["node1"]
    assert re.search(r"firewall of node1 [^.]*lack", done.text)


def test_the_firewalls_follow_an_added_and_a_removed_host_while_another_is_dead(fleet: Fleet) -> None:
    fleet.add("node1", member=True, facts=UFW, summary={"address": "10.0.0.1"}, inventory=fleet.install_swarmctl())
    fleet.add("node2", "workers", member=True, dead=True, summary={"address": "10.0.0.2"})
    fleet.add("node3", "workers", facts=UFW, summary={"address": "10.0.0.3"})
    done = fleet.play("playbooks/add_nodes.yml")
    assert fleet.host("node3")["node"] and "not tested: node2" in done.text, done.text
    opened = {call["host"]: sorted(call["arguments"]["hosts"]) for call in fleet.calls("swarm_firewall")}
    assert opened == {name: ["10.0.0.1", "10.0.0.2", "10.0.0.3"] for name in ("node1", "node3")}

    done = fleet.play("playbooks/remove_node.yml", "-e", "swarm_node=node3")
    assert done.code == 0 and re.search(r"firewall of node2 [^.]*removed host", done.text), done.text
    closed = {call["host"]: call["arguments"] for call in fleet.calls("swarm_firewall")[2:]}
    assert closed["node1"] == {"state": "present", "keep_only": ["10.0.0.1", "10.0.0.2"]}
    assert closed["node3"]["state"] == "absent"
