"""Three virtual machines as a lab for benchmarks. They can pause, so that two such labs take turns on one machine."""

from __future__ import annotations

import contextlib
import json
import shlex
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tests.support.labkit import ROOT, Host, Lab, Result, run
from tests.support.waiting import eventually

SOCKETS = {"docker.sock": "/run/swarm-agent/docker.sock", "engine.sock": "/run/docker.sock"}


class VirtualHost(Host):
    """A virtual machine. Commands and sockets reach it through one ssh connection, because a login takes seconds."""

    def __init__(self, folder: Path, name: str, address: str, port: int) -> None:
        self.name, self.address, self._folder = name, address, folder / name
        keys = ["-i", str(folder / "id_ed25519"), "-o", f"UserKnownHostsFile={folder / 'known_hosts'}"]
        sockets = ["-S", str(self.socket("ssh")), "-o", "StreamLocalBindUnlink=yes"]
        self._ssh = ["ssh", "-q", *keys, *sockets, "-p", str(port), "root@127.0.0.1"]

    def socket(self, kind: str = "docker.sock") -> Path:
        return self._folder / kind

    def exec(self, *command: str, **options: Any) -> Result:
        return run([*self._ssh, command[0] if len(command) == 1 else shlex.join(command)], **options)

    @contextlib.contextmanager
    def forward_sockets(self) -> Iterator[None]:
        forwards = [f"-L{self.socket(kind)}:{path}" for kind, path in SOCKETS.items()]
        with subprocess.Popen([*self._ssh, "-M", "-N", *forwards]) as process:
            try:
                eventually(lambda: self.socket("ssh").exists() and self.socket().exists())
                yield
            finally:
                process.terminate()

    def send_to_qemu(self, command: str) -> None:
        """Run a command of QEMU's machine protocol (QMP) that has no arguments."""
        with socket.socket(socket.AF_UNIX) as connection, connection.makefile() as lines:
            connection.settimeout(60)
            connection.connect(str(self.socket("qmp.sock")))
            for name in ("qmp_capabilities", command):
                connection.sendall(json.dumps({"execute": name}).encode())
                response = next(line for line in map(json.loads, lines) if line.keys() & {"return", "error"})
                assert "return" in response, response


class VirtualLab(Lab):
    def __init__(self, folder: Path) -> None:
        from ansible_collections.swarm.lab.plugins.module_utils.vms import Fleet

        fleet = Fleet(folder).load()
        self.hosts = {
            name: VirtualHost(folder, name, fleet.address(name), fleet.ssh_port(name)) for name in fleet.names
        }

    def restore(self) -> None:
        """Do nothing, because these benchmarks cause no failures."""

    def pause(self) -> None:
        """Stop the machines with their clocks, so that their cluster does not notice the pause."""
        for host in self:
            host.send_to_qemu("stop")

    @contextlib.contextmanager
    def resume(self) -> Iterator[None]:
        """Let the machines run for the time of the block."""
        for host in self:
            host.send_to_qemu("cont")
        try:
            yield
        finally:
            self.pause()


def run_playbook(*arguments: str) -> None:
    subprocess.run([f"{sys.prefix}/bin/ansible-playbook", *arguments], cwd=ROOT, check=True)


def set_machines(folder: Path, state: str) -> None:
    """Make the machines of a folder `present` or `absent`. Their inventory is the folder's path with `.yml`."""
    settings = ("lab_driver=qemu", f"lab_directory={folder}", f"lab_inventory={folder}.yml", f"lab_state={state}")
    run_playbook("playbooks/lab.yml", *(f"--extra-vars={setting}" for setting in settings))
