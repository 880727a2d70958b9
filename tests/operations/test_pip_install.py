"""A controller that has only `pip install git+URL`: no clone, no ansible.cfg, and a site-packages that never changes.

pip installs the checkout's last commit. It builds the same wheel as `pip wheel`.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys

import pytest

import swarm_agent
from tests.support.clusterkit import nodes, outside, with_agents
from tests.support.labkit import ROOT, Home, run

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]


@pytest.fixture
def environment(tmp_path):
    """An empty virtual environment, without even pip, into which the project was installed."""
    folder = tmp_path / "environment"
    run([sys.executable, "-m", "venv", "--without-pip", str(folder)])
    pip = [sys.executable, "-m", "pip", "--python", folder / "bin" / "python", "install", "--quiet", "--no-compile"]
    subprocess.run([*pip, f"git+file://{ROOT}"], check=True)
    return folder


def contents(folder):
    """The files and their times, except bytecode. Permissions cannot stop root, so the test compares these."""
    return {path: path.stat().st_mtime_ns for path in folder.rglob("*") if path.is_file() and path.suffix != ".pyc"}


def test_the_installed_playbook_forms_a_cluster_from_any_folder(lab, environment, tmp_path):
    outside(with_agents(lab))
    work, cache = tmp_path / "work", tmp_path / "cache" / "swarm-cluster"
    for folder in (work, cache):
        folder.mkdir(parents=True)
    for downloaded in (ROOT / ".cache").glob("dependencies-*"):
        (cache / downloaded.name).symlink_to(downloaded)
    shutil.copy(Home(ROOT).inventory, work / "hosts.yml")
    lab.host("host3").exec("systemctl stop swarm-agent && rm -r /opt/swarm-agent")
    variables = {name: text for name, text in os.environ.items() if not name.startswith(("ANSIBLE", "PYTHON"))}
    before = contents(environment)

    done = subprocess.run(
        [environment / "bin" / "ansible-playbook", "-i", "hosts.yml", "swarm.cluster.site"],
        cwd=work, env={**variables, "XDG_CACHE_HOME": str(cache.parent)}, input="", capture_output=True, text=True,
    )  # fmt: skip

    assert done.returncode == 0 and "WARNING" not in done.stderr, done.stdout + done.stderr
    first = lab.host("host1")
    assert [node["Status"] for node in nodes(first)] == ["Ready"] * len(lab.hosts)
    assert lab.host("host3").exec("swarmctl --version").out == f"swarmctl {swarm_agent.__version__}"
    assert "deploy" in run([str(environment / "bin" / "swarm"), "--help"], cwd=work).out
    assert contents(environment) == before and list(cache.glob("swarm-agent-*.tar.gz"))
    outside(lab)
