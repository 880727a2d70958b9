"""The command installs on each kind of laptop without a compiler: a resolver finds wheels of all its packages."""

from __future__ import annotations

import os
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils.supported import PYTHONS

ROOT = Path(__file__).resolve().parents[3]
LAPTOPS = ("x86_64-apple-darwin", "aarch64-apple-darwin", "x86_64-manylinux_2_28", "aarch64-manylinux_2_28")


@pytest.mark.parametrize("python", PYTHONS)
@pytest.mark.parametrize("laptop", LAPTOPS)
def test_every_package_has_a_wheel(laptop, python):
    wanted = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
    # pip would evaluate the environment markers for this machine.
    options = ["--only-binary", ":all:", "--python-platform", laptop, "--python-version", python]
    done = subprocess.run(
        [sys.executable, "-m", "uv", "pip", "compile", "--python", sys.executable, *options, "-"],
        input="\n".join(wanted),
        env={**os.environ, "MACOSX_DEPLOYMENT_TARGET": "11.0"},
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, done.stderr
    assert f"ansible-core=={PYTHONS[python]}." in done.stdout and "cryptography==" in done.stdout
