"""The command installs on each kind of laptop: without a compiler, and whatever the laptop's own Python is."""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

import pytest

from swarm_agent import __version__
from tests.support.labkit import run
from tests.support.laptop import PINNED, UID, Laptop

ROOT = Path(__file__).resolve().parents[3]
PYTHON = (ROOT / ".python-version").read_text().strip()
LAPTOPS = ("x86_64-apple-darwin", "aarch64-apple-darwin", "x86_64-manylinux_2_28", "aarch64-manylinux_2_28")


@pytest.mark.parametrize("laptop", LAPTOPS)
def test_every_package_has_a_wheel(laptop):
    wanted = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
    # pip would evaluate the environment markers for this machine.
    options = ["--only-binary", ":all:", "--python-platform", laptop, "--python-version", PYTHON]
    done = subprocess.run(
        [sys.executable, "-m", "uv", "pip", "compile", "--python", sys.executable, *options, "-"],
        input="\n".join(wanted),
        env={**os.environ, "MACOSX_DEPLOYMENT_TARGET": "11.0"},
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, done.stderr
    assert "ansible-core==" in done.stdout and "cryptography==" in done.stdout


@pytest.fixture
def user():
    """Somebody with uv, whose python3 is the distribution's."""
    if os.geteuid():
        pytest.skip("another user's commands need root")
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        laptop = Laptop(Path(folder))
        laptop.create()
        laptop.install_uv()
        laptop.variables["PATH"] = f"{laptop.home}/.local/bin:/usr/bin:{laptop.variables['PATH']}"
        run(["chown", "-R", f"{UID}:{UID}", str(laptop.repository())])
        yield laptop


@pytest.mark.parametrize("source", ["wheel", "git"])
def test_uv_installs_the_command_on_its_python_and_then_adds_ansible(user, source):
    package = f"git+file://{user.folder}/repository@{PINNED}"
    if source == "wheel":
        user.run("cd ../repository && uv build --wheel")
        package = "../repository/dist/*.whl"
    user.run(f"uv tool install {package}")
    assert user.run("swarm --version").out == f"swarm {__version__}"
    assert user.run("$(uv tool dir)/swarm-workshop/bin/python --version").out.startswith(f"Python {PYTHON}.")

    user.run(f"uv tool install --with-executables-from ansible-core {package}")
    user.run("~/.local/bin/ansible-playbook --inventory localhost, --syntax-check swarm.cluster.site")
