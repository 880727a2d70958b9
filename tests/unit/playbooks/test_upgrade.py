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
