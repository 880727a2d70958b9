"""An unreachable host does not block other hosts, and is never assumed to be outside the cluster."""

from __future__ import annotations

import re

import pytest

from tests.unit.playbooks.conftest import Fleet


@pytest.mark.parametrize("playbook", ["site.yml", "playbooks/add_nodes.yml"])
def test_a_replacement_joins_while_a_manager_is_dead(fleet: Fleet, playbook: str) -> None:
    fleet.add("node1", member=True, dead=True)
    fleet.add("node2", member=True)
    fleet.add("node3", member=True)
    fleet.add("node4")
    done = fleet.play(playbook)
    assert fleet.host("node4")["node"] == "id-node4", done.text
    assert fleet.host("node4")["role"] == "manager"
    assert done.text.count("unreachable=1") == 1, done.text
    assert "4 nodes" in done.text


def test_no_cluster_is_created_while_a_manager_is_unreachable(fleet: Fleet) -> None:
    fleet.add("node1", member=True, dead=True)
    fleet.add("node2")
    done = fleet.play("site.yml")
    assert done.code != 0 and "node1" in done.text and "No route to host" in done.text
    assert re.search(r"lost[^.]* group managers", done.text)
    assert fleet.host("node2")["node"] == "" and fleet.calls("swarm_cluster") == []


def test_a_first_run_makes_a_cluster(fleet: Fleet) -> None:
    fleet.add("node1")
    fleet.add("node2", "workers")
    done = fleet.play("site.yml")
    assert done.code == 0, done.text
    assert fleet.host("node1")["role"] == "manager" and fleet.host("node2")["role"] == "worker"
    assert "2 nodes, 1 of them managers" in done.text


@pytest.mark.parametrize("info", [{"node_id": "elsewhere"}, {"local_state": "absent", "node_id": ""}])
def test_only_the_record_is_removed_of_a_host_that_has_a_new_life(fleet: Fleet, info: dict[str, str]) -> None:
    fleet.add("node1", member=True)
    fleet.add("node2", "workers", member=True, summary={"state": "down"}, info=info)
    done = fleet.play("playbooks/remove_node.yml", "-e", "swarm_node=node2")
    assert done.code == 0, done.text
    [call] = fleet.calls("swarm_node")
    assert (call["host"], call["arguments"]["state"], call["arguments"]["force"]) == ("node1", "absent", False)


def test_a_manager_that_is_cut_off_does_not_fail_a_drain(fleet: Fleet) -> None:
    fleet.add("node1", member=True, info={"failed": True, "msg": "no leader", "control_available": False})
    fleet.add("node2", member=True)
    done = fleet.play("playbooks/drain.yml", "-e", "swarm_node=node1")
    assert done.code == 0 and [call["host"] for call in fleet.calls("swarm_node")] == ["node2"], done.text


def test_nothing_is_removed_while_the_managers_are_in_two_clusters(fleet: Fleet) -> None:
    fleet.add("node1", member=True, info={"cluster_id": "another"})
    fleet.add("node2", member=True)
    done = fleet.play("playbooks/remove_node.yml", "-e", "swarm_node=node1")
    assert "not all in the same cluster" in done.text and fleet.calls("swarm_node") == []
