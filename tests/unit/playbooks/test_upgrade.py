"""The order in which upgrade.yml upgrades hosts."""

from __future__ import annotations

import pytest

from tests.unit.playbooks.conftest import Fleet


@pytest.mark.parametrize(("options", "rounds"), [([], 5), (["-e", "swarm_upgrade_serial=50%"], 3)])
def test_workers_can_upgrade_in_batches_but_managers_one_by_one(fleet: Fleet, options: list[str], rounds: int) -> None:
    for name in ("manager1", "manager2"):
        fleet.add(name, member=True)
    for name in ("worker1", "worker2", "worker3"):
        fleet.add(name, "workers", member=True)
    if options:
        fleet.add("worker4", "workers", member=True)
        rounds += 1
    done = fleet.play("playbooks/upgrade.yml", *options)
    assert done.code == 0, done.text
    assert done.text.count("TASK [Read the node]") == rounds
    upgraded = [call["host"] for call in fleet.calls("swarm_agent")]
    # Neither manager is the leader here, so either may come first.
    assert upgraded[-4] == upgraded[-3] != upgraded[-2] == upgraded[-1]
    assert set(upgraded[-4:]) == {"manager1", "manager2"}


def make_duty(name, when, *names):
    return {"id": name, "release": "0.11", "when": when, "text": f"Do {name}.", "names": names, "unknown": ""}


def test_check_mode_names_each_duty_once_also_if_the_cluster_is_not_healthy(fleet: Fleet) -> None:
    of_cluster, failing = [make_duty("this", "after", "shop_db")], ["swarm_ready"]
    fleet.add("manager1", member=True, cluster_duties=of_cluster, failing=failing)
    for name in ("worker1", "worker2"):
        fleet.add(name, "workers", member=True, host_duties=[make_duty("that", "before", name)])
    done = fleet.play("playbooks/upgrade.yml", "--check")
    assert done.code != 0 and not fleet.calls("swarm_agent")
    before = done.text.index("Before the upgrade (0.11), worker1 and worker2: Do that.")
    assert before < done.text.index("After the upgrade (0.11), shop_db: Do this.") and done.text.count("Do that.") == 1
    assert "-e swarm_upgrade_since=0.10" in done.text


def test_a_host_outside_of_the_run_is_named_if_a_release_has_duties_for_hosts(fleet: Fleet) -> None:
    fleet.add("manager1", member=True, failing=["swarm_ready"])
    fleet.add("worker1", "workers", member=True)
    limited = "playbooks/upgrade.yml", "--check", "--limit", "manager1"
    assert "does not reach them: worker1" in fleet.play(*limited).text
    assert "find nothing for you to do" in fleet.play("playbooks/upgrade.yml", "--check").text
