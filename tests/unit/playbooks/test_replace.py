"""A lost host is replaced in an order that keeps the quorum. A reinstalled one is not taken for its former node."""

from __future__ import annotations

import json
import re
from typing import Any

from tests.unit.playbooks.conftest import Fleet

REPLACE = "playbooks/replace_node.yml", "-e", "swarm_node=node2"


def reinstalled(fleet: Fleet, *, has_joined: bool) -> None:
    fleet.add("node1", member=True)
    fleet.add("node2", member=has_joined)
    fleet.add("former", member=True, dead=True, hostname="node2")
    del fleet.groups["managers"]["former"]


def test_the_lost_manager_is_demoted_before_the_new_one_joins(fleet: Fleet) -> None:
    fleet.add("node1", member=True)
    fleet.add("node2", member=True, dead=True)
    fleet.add("node3")
    done = fleet.play(*REPLACE, "-e", "swarm_replacement=node3")
    assert done.code == 0, done.text
    assert done.text.index("Demote the lost manager") < done.text.index("Join as a manager")
    assert fleet.calls("swarm_node")[0]["arguments"] == {"name": "id-node2", "role": "worker"}
    assert fleet.calls("swarm_recovery")[-1]["arguments"]["successors"] == {"id-node2": "id-node3"}
    assert fleet.host("node3")["role"] == "manager"


def test_check_mode_only_plans(fleet: Fleet) -> None:
    reinstalled(fleet, has_joined=True)
    fleet.groups["managers"]["node2"] = with_identity(fleet, "id-node2", "id-former")
    done = fleet.play(*REPLACE, "--check")
    assert done.code == 0, done.text
    [call] = fleet.calls("swarm_recovery")
    assert "The new host is node2." in done.text and "ALREADY a member" in done.text
    assert call["arguments"]["successors"] == {"id-former": "id-node2"} and "agreed" not in call["arguments"]


def test_data_without_a_backup_stops_it_before_any_change(fleet: Fleet) -> None:
    fleet.add("node1", member=True, refusals=["volume db cannot be recovered"])
    fleet.add("node2", member=True, dead=True)
    fleet.add("node3")
    done = fleet.play(*REPLACE, "-e", "swarm_replacement=node3")
    assert done.code != 0 and "volume db cannot be recovered" in done.text
    assert not fleet.calls("swarm_node") and not fleet.host("node3")["node"]


def test_a_host_that_runs_is_not_replaced(fleet: Fleet) -> None:
    fleet.add("node1", member=True)
    fleet.add("node2", member=True)
    done = fleet.play(*REPLACE)
    assert done.code != 0 and "node2 runs and is in the cluster" in done.text and not fleet.calls("swarm_node")


def test_a_host_that_returns_after_the_plan_is_not_replaced(fleet: Fleet) -> None:
    fleet.add("node1", member=True)
    fleet.add("node2", member=True, dead=True, summary={"state": "ready"})
    fleet.add("node3")
    agreed = {"replace_agreed": {"refusals": [], "nodes": [{"id": "id-node2"}]}, "swarm_replacement": "node3"}
    done = fleet.play(*REPLACE, "-e", json.dumps(agreed))
    assert done.code != 0 and "node2 has come back" in done.text, done.text
    assert not fleet.calls("swarm_node") and not fleet.host("node3")["node"]


def with_identity(fleet: Fleet, node_id: str, manager_id: str) -> dict[str, Any]:
    """The variables of a host whose agent has saved this state."""
    (fleet.folder / "state").mkdir()
    state = {"node_id": node_id, "managers": [[manager_id, "10.0.0.1:2377"]]}
    (fleet.folder / "state" / "state.json").write_text(json.dumps(state, indent=2))
    return {"swarm_agent_settings": {"state_dir": str(fleet.folder / "state")}}


def test_a_host_that_is_only_cut_off_is_not_replaced(fleet: Fleet) -> None:
    own = with_identity(fleet, "id-node2", "id-node1")
    fleet.add("node1", member=True)
    fleet.add("node2", "workers", member=True, summary={"state": "down"}, inventory=own)
    done = fleet.play(*REPLACE)
    assert done.code != 0 and "its old node" in done.text and not fleet.calls("swarm_recovery")


def test_a_removal_by_name_does_not_take_the_reinstalled_host(fleet: Fleet) -> None:
    reinstalled(fleet, has_joined=True)
    done = fleet.play("playbooks/remove_node.yml", "-e", "swarm_node=node2")
    assert done.code != 0 and re.search(r"node id-former [^.]*down", done.text) and not fleet.calls("swarm_node")


def test_a_reinstalled_host_does_not_join_without_a_word_about_its_former_node(fleet: Fleet) -> None:
    reinstalled(fleet, has_joined=False)
    done = fleet.play("site.yml")
    assert done.code == 0 and re.search(r"node id-former [^.]*listed", done.text), done.text


def test_without_a_quorum_it_names_the_recovery(fleet: Fleet) -> None:
    leaderless = {"failed": True, "leaderless": True, "control_available": False}
    fleet.add("node1", member=True, info=leaderless)
    fleet.add("node2", member=True, dead=True)
    done = fleet.play(*REPLACE)
    assert done.code != 0 and "run playbooks/recover.yml first" in done.text
