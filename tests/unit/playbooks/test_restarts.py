"""The agents of a cluster restart one at a time, and a failure stops the remaining restarts."""

from __future__ import annotations

from tests.unit.playbooks.conftest import Fleet


def restarts(fleet: Fleet) -> list[str]:
    """Hosts whose agent was allowed to restart, in their order."""
    return [call["host"] for call in fleet.calls("swarm_agent") if not call["arguments"].get("defer_restart")]


def test_changed_settings_restart_one_agent_after_the_other(fleet: Fleet) -> None:
    for name in ("node1", "node2", "node3"):
        fleet.add(name, member=True, agent_answers=[{"deferred": True}, {"changed": True}])
    done = fleet.play("site.yml")
    assert done.code == 0, done.text
    assert restarts(fleet) == ["node1", "node2", "node3"]
    assert done.text.count("PLAY [Restart the agents one by one]") == 3


def test_settings_that_break_the_first_agent_leave_the_others_alone(fleet: Fleet) -> None:
    for name in ("node1", "node2", "node3"):
        fleet.add(name, member=True, agent_answers=[{"deferred": True}, {"failed": True, "msg": "does not start"}])
    done = fleet.play("site.yml")
    assert done.code != 0 and "does not start" in done.text
    assert restarts(fleet) == ["node1"]


def test_the_agent_role_does_not_run_again_without_a_restart(fleet: Fleet) -> None:
    fleet.add("node1", member=True)
    done = fleet.play("site.yml")
    assert done.code == 0 and "Could not match" not in done.text, done.text
    assert restarts(fleet) == []
