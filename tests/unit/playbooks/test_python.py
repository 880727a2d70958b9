"""When the playbooks install a host's Python, and how upgrade.yml repairs agents that have lost theirs."""

from __future__ import annotations

import re
import sys
from pathlib import Path

import pytest

from tests.unit.playbooks.conftest import Fleet

NO_ENGINE = {"check": "engine", "found": "no Docker Engine", "wanted": "one", "fix": "add its repository"}


def without_python(fleet: Fleet, name: str) -> Path:
    """Add a host whose finding ends once the returned file exists."""
    python = fleet.folder / "python3.12"
    finding = {"check": "python", "found": "no Python", "wanted": "one", "fix": "dnf install python3.12"}
    finding |= {"command": f"ln -s {sys.executable} {python}", "interpreter": str(python)}
    fleet.add(name, facts={"findings": [finding]})
    return python


def test_python_is_installed_if_nothing_else_is_wrong(fleet: Fleet) -> None:
    python = without_python(fleet, "node1")
    fleet.add("node2", "workers")
    done = fleet.play("site.yml", "--tags", "engine")
    assert done.code == 0 and python.exists(), done.text
    assert sorted(call["host"] for call in fleet.calls("swarm_host_facts")) == ["node1", "node1", "node2"]


@pytest.mark.parametrize(("options", "others"), [(["--check"], []), (["--tags", "preflight"], []), ([], [NO_ENGINE])])
def test_otherwise_it_is_only_listed(fleet: Fleet, options: list[str], others: list[dict[str, str]]) -> None:
    python = without_python(fleet, "node1")
    fleet.add("node2", "workers", facts={"findings": others})
    done = fleet.play("site.yml", *options)
    assert done.code and "dnf install python3.12" in done.text and not python.exists(), done.text
    assert ("add its repository" in done.text) == bool(others)


def test_a_stranded_agent_is_repaired_before_the_cluster_must_be_healthy(fleet: Fleet) -> None:
    fleet.add("manager1", member=True)
    fleet.add("worker1", "workers", member=True, facts={"agent_stranded": True, "has_router": True})
    done = fleet.play("playbooks/upgrade.yml", "--check")
    assert done.code and re.search(r"agent again [^.]*worker1", done.text), done.text
    [repair] = fleet.calls("swarm_agent")
    assert repair["host"] == "worker1" and repair["arguments"]["router_unit"] and not fleet.calls("swarm_ready")
