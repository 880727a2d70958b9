"""The package that pip installs on a controller. tests/operations/test_one_command.py forms a cluster with it."""

from __future__ import annotations

import runpy
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest
import yaml

import swarm_agent
from tests.unit.collection.test_package import code_in

ROOT = Path(__file__).resolve().parents[3]


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    """The collection's folder in the unpacked wheel."""
    folder = tmp_path_factory.mktemp("wheel")
    command = [sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", "--wheel-dir", folder, ROOT]
    subprocess.run(command, check=True)
    [wheel] = folder.glob("*.whl")
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(folder)
    return folder / "ansible_collections" / "swarm" / "cluster"


def test_the_collection_has_the_version_of_the_agent():
    about = yaml.safe_load((ROOT / "collections/swarm/cluster/galaxy.yml").read_text())
    assert about["version"] == swarm_agent.__version__


def test_the_wheel_has_all_playbooks_and_roles_except_the_labs(installed):
    for folder, omitted in (("playbooks", {"lab.yml", "demo.yml", "roles"}), ("roles", {"lab"})):
        wanted = {path.name for path in (ROOT / folder).iterdir()} - omitted
        assert {path.name for path in (installed / folder).iterdir()} == wanted


@pytest.mark.parametrize(
    ("source", "target"),
    [
        ("collections/swarm/cluster/plugins", "plugins"),
        ("playbooks/tasks", "playbooks/tasks"),
        ("playbooks/vars", "playbooks/vars"),
        ("client/swarm_cli", "../../../swarm_cli"),
        ("client/swarm_client", "../../../swarm_client"),
    ],
)
def test_the_wheel_has_each_file_that_a_command_may_need(installed, source, target):
    assert code_in(installed / target) == code_in(ROOT / source) != set()


def test_the_wheel_builds_the_same_agent_as_the_checkout_and_caches_it_elsewhere(installed, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    ours, theirs = (runpy.run_path(str(tree / "agent" / "package.py")) for tree in (ROOT, installed))
    assert [path.read_bytes() for path in theirs["sources"]().values()] == [
        path.read_bytes() for path in ours["sources"]().values()
    ]
    assert (ours["default_cache"](), theirs["default_cache"]()) == (ROOT / ".cache", tmp_path / "swarm-cluster")
