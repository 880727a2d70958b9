"""One table lists the supported versions. The docs, the lab and the controller's requirements must match it."""

from __future__ import annotations

import re
import subprocess
import sys
import tomllib
from pathlib import Path

from ansible_collections.swarm.cluster.plugins.module_utils.supported import (
    DISTRIBUTIONS,
    ENGINES,
    PYTHONS,
    usable_distributions,
)
from ansible_collections.swarm.lab.plugins.module_utils.releases import ENGINES as LAB_ENGINES
from packaging.requirements import Requirement

ROOT = Path(__file__).resolve().parents[3]


def test_the_docs_match_the_table() -> None:
    done = subprocess.run([sys.executable, str(ROOT / "docs" / "supported_tables.py"), "--check"], check=False)
    assert done.returncode == 0, "write them anew: make reference"


def test_the_lab_has_the_engines_listed_as_tested() -> None:
    assert tuple(LAB_ENGINES) == ENGINES


def read_project(name: str) -> dict:
    return tomllib.loads((ROOT / name).read_text())


def test_the_command_requires_the_newest_python_and_its_ansible_core() -> None:
    *_, newest = PYTHONS
    project = read_project("pyproject.toml")["project"]
    assert project["requires-python"] == f">={newest}"
    assert (ROOT / ".python-version").read_text() == f"{newest}\n"
    [ansible] = [Requirement(text) for text in project["dependencies"] if text.startswith("ansible-core")]
    assert str(ansible.specifier).startswith(f"=={PYTHONS[newest]}.") and ansible.marker is None


def test_the_agent_requires_the_oldest_python_and_the_linters_check_for_it() -> None:
    oldest, *_ = PYTHONS
    tools = read_project("pyproject.toml")["tool"]
    assert read_project("agent/pyproject.toml")["project"]["requires-python"] == f">={oldest}"
    assert tools["ruff"]["target-version"] == f"py{oldest.replace('.', '')}"
    assert tools["mypy"]["python_version"] == oldest
    assert f"\npython_version = {oldest}\n" in (ROOT / "collections/mypy.ini").read_text()


def test_the_roles_name_the_distributions_of_the_table() -> None:
    names = {"bookworm": "Debian 12", "trixie": "Debian 13", "noble": "Ubuntu 24.04", '"9"': "RHEL 9 and derivatives"}
    names["resolute"] = "Ubuntu 26.04"
    for role in ("preflight", "engine", "agent", "cluster", "node"):
        text = (ROOT / "roles" / role / "meta" / "main.yml").read_text()
        found = re.findall(r"versions: \[(.*)\]", text)
        assert [names[word] for words in found for word in words.split(", ")] == [row.name for row in DISTRIBUTIONS], (
            role
        )


def test_distributions_whose_python_is_too_old_are_not_recommended() -> None:
    assert usable_distributions() == ["Debian 12", "Debian 13", "Ubuntu 24.04", "Ubuntu 26.04"]
