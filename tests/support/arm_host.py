"""An emulated arm64 server beside the lab's hosts.

It is a virtual machine with Debian's arm64 kernel, and its network card is a port of the lab's bridge. So the container
hosts and this machine reach it like any other host, and only one processor is emulated.
"""

from __future__ import annotations

import contextlib
import ipaddress
import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.support.labkit import ROOT, Lab, Result, run
from tests.support.waiting import eventually

# isort: split
from ansible_collections.swarm.lab.plugins.module_utils import engine, vm_image
from ansible_collections.swarm.lab.plugins.module_utils.identity import network_name
from ansible_collections.swarm.lab.plugins.module_utils.image import Recipe
from ansible_collections.swarm.lab.plugins.module_utils.releases import ARM

NAME = "arm1"
PATIENCE = 1200  # seconds for one step on the emulated processor
PROGRAMS = {"qemu-system-aarch64": "qemu-system-arm", "qemu-aarch64-static": "qemu-user-static", "mke2fs": "e2fsprogs"}
PROCESSOR = "cortex-a72"  # later models have pointer authentication, which is slow to emulate
_NUMBER = 200  # in the lab's subnet: above the hosts, below the registry
_HOST_KEY = "lab-host-key "
_HANDLERS = Path("/proc/sys/fs/binfmt_misc")
_ELF_MACHINE = r"18:\xb7\x00"  # the offset of the field e_machine, and its value for arm64


@dataclass(frozen=True, slots=True)
class ArmHost:
    """The running virtual machine. `known_hosts` is a file with its ssh key."""

    address: str
    key: Path
    known_hosts: Path

    @property
    def ssh_options(self) -> list[str]:
        # The default key exchange takes seconds on an emulated processor.
        return ["-o", f"UserKnownHostsFile={self.known_hosts}", "-o", "KexAlgorithms=curve25519-sha256"]

    def exec(self, script: str, **options: Any) -> Result:
        """Run a line of shell on the host."""
        login = ["-i", str(self.key), "-o", "BatchMode=yes", *self.ssh_options]
        return run(["ssh", *login, f"root@{self.address}", script], timeout=PATIENCE, **options)


def image() -> vm_image.VmImage:
    """Return the host's disk and kernel. Installs the emulators and builds the image if they are missing."""
    if missing := [package for program, package in PROGRAMS.items() if not shutil.which(program)]:
        run(["apt-get", "update"], timeout=PATIENCE)
        run(["apt-get", "install", "--yes", "--no-install-recommends", *missing], timeout=PATIENCE)
    cache, recipe = ROOT / ".cache" / "lab", Recipe(ROOT / "roles" / "lab" / "files" / "arm-image", ARM)
    with _running_arm_programs() as emulator:
        vm_image.ensure(cache, recipe, ["env", f"QEMU_CPU={PROCESSOR}", *emulator])
    return vm_image.image_of(cache, recipe)


@contextlib.contextmanager
def _running_arm_programs() -> Iterator[list[str]]:
    """Yield the start of a command line under which arm64 programs run, as the packages' install scripts must.

    If the machine has no handler for them, a user namespace gets its own (Linux 6.7), and the machine stays as it is.
    """
    if (_HANDLERS / "qemu-aarch64").exists():
        yield []
        return
    pipes: dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(["unshare", "--user", "sh", "-c", "echo; exec cat"], **pipes) as holder:
        holder.stdout.readline()  # the namespace exists
        for ids in ("uid_map", "gid_map"):
            Path(f"/proc/{holder.pid}/{ids}").write_text("0 0 65536")
        handler = f":arm64:M:{_ELF_MACHINE}::{shutil.which('qemu-aarch64-static')}:F"
        script = f"mount -t binfmt_misc none {_HANDLERS} && printf %s '{handler}' > {_HANDLERS}/register && exec \"$@\""
        yield ["nsenter", "--user", "--target", str(holder.pid), "unshare", "--mount", "sh", "-c", script, "sh"]


@contextlib.contextmanager
def arm_host(lab: Lab, folder: Path) -> Iterator[ArmHost]:
    """Boot a new host, with its console's log in `folder`, and wait until it accepts ssh."""
    network = lab.home.load().network
    address = ipaddress.IPv4Interface((network[_NUMBER], network.prefixlen))
    host = ArmHost(str(address.ip), lab.home.key, folder / "known_hosts")
    port, console = f"arm-{lab.home.identity}", folder / "console.log"
    network_id = engine.docker("network", "inspect", "--format", "{{.Id}}", network_name(lab.home.identity))
    with subprocess.Popen(_command_line(lab, address, port, console), stdin=subprocess.DEVNULL) as qemu:

        def host_key() -> str | None:
            if qemu.poll() is not None:
                raise RuntimeError(f"QEMU ended with code {qemu.returncode}; the host's console is in {console}")
            whole_lines = console.read_text(errors="replace").split("\n")[:-1] if console.exists() else []
            return next((line.partition(_HOST_KEY)[2].strip() for line in whole_lines if _HOST_KEY in line), None)

        try:
            host.known_hosts.write_text(f"{host.address} {eventually(host_key, timeout=PATIENCE)}\n")
            run(["ip", "link", "set", port, "master", f"br-{network_id[:12]}", "up"])
            eventually(lambda: host.exec("true", check=False).code == 0, timeout=PATIENCE)
            yield host
        finally:
            qemu.kill()  # its port and the changes to its disk end with it


def _command_line(lab: Lab, address: ipaddress.IPv4Interface, port: str, console: Path) -> list[str]:
    built = image()
    key = lab.home.key.with_suffix(".pub").read_text().split()[1]
    words = [
        *("root=/dev/vda", "rw", "console=ttyAMA0", "net.ifnames=0", "panic=-1", "loglevel=4", "mitigations=off"),
        *(f"systemd.default_timeout_start_sec={PATIENCE}", "systemd.show_status=auto", "systemd.ssh_auto=no"),
        *(f"lab.name={NAME}", f"lab.hosts={NAME}:{address.ip}", f"lab.key={key}"),
        *(f"lab.address={address}", "lab.manage=192.168.200.15/24"),
    ]
    return [
        *("qemu-system-aarch64", "-machine", "virt", "-cpu", PROCESSOR, "-m", "1536", "-no-reboot"),
        *("-nodefaults", "-display", "none", "-serial", f"file:{console}", "-device", "virtio-rng-pci"),
        *("-kernel", str(built.kernel), "-initrd", str(built.initrd), "-append", " ".join(words)),
        *("-drive", f"file={built.disk},if=virtio,format=raw,snapshot=on"),
        # The image expects two cards. The first leads nowhere, so the cluster has to choose between two addresses.
        *("-netdev", "user,id=unused,restrict=on,ipv6=off", "-device", "virtio-net-pci,netdev=unused,romfile="),
        *("-netdev", f"tap,id=lab,ifname={port},script=no,downscript=no"),
        *("-device", "virtio-net-pci,netdev=lab,romfile="),
    ]
