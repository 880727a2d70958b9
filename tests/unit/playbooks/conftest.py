"""Runs playbooks on simulated hosts. Ansible is real, and simulated.py replaces the collection's modules."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

ROOT = Path(__file__).parents[3]


@dataclass(frozen=True, slots=True)
class Run:
    """The result of a playbook. `text` is the output joined into one line, because Ansible wraps long lines."""

    code: int
    text: str


@dataclass(slots=True)
class Fleet:
    """Simulated hosts and their inventory."""

    folder: Path
    groups: dict[str, dict[str, Any]] = field(default_factory=lambda: {"managers": {}, "workers": {}})

    def add(self, name: str, group: str = "managers", *, member: bool = False, **about: Any) -> None:
        """Add a host to the inventory. `member` means that it is already a node. `inventory` holds its variables."""
        self.groups[group][name] = about.pop("inventory", {})
        host = {
            "hostname": name, "dead": False, "node": f"id-{name}" if member else "", "role": group.removesuffix("s"),
            "addresses": {"eth0": f"10.0.0.{sum(map(len, self.groups.values()))}"}, "facts": {}, "agent_answers": [],
        }  # fmt: skip
        (self.folder / f"{name}.json").write_text(json.dumps({**host, **about}))

    def install_swarmctl(self, script: str = "#!/bin/sh\n") -> dict[str, str]:
        """Return the variables of a host on which this script is `swarmctl`."""
        program = self.folder / "current" / "bin" / "swarmctl"
        program.parent.mkdir(parents=True)
        program.write_text(script)
        program.chmod(0o755)
        return {"swarm_agent_home": str(self.folder)}

    def host(self, name: str) -> dict[str, Any]:
        """Return the host's current state."""
        found: dict[str, Any] = json.loads((self.folder / f"{name}.json").read_text())
        return found

    def calls(self, module: str) -> list[dict[str, Any]]:
        """Return the calls of a module, in order."""
        return [call for call in self._read_calls() if call["module"] == module]

    def list_modules(self) -> set[str]:
        """Return the modules that were called."""
        return {call["module"] for call in self._read_calls()}

    def _read_calls(self) -> list[dict[str, Any]]:
        lines = (self.folder / "calls").read_text().splitlines() if (self.folder / "calls").exists() else []
        return [json.loads(line) for line in lines]

    def play(self, playbook: str, *options: str, inventory: str | None = None) -> Run:
        """Run a playbook with the inventory of these hosts, or with `inventory`. An empty string omits -i."""
        variables = {
            "ansible_connection": "local", "ansible_python_interpreter": sys.executable, "ansible_become": False,
            "swarm_agent_archive": "swarm-agent-0.tar.gz",
        }  # fmt: skip
        groups = {name: {"hosts": hosts} for name, hosts in self.groups.items()}
        file = self.folder / "hosts.yml"
        file.write_text(json.dumps({"all": {"vars": variables, "children": groups}}))
        environment = {
            **os.environ, "SIMULATED_HOSTS": str(self.folder), "ANSIBLE_NOCOLOR": "1",
        }  # fmt: skip
        command = [str(Path(sys.executable).parent / "ansible-playbook"), playbook, *options]
        command += ["-i", inventory or str(file)] if inventory != "" else []
        done = subprocess.run(
            command, cwd=self.folder / "project", env=environment, capture_output=True, text=True, check=False
        )
        return Run(done.returncode, " ".join((done.stdout + done.stderr).split()))


def simulate(folder: Path) -> Fleet:
    """Return an empty fleet, with a copy of the project in which the collection's modules are simulated."""
    project = folder / "project"
    for name in ("playbooks", "roles"):
        shutil.copytree(ROOT / name, project / name, symlinks=True)
    (project / "inventories").mkdir()  # labs add and remove files in the real folder at any time
    for name in ("site.yml", "ansible.cfg", "inventories/local.yml"):
        shutil.copy(ROOT / name, project / name)
    real = ROOT / "collections" / "swarm" / "cluster"
    copy = project / "collections" / "ansible_collections" / "swarm" / "cluster"
    shutil.copytree(real, copy, ignore=shutil.ignore_patterns("modules", "action", "__pycache__"))
    for kind in ("modules", "action"):
        (copy / "plugins" / kind).mkdir()
    for module in (real / "plugins" / "modules").glob("swarm_*.py"):
        (copy / "plugins" / "modules" / module.name).touch()
        (copy / "plugins" / "action" / module.name).symlink_to(Path(__file__).with_name("simulated.py"))
    for name in ("checked.py", "translated.py"):
        (copy / "plugins" / "action" / name).symlink_to(Path(__file__).with_name("simulated.py"))
    return Fleet(folder)


@pytest.fixture
def fleet(tmp_path: Path) -> Fleet:
    """Simulated hosts of one test."""
    return simulate(tmp_path)
