"""The collection community.docker, as released with the package `ansible` on PyPI, for tests against it.

Only the collection and its dependency (2 MB of 60) are extracted, once, into `.cache/clients`.
"""

from __future__ import annotations

import fcntl
import json
import subprocess
import sys
import zipfile
from pathlib import Path
from typing import Any

from tests.compat.clients import ANSIBLE, CACHE

FOLDERS = ("ansible_collections/community/docker/", "ansible_collections/community/library_inventory_filtering_v1/")


def collection() -> Path:
    """The folder for `collections_path`. Raises CalledProcessError if no package index is reachable."""
    there, partial = CACHE / ANSIBLE, CACHE / "ansible.part"
    if there.exists():
        return there
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "lock").open("w") as lock:  # several processes run tests
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not there.exists():
            subprocess.run(
                [sys.executable, "-m", "pip", "download", "--quiet", "--no-deps", "--dest", str(CACHE), ANSIBLE],
                check=True, capture_output=True, text=True, timeout=300,
            )  # fmt: skip
            wheel = next(CACHE.glob("ansible-*.whl"))
            with zipfile.ZipFile(wheel) as archive:
                archive.extractall(partial, [name for name in archive.namelist() if name.startswith(FOLDERS)])
            wheel.unlink()
            partial.rename(there)
    return there


PROGRAM = """
import importlib, json, sys
from ansible.module_utils.testing import patch_module_args
sys.path.insert(0, sys.argv[1])
with patch_module_args(json.load(sys.stdin)):
    importlib.import_module(f"ansible_collections.community.docker.plugins.modules.{sys.argv[2]}").main()
"""


def run_module(module: str, socket: Path, /, *, check: bool = False, **arguments: Any) -> dict[str, Any]:
    """Run a module of the collection against a socket, as Ansible would on a host, and return its result."""
    given = {"docker_host": f"unix://{socket}", "_ansible_check_mode": check, **arguments}
    done = subprocess.run(
        [sys.executable, "-c", PROGRAM, str(collection()), module],
        input=json.dumps(given), capture_output=True, text=True, timeout=120, check=False,
    )  # fmt: skip
    lines = done.stdout.splitlines()
    assert lines, done.stderr
    answer: dict[str, Any] = json.loads(lines[-1])
    return answer
