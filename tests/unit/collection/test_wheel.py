"""The package that pip installs on a controller. tests/operations/test_one_command.py forms a cluster with it."""

from __future__ import annotations

import os
import runpy
import shutil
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


def test_the_wheels_library_needs_only_pyyaml(installed, tmp_path):
    shutil.copytree(installed.parents[2] / "swarm_client", tmp_path / "swarm_client")
    (tmp_path / "yaml").symlink_to(Path(yaml.__file__).parent)
    program = "from swarm_client import *; print(connect.__name__)"
    assert subprocess.check_output([sys.executable, "-ES", "-c", program], cwd=tmp_path, text=True) == "connect\n"


def test_a_collection_from_a_git_url_has_the_library(tmp_path):
    """ansible-galaxy omits a link that leaves the collection's folder."""
    repository, ignored = tmp_path / "repository", shutil.ignore_patterns("__pycache__")
    for folder in ("collections", "client"):
        shutil.copytree(ROOT / folder, repository / folder, symlinks=True, ignore=ignored)
    commit = "git init -q && git add . && git -c user.name=test -c user.email=test@example.com commit -qm test"
    subprocess.run(commit, shell=True, cwd=repository, check=True)
    url = f"git+file://{repository}#/collections/swarm/cluster"
    command = [sys.executable, "-m", "ansible", "galaxy", "collection", "install", "--force", "-p", tmp_path, url]
    subprocess.run(
        command, cwd=tmp_path, env={**os.environ, "ANSIBLE_HOME": str(tmp_path)}, capture_output=True, check=True
    )
    shutil.rmtree(repository)
    library = tmp_path / "ansible_collections/swarm/cluster/plugins/module_utils/swarm_client"
    assert code_in(library) == code_in(ROOT / "client/swarm_client") != set()
