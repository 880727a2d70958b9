"""The first hour of an operator who has only the collection's tarball: no clone, root login or package index.

The hosts already run Docker and containers. They have private addresses, and Ansible reaches them at public ones. The
test forms a cluster and upgrades it. No container may restart, and only a restart of the engine may fail a request.
"""

from __future__ import annotations

import json
import os
import shlex
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from ansible_collections.swarm.lab.plugins.module_utils import hosts

from tests.support.clusterkit import running
from tests.support.labkit import ROOT, Host, Lab, run
from tests.support.upgrading import Load, containers, next_version, python_of
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(installed=False), pytest.mark.timeout(1800)]

PUBLIC = "192.88.99"  # programs treat this range as global, but it is unused since RFC 7526
PASSWORD = "correct horse"


@dataclass
class Operator:
    """A folder with an installed collection and an inventory, and a user on the hosts who may become root."""

    folder: Path
    lab: Lab

    def write_inventory(self) -> None:
        groups = {"managers": {"hosts": {host.name: self._reach(host) for host in self.lab}}}
        variables = {
            "ansible_user": "deploy", "ansible_become_password": PASSWORD,
            "ansible_ssh_private_key_file": str(self.lab.home.key),
        }  # fmt: skip
        (self.folder / "hosts.json").write_text(json.dumps({"all": {"vars": variables, "children": groups}}))

    def _reach(self, host: Host) -> dict[str, str]:
        """ssh connects from inside the host, so that this machine needs no route to the public addresses."""
        proxy = shlex.join(hosts.command_in(self.lab.home, host.name, ["busybox", "nc", "%h", "%p"]))
        options = ("IdentitiesOnly=yes", "StrictHostKeyChecking=accept-new", f"UserKnownHostsFile={self.folder}/known")
        arguments = " ".join(f"-o {shlex.quote(option)}" for option in (*options, f"ProxyCommand={proxy}"))
        return {"ansible_host": public(host), "ansible_ssh_common_args": arguments}

    def play(self, name: str, *options: str) -> str:
        """Run a playbook of the collection, as an operator would from that folder."""
        self.write_inventory()
        program = str(ROOT / ".venv" / "bin" / "ansible-playbook")
        environment: dict[str, Any] = {name: value for name, value in os.environ.items() if "ANSIBLE" not in name}
        environment |= {"ANSIBLE_COLLECTIONS_PATH": str(self.folder), "PIP_NO_INDEX": "1", "HOME": str(self.folder)}
        environment["ANSIBLE_SSH_CONTROL_PATH_DIR"] = str(Path.home() / ".ansible" / "cp")  # sockets need a short path
        done = subprocess.run(
            [program, "-i", "hosts.json", f"swarm.cluster.{name}", *options],
            cwd=self.folder, env=environment, capture_output=True, text=True, timeout=900,
        )  # fmt: skip
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout


def public(host: Host) -> str:
    return f"{PUBLIC}.{host.address.rsplit('.', 1)[1]}"


def furnish(lab: Lab, host: Host) -> None:
    """Prepare a host: a public address, a user who needs a password for sudo, and a running container."""
    host.exec(f"ip address replace {public(host)}/24 dev eth0")
    host.exec(
        "useradd --create-home --shell /bin/bash --groups sudo deploy;"
        "install -d -o deploy -m 0700 ~deploy/.ssh;"
        "install -o deploy -m 0600 /root/.ssh/authorized_keys ~deploy/.ssh/authorized_keys"
    )
    host.exec("chpasswd", stdin=f"deploy:{PASSWORD}\n")
    host.exec("systemctl start docker")
    eventually(lambda: host.engine("version", check=False).code == 0)
    lab.images("whoami", on=[host.name])
    host.engine("run --detach --name before --publish 18080:80 whoami")


def started(lab: Lab) -> dict[str, str]:
    """The start time and restart count of each host's pre-existing container."""
    form = "inspect --format '{{.State.StartedAt}} {{.RestartCount}}' before"
    return {host.name: host.engine(form).out for host in lab}


def read_engine_restart(host: Host) -> tuple[float, float]:
    """Return when the engine last stopped and was ready again. Hosts share this machine's monotonic clock."""
    stopped, ready = (
        int(host.exec(f"systemctl show docker --value --property Active{event}TimestampMonotonic").out) / 1e6
        for event in ("Exit", "Enter")
    )
    return stopped, ready


@pytest.fixture
def operator(lab: Lab, tmp_path: Path) -> Operator:
    """An operator with three prepared hosts and the collection in an empty folder."""
    for host in lab:
        furnish(lab, host)
    platform = ["--python", python_of(lab.host("host1")), "--machine", os.uname().machine]
    command = [sys.executable, "collections/package.py", "--output", str(tmp_path), *platform]
    tarball = run(command, cwd=ROOT, timeout=300).out
    galaxy = str(ROOT / ".venv" / "bin" / "ansible-galaxy")
    # Without --force, it takes the checkout on Python's path for the same version, and installs nothing.
    run(
        [galaxy, "collection", "install", "--force", "--offline", tarball, "-p", str(tmp_path)],
        cwd=tmp_path,
        timeout=120,
    )
    page = (ROOT / "docs" / "ansible" / "hosts.md").read_text()
    (tmp_path / "ansible.cfg").write_text(page.partition("```ini\n")[2].partition("```")[0])
    return Operator(tmp_path, lab)


def test_from_the_tarball_to_an_upgrade(operator: Operator, tmp_path: Path) -> None:
    lab = operator.lab
    first, second, *_ = lab
    before = started(lab)
    with Load(lab, 18080) as load:
        output = " ".join(operator.play("site").split())
    assert started(lab) == before
    restarts = {host.address: read_engine_restart(host) for host in lab}  # Docker 28.0 to 29.2 needs one
    for address, begun, ended in load.failed_periods:
        stopped, ready = restarts[address]
        assert stopped <= ended and begun <= ready, load.failures
        assert "may refuse connections" in output
    # Traffic between hosts stays on the private network.
    assert [host.docker("info --format {{.Swarm.NodeAddr}}").out for host in (first, second)] == [
        first.address,
        second.address,
    ]
    second.docker("service create --quiet --name web --replicas 4 --publish 30080:80 whoami", timeout=120)
    eventually(lambda: len(running(second, "web")) == 4)

    tasks = containers(lab)
    told = operator.play("upgrade", "-e", f"swarm_agent_archive={next_version(tmp_path, second)}")
    assert containers(lab) == tasks and started(lab) == before, told
    eventually(lambda: all(host.http(30080) for host in lab))
