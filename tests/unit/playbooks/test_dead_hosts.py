"""An unreachable host does not block other hosts, and is never assumed to be outside the cluster."""

from __future__ import annotations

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
    assert "remove it from the group managers" in done.text
    assert fleet.host("node2")["node"] == "" and fleet.calls("swarm_cluster") == []


def test_a_first_run_makes_a_cluster(fleet: Fleet) -> None:
    fleet.add("node1")
    fleet.add("node2", "workers")
    done = fleet.play("site.yml")
    assert done.code == 0, done.text
    assert fleet.host("node1")["role"] == "manager" and fleet.host("node2")["role"] == "worker"
    assert "2 nodes, 1 of them managers" in done.text
