"""The playbooks of this checkout or of an earlier release, run as an operator runs them."""

from __future__ import annotations

import os
import re
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

from tests.support.labkit import ROOT
from tests.support.playbooks import BIN, PATIENCE, PLAYED, Played

OWN_PATHS = ("ANSIBLE_CONFIG", "ANSIBLE_COLLECTIONS_PATH", "ANSIBLE_ROLES_PATH")
"""Variables that would make a release use the files of this checkout."""


@dataclass(frozen=True, slots=True)
class Checkout:
    """A folder with playbooks, roles, collections and the agent's sources."""

    folder: Path = ROOT

    @classmethod
    def of(cls, commit: str, folder: Path) -> Checkout:
        """Unpack a commit of this repository. It builds its agent into our cache."""
        done = subprocess.run(
            ["git", "-c", f"safe.directory={ROOT}", "archive", commit], cwd=ROOT, capture_output=True, check=False
        )
        assert done.returncode == 0, f"this test needs the history (git fetch --unshallow): {done.stderr.decode()}"
        subprocess.run(["tar", "--extract", "--directory", str(folder)], input=done.stdout, check=True)
        (folder / ".cache").symlink_to(ROOT / ".cache")
        return cls(folder)

    @property
    def python_path(self) -> str:
        """The value of PYTHONPATH with which `swarm` is this checkout's command."""
        return ":".join(str(self.folder / name) for name in ("client", "collections", "agent"))

    def play(self, inventory: Path, *arguments: str, check: bool = True) -> Played:
        """Run ansible-playbook in this folder. With `check`, it must succeed."""
        environment = {name: value for name, value in os.environ.items() if name not in OWN_PATHS}
        environment |= {"PATH": f"{BIN}:{os.environ['PATH']}", "ANSIBLE_NOCOLOR": "1"}
        begun = time.monotonic()
        done = subprocess.run(
            [str(BIN / "ansible-playbook"), "-i", str(inventory), *arguments],
            cwd=self.folder, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT, text=True, timeout=PATIENCE, check=False,
        )  # fmt: skip
        recap = re.findall(r"^(\S+) +: ok=\d+ +changed=(\d+)", done.stdout, re.MULTILINE)
        changed = {host: int(count) for host, count in recap if host != "localhost"}
        played = Played(done.returncode, done.stdout, time.monotonic() - begun, changed, {}, arguments)
        PLAYED.append(played)
        assert not check or done.returncode == 0, f"$ ansible-playbook {' '.join(arguments)}\n{done.stdout[-8000:]}"
        return played
