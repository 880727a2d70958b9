"""One virtual machine as a small rented server: Debian 13 with its own kernel and engine, and 1 GB of memory.

A tap device connects it to this machine, so a user reaches all its ports at one address. It cannot reach the outside.
"""

from __future__ import annotations

import contextlib
import os
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from ansible_collections.swarm.lab.plugins.module_utils import hosts, vm_image, vms
from ansible_collections.swarm.lab.plugins.module_utils.identity import choose_subnet, machine_address
from ansible_collections.swarm.lab.plugins.module_utils.image import BUILD_SECONDS, Recipe
from ansible_collections.swarm.lab.plugins.module_utils.releases import SUITES

from tests.bench.virtual_lab import VirtualHost, VirtualLab
from tests.support.labkit import ROOT, run
from tests.support.waiting import eventually

FLEET = vms.Fleet(ROOT / ".cache" / "server")
ENGINE = SUITES["trixie"]
MEMORY = 1024  # MiB
PATIENCE = 900  # seconds for one step on an emulated processor
CLOCK_PERIOD = 20  # seconds; the preflight checks allow a difference of 60


@contextlib.contextmanager
def boot_server(journal: Path) -> Iterator[VirtualHost]:
    """Yield a new server. Afterwards, save its journal, and remove it unless KEEP is set."""
    image, tap = _build_image(), f"vm-{FLEET.identity}"
    _remove_server(tap)
    network = choose_subnet(FLEET.identity, hosts.list_routed_networks())
    with contextlib.ExitStack() as cleanup:
        if not os.environ.get("KEEP"):
            cleanup.callback(_remove_server, tap)
        run(["ip", "tuntap", "add", tap, "mode", "tap"])
        run(["ip", "address", "add", f"{machine_address(network)}/{network.prefixlen}", "dev", tap])
        run(["ip", "link", "set", tap, "up"])
        vms.ensure(FLEET, image, 1, MEMORY, str(network), tap)
        [server] = VirtualLab(FLEET.directory)
        cleanup.callback(_save_journal, server, journal)
        _lengthen_time_slices(server)
        yield server


def reboot(server: VirtualHost) -> None:
    """Type `reboot` on the server, and wait for its sshd. QEMU exits when its guest resets, and is started again."""
    server.exec("systemctl unmask systemd-logind", timeout=PATIENCE)  # on a rented server, `reboot` asks logind
    server.exec("reboot", check=False, timeout=PATIENCE)
    eventually(lambda: FLEET.pid(server.name) is None, PATIENCE)
    vms.power(FLEET, [server.name], on=True)
    _lengthen_time_slices(server)


@contextlib.contextmanager
def keep_clock_set(server: VirtualHost) -> Iterator[None]:
    """Set the server's clock again and again. It falls behind while an emulated processor works."""
    ended = threading.Event()

    def set_clock() -> None:
        server.exec(f"date --set @{time.time():.0f}", timeout=PATIENCE)

    def repeat() -> None:
        while not ended.wait(CLOCK_PERIOD):
            set_clock()

    with server.forward_sockets(), ThreadPoolExecutor() as pool:
        set_clock()
        setter = pool.submit(repeat)
        try:
            yield
        finally:
            ended.set()
        setter.result()


def _build_image() -> vm_image.VmImage:
    role = ["--module-name=include_role", "--args=name=lab tasks_from=qemu_image", f"--extra-vars=lab_engine={ENGINE}"]
    run([f"{sys.prefix}/bin/ansible", "localhost", *role], cwd=ROOT, stdin="", timeout=2 * BUILD_SECONDS)
    files = ROOT / "roles" / "lab" / "files"
    return vm_image.image_of(ROOT / ".cache" / "lab", Recipe(files / "vm-image", ENGINE, base=files / "host-image"))


def _lengthen_time_slices(server: VirtualHost) -> None:
    server.exec("sh", stdin=Path(__file__).with_name("long_slices.sh").read_text(), timeout=PATIENCE)


def _save_journal(server: VirtualHost, file: Path) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(server.exec("journalctl", check=False, timeout=PATIENCE).out)


def _remove_server(tap: str) -> None:
    vms.remove_all(FLEET)
    run(["ip", "link", "delete", tap], check=False)
