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
from tests.support.laptop import Laptop
from tests.unit.collection.test_package import code_in

ROOT = Path(__file__).resolve().parents[3]


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    """The collection's folder in the unpacked wheel."""
    return unpack_wheel(ROOT, tmp_path_factory.mktemp("wheel"))


def unpack_wheel(checkout, folder):
    command = [sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", "--wheel-dir", folder, checkout]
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


@pytest.fixture(scope="module")
def repository(tmp_path_factory):
    return Laptop(tmp_path_factory.mktemp("git")).repository()


def test_a_clone_of_git_for_windows_gives_the_same_wheel(repository, installed, tmp_path):
    """Its defaults write each link as a text file, and end lines with CRLF."""
    settings = ["-c", "core.symlinks=false", "-c", "core.autocrlf=true"]
    subprocess.run(["git", *settings, "clone", "--quiet", repository, tmp_path / "clone"], check=True)
    ours, theirs = installed.parents[2], unpack_wheel(tmp_path / "clone", tmp_path / "wheel").parents[2]
    assert code_in(theirs / "swarm_client") == code_in(ours / "swarm_client")
    files = [path.relative_to(theirs) for path in theirs.glob("*/**/*") if path.is_file() and path.name != "RECORD"]
    assert [name for name in files if (theirs / name).read_bytes() != (ours / name).read_bytes()] == []

    editable = [sys.executable, "-m", "pip", "install", "--no-deps", "--target", tmp_path / "target", "--editable"]
    refused = subprocess.run([*editable, tmp_path / "clone"], capture_output=True, text=True)
    assert refused.returncode and "core.symlinks=true" in refused.stderr


def run_ansible(folder, *words):
    """Run a command that sees only the collections in this folder."""
    settings = {"ANSIBLE_HOME": str(folder), "ANSIBLE_COLLECTIONS_PATH": str(folder)}
    environment = {**os.environ, **settings, "ANSIBLE_COLLECTIONS_SCAN_SYS_PATH": "false"}
    command = [sys.executable, "-m", "ansible", *words]
    done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr


def install_from(url, folder):
    run_ansible(folder, "galaxy", "collection", "install", "--force", url)
    return folder / "ansible_collections/swarm/cluster"


def test_a_collection_from_a_git_url_has_the_library(repository, tmp_path):
    """ansible-galaxy omits a link that leaves the collection's folder."""
    collection = install_from(f"git+file://{repository}#/collections/swarm/cluster", tmp_path)
    assert code_in(collection / "plugins/module_utils/swarm_client") == code_in(ROOT / "client/swarm_client") != set()


def test_the_plain_git_url_gives_what_the_wheel_gives(repository, installed, tmp_path):
    collection = install_from(f"git+file://{repository}", tmp_path)
    for folder in ("playbooks", "roles", "plugins", "meta", "monitoring"):
        assert code_in(collection / folder) == code_in(installed / folder) != set()
    ours, theirs = (runpy.run_path(str(tree / "agent" / "package.py")) for tree in (installed, collection))
    assert theirs["sources"]().keys() == ours["sources"]().keys()
    assert all(path.exists() for path in theirs["sources"]().values())
    assert theirs["default_cache"]() == ours["default_cache"]()
    run_ansible(tmp_path, "playbook", "--syntax-check", "swarm.cluster.site")
