"""`make bench-vm`: compares web requests with Docker Swarm, on three virtual machines with IPVS.

    python -m tests.bench.on_vms [--rounds 3]

Swarm's VIPs and published ports need IPVS, which the kernel of container hosts may lack.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tests.support.labkit import ROOT, Host, Lab, Result, run
from tests.support.waiting import eventually

from . import report, systems, traffic

FOLDER = ROOT / ".cache" / "bench-vms"
SOCKETS = {"docker.sock": "/run/swarm-agent/docker.sock", "engine.sock": "/run/docker.sock"}


class VirtualHost(Host):
    """A virtual machine. Commands and sockets reach it through ssh."""

    def __init__(self, name: str, address: str, port: int) -> None:
        self.name, self.address = name, address
        keys = ["-i", str(FOLDER / "id_ed25519"), "-o", f"UserKnownHostsFile={FOLDER / 'known_hosts'}"]
        self._ssh = ["ssh", "-q", *keys, "-o", "StreamLocalBindUnlink=yes", "-p", str(port), "root@127.0.0.1"]

    def socket(self, kind: str = "docker.sock") -> Path:
        return FOLDER / self.name / kind

    def exec(self, *command: str, **options: Any) -> Result:
        return run([*self._ssh, command[0] if len(command) == 1 else shlex.join(command)], **options)

    @contextlib.contextmanager
    def forwarded(self) -> Iterator[None]:
        forwards = [f"-L{self.socket(kind)}:{path}" for kind, path in SOCKETS.items()]
        with subprocess.Popen([*self._ssh, "-N", *forwards]) as process:
            try:
                eventually(self.socket().exists)
                yield
            finally:
                process.terminate()


class VirtualLab(Lab):
    def __init__(self) -> None:
        from ansible_collections.swarm.lab.plugins.module_utils.vms import Fleet

        fleet = Fleet(FOLDER).load()
        self.hosts = {name: VirtualHost(name, fleet.address(name), fleet.ssh_port(name)) for name in fleet.names}

    def restore(self) -> None:
        """This benchmark causes no failures."""


def playbook(*arguments: str) -> None:
    subprocess.run([f"{sys.prefix}/bin/ansible-playbook", *arguments], cwd=ROOT, check=True)


def machines(state: str) -> None:
    settings = ("lab_driver=qemu", f"lab_directory={FOLDER}", f"lab_inventory={FOLDER}.yml", f"lab_state={state}")
    playbook("playbooks/lab.yml", *(f"--extra-vars={setting}" for setting in settings))


async def measure(stage: systems.Stage, figures: report.Figures) -> None:
    async with stage:
        await stage.form()
        await traffic.in_turns(traffic.web_probes, [(stage, figures.recorder(stage.system.name))], turns=3)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    figures = report.Figures()
    with contextlib.ExitStack() as stack:
        stack.callback(machines, "absent")
        machines("present")
        playbook("-i", f"{FOLDER}.yml", "site.yml", "--skip-tags", "cluster")
        lab = VirtualLab()
        for host in lab:
            stack.enter_context(host.forwarded())
        for _ in range(options.rounds):
            for system in (systems.OURS, systems.SWARM):
                asyncio.run(measure(systems.Stage(lab, system), figures))
    print(report.table(figures))


if __name__ == "__main__":
    main()
