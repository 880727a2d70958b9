"""Which hosts a playbook works on, when the inventory is left out or wrong."""

from __future__ import annotations

import re

import pytest

from tests.unit.playbooks.conftest import ROOT, Fleet


def test_a_run_without_an_inventory_warns_that_it_changes_this_machine(fleet: Fleet) -> None:
    fleet.add("localhost", facts={"agent": False})
    done = fleet.play("site.yml", "--tags", "preflight", inventory="")
    assert done.code == 0 and "cluster of one" in done.text, done.text


def test_a_run_with_an_inventory_does_not_warn_about_this_machine(fleet: Fleet) -> None:
    fleet.add("node1", facts={"agent": False})
    done = fleet.play("site.yml", "--tags", "preflight")
    assert done.code == 0 and "cluster of one" not in done.text, done.text


@pytest.mark.parametrize("playbook", ["site.yml", "playbooks/status.yml"])
def test_an_inventory_without_hosts_is_an_error(fleet: Fleet, playbook: str) -> None:
    empty = fleet.folder / "empty.yml"
    empty.touch()
    done = fleet.play(playbook, inventory=str(empty))
    assert done.code != 0 and re.search(r"empty\.yml [^.]*no host [^.]*managers", done.text), done.text


def test_syntax_can_be_checked_before_there_are_hosts(fleet: Fleet) -> None:
    playbooks = sorted(f"playbooks/{path.name}" for path in (ROOT / "playbooks").glob("*.yml"))
    done = fleet.play(*playbooks, "--syntax-check", inventory="/dev/null")
    assert done.code == 0, done.text


def test_a_reset_with_an_empty_limit_removes_nothing(fleet):
    fleet.add("one", member=True)
    run = fleet.play("playbooks/reset.yml", "-e", "swarm_reset_confirm=yes", "--limit", "")
    assert not fleet.calls("swarm_cluster") and not fleet.calls("swarm_agent")
    assert run.code and "--limit is empty" in run.text
