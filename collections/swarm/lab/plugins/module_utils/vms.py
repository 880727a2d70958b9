"""Driver `qemu`: runs lab hosts as virtual machines, each with its own kernel and clock.

A fleet is a set of VMs in one folder. `fleet.json` stores the settings (addresses, ports). Each VM has a subfolder with
its disk (an overlay of the image), QEMU's pid file and the serial console log. A VM is running if its pid file refers
to a QEMU process that was started for that folder.

Each VM has two network cards. `eth0` ("door") uses QEMU's user-mode network. The machine reaches the VM's sshd through
a port on 127.0.0.1, and outgoing traffic is blocked (`restrict=on`). `eth1` ("wire") is a multicast socket on the
loopback interface. All VMs of the fleet share it, so each VM receives what any other sends. Neither card needs root,
bridges or taps. The ports and the multicast group are derived from the folder's path. If another program uses the
ports, the fleet chooses others.
"""

from __future__ import annotations

import contextlib
import hashlib
import ipaddress
import json
import os
import re
import shutil
import signal
import socket
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from .command import LabError, lock_folder, read_arguments, run, wait_until
from .identity import choose_subnet, host_address, host_names, lab_id
from .vm_image import EMULATION, QEMU, SLOW_CLOCK_FLAGS, Accelerator, VmImage, accelerator

# The network of eth0 is the same in all VMs. It is outside the pool for overlay networks (10.0.0.0/8 in Swarm).
_DOOR_NETWORK, _DOOR_ADDRESS = "192.168.200.0/24", "192.168.200.15/24"
# These ports are below the kernel's ephemeral ports and the cluster's range for published ports.
_FIRST_PORT, _PORT_BLOCKS, _PORTS_PER_BLOCK = 16000, 600, 20
# The names and addresses of all VMs must fit on the kernel command line, which holds 2 KiB.
_MAX_VMS = 16
# A VM counts as hung if its serial log does not grow for this long, multiplied by `Accelerator.patience`. A timeout for
# the whole boot would fail VMs that boot slowly on a busy machine.
_SILENT_SECONDS = 40
# The kernel repeats this report, so the log of a VM that hangs in a system call keeps growing.
_BLOCKED_TASK = re.compile(r"task (\S+) blocked for more than ([0-9]+) seconds")
_BLOCKED_SECONDS = 240
_HOST_KEY = "lab-host-key "
# QEMU's control socket in the VM's folder. The path is relative, because a socket's path holds only 107 bytes.
MONITOR = "qmp.sock"


@dataclass(frozen=True, slots=True)
class Settings:
    """The settings that all VMs of a fleet share."""

    subnet: str
    port: int
    """The port of the multicast group. The SSH port of hostN is this port plus N."""
    memory: int
    """Memory per VM, in MiB."""
    image: str
    """The image's folder."""
    key: str
    """The public ssh key that may log in, without its type."""
    names: tuple[str, ...]
    tap: str = ""
    """For a single VM: a tap device of the machine, which takes the place of the multicast group.

    No other VM depends on its clock, so that clock slows down with an emulated processor.
    """

    @property
    def network(self) -> ipaddress.IPv4Network:
        return ipaddress.IPv4Network(self.subnet)

    def address(self, name: str) -> str:
        """The host's address on the network between the hosts."""
        return host_address(self.network, name)

    def ssh_port(self, name: str) -> int:
        """The port on 127.0.0.1 that is forwarded to the host's sshd."""
        return self.port + int(name.removeprefix("host"))

    @property
    def group(self) -> str:
        """The multicast group that connects the hosts."""
        return f"230.{self.port >> 8}.{self.port & 255}.1:{self.port}"


@dataclass(frozen=True, slots=True)
class Plan:
    """The VMs to create, to start with their existing disks, and to remove."""

    create: tuple[str, ...] = ()
    start: tuple[str, ...] = ()
    remove: tuple[str, ...] = ()

    @property
    def actions(self) -> list[str]:
        kinds = (("removed", self.remove), ("created", self.create), ("started", self.start))
        return [f"{done} {name}" for done, names in kinds for name in names]


@dataclass(frozen=True, slots=True)
class Fleet:
    """The VMs of one folder."""

    directory: Path

    def of(self, name: str) -> Path:
        """A VM's folder."""
        return self.directory / name

    @property
    def key(self) -> Path:
        return self.directory / "id_ed25519"

    @property
    def known_hosts(self) -> Path:
        return self.directory / "known_hosts"

    @property
    def identity(self) -> str:
        return lab_id(self.directory)

    def load(self) -> Settings | None:
        """Read the stored settings. Returns None if `fleet.json` is missing or unreadable."""
        try:
            raw = json.loads((self.directory / "fleet.json").read_text())
            return Settings(**raw | {"names": tuple(raw["names"])})
        except (OSError, ValueError, KeyError, TypeError):
            return None

    def save(self, settings: Settings) -> None:
        temporary = self.directory / "fleet.json.new"
        temporary.write_text(json.dumps(asdict(settings), indent=1) + "\n")
        temporary.replace(self.directory / "fleet.json")

    def pid(self, name: str) -> int | None:
        """Return the pid of a running VM. Returns None if the pid file is missing or stale."""
        return pid_of(self.of(name))

    def locked(self) -> contextlib.AbstractContextManager[None]:
        """Lock the fleet, so that one process changes it at a time."""
        return lock_folder(self.directory)


# --- decisions --------------------------------------------------------------------------------------------------------


@dataclass(slots=True)
class Silence:
    """Distinguishes a hung VM from a slow one by whether its serial log grows."""

    limit: float
    since: float
    length: int = 0

    def too_long(self, length: int, now: float) -> bool:
        """Whether the log has not grown for longer than the limit."""
        if length != self.length:
            self.length, self.since = length, now
        return now - self.since > self.limit


def find_blocked_task(log: str) -> str:
    """Return the kernel's report of a task that has waited too long for a busy machine to explain it, or ""."""
    return next((found[0] for found in _BLOCKED_TASK.finditer(log) if int(found[2]) >= _BLOCKED_SECONDS), "")


def decide(wanted: Mapping[str, str], present: Mapping[str, str], running: Sequence[str]) -> Plan:
    """Compare the wanted VMs with those that have a disk. Both are given as {name: configuration fingerprint}."""
    remove = [name for name, mark in present.items() if wanted.get(name) != mark]
    kept = [name for name in wanted if name in present and name not in remove]
    return Plan(
        create=tuple(name for name in wanted if name not in kept),
        start=tuple(name for name in kept if name not in running),
        remove=tuple(sorted(remove)),
    )


def command_line(settings: Settings, name: str, folder: Path, chosen: Accelerator) -> list[str]:
    """QEMU's arguments for a VM."""
    image, number = VmImage(Path(settings.image)), int(name.removeprefix("host"))
    prefix = settings.network.prefixlen
    words = [
        *("root=/dev/vda", "rw", "console=ttyS0", "net.ifnames=0", "panic=-1", "loglevel=4", "mitigations=off"),
        # QEMU 7.2 can corrupt the flags when it emulates cmpxchg16b, and the kernel's allocator then panics. Programs
        # such as HAProxy need the instruction, so only the kernel does without it.
        *(["clearcpuid=cx16"] if chosen == EMULATION else []),
        # An emulator starts programs faster if the kernel neither clears each allocation nor moves their code.
        *(["init_on_alloc=0", "norandmaps"] if chosen == EMULATION else []),
        # An emulated VM on a busy machine can need minutes to start a unit. systemd's default timeout is 90 seconds.
        "systemd.default_timeout_start_sec=900",
        *("systemd.show_status=auto", f"systemd.hostname={name}"),
        *(f"lab.name={name}", f"lab.address={settings.address(name)}/{prefix}", f"lab.manage={_DOOR_ADDRESS}"),
        f"lab.hosts={','.join(f'{each}:{settings.address(each)}' for each in settings.names)}",
        f"lab.key={settings.key}",
    ]
    mac = f"52:54:00:{settings.port >> 8:02x}:{settings.port & 255:02x}:{number:02x}"
    door = f"user,id=door,net={_DOOR_NETWORK},restrict=on,ipv6=off,hostfwd=tcp:127.0.0.1:{settings.ssh_port(name)}-:22"
    wire = f"socket,id=wire,mcast={settings.group},localaddr=127.0.0.1"
    if settings.tap:
        wire = f"tap,id=wire,ifname={settings.tap},script=no,downscript=no"
    processor = SLOW_CLOCK_FLAGS if settings.tap and chosen == EMULATION else chosen.flags
    # With room for only one processor, QEMU before 8.1 omits the guest's memory barriers. A disk's interrupt can then
    # get lost, and the guest waits for ever.
    processors = "1,maxcpus=2" if processor == EMULATION.flags else "1"
    return [
        *(QEMU, "-name", f"lab-{name}", "-nodefaults", "-display", "none", "-no-reboot", "-daemonize"),
        *("-pidfile", str(folder / "pid"), "-serial", f"file:{folder / 'serial.log'}"),
        *("-qmp", f"unix:{MONITOR},server=on,wait=off"),
        *(*processor, "-smp", processors, "-m", str(settings.memory)),
        *("-kernel", str(image.kernel), "-initrd", str(image.initrd), "-append", " ".join(words)),
        # cache=unsafe is enough: flushed data is in this machine's page cache, which survives when the guest is killed.
        *("-drive", f"file={folder / 'disk.qcow2'},if=virtio,format=qcow2,cache=unsafe,discard=unmap"),
        *("-netdev", door, "-device", "virtio-net-pci,netdev=door,romfile="),
        *("-netdev", wire, "-device", f"virtio-net-pci,netdev=wire,mac={mac},romfile="),
        *("-device", "virtio-rng-pci"),
    ]


def mark(settings: Settings, name: str, folder: Path) -> str:
    """Hash a VM's arguments, to detect when it must be recreated. The accelerator is not part of the hash."""
    arguments = command_line(settings, name, folder, Accelerator("any", (), 1))
    return hashlib.sha256("\0".join(arguments).encode()).hexdigest()[:16]


# --- changes ----------------------------------------------------------------------------------------------------------


def plan(fleet: Fleet, settings: Settings) -> Plan:
    """Plan the steps that bring the fleet to these settings."""
    present = {path.parent.name: path.read_text() for path in fleet.directory.glob("host*/mark")}
    running = [name for name in present if fleet.pid(name)]
    return decide({name: mark(settings, name, fleet.of(name)) for name in settings.names}, present, running)


def settle(fleet: Fleet, image: VmImage, count: int, memory: int, subnet: str) -> Settings:
    """Choose the fleet's settings. The stored subnet and ports are kept if they still fit the request and are free."""
    if not 1 <= count <= _MAX_VMS:
        raise LabError(f"a lab must have 1 to {_MAX_VMS} VMs, not {count}")
    known = fleet.load()
    chosen = subnet or (known.subnet if known else str(choose_subnet(fleet.identity, [])))
    port = known.port if known and _mine_or_free(fleet, known.port) else _free_port(fleet)
    key = fleet.key.with_suffix(".pub").read_text().split()[1] if fleet.key.exists() else ""
    return Settings(chosen, port, memory, str(image.directory), key, tuple(host_names(count)))


def ensure(fleet: Fleet, image: VmImage, count: int, memory: int, subnet: str, tap: str = "") -> Plan:
    """Bring up `count` VMs and wait for SSH. Matching VMs keep running, and stopped VMs are started."""
    with fleet.locked():
        _end_orphans()
        if not fleet.key.exists():
            run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "lab", "-f", str(fleet.key)])
        settings = replace(settle(fleet, image, count, memory, subnet), tap=tap)
        todo = plan(fleet, settings)
        for name in todo.remove:
            _remove(fleet, name)
        fleet.save(settings)
        for name in todo.create:
            _create(fleet, settings, name)
        _power_on(fleet, settings, [*todo.create, *todo.start])
        return todo


def remove_all(fleet: Fleet) -> bool:
    """Kill all VMs and delete the fleet's folder. Returns whether the folder existed."""
    if not fleet.directory.is_dir():
        return False
    with fleet.locked():
        for path in fleet.directory.glob("host*"):
            _remove(fleet, path.name)
        shutil.rmtree(fleet.directory)
        return True


def power(fleet: Fleet, names: Sequence[str], *, on: bool) -> list[str]:
    """Power VMs off without a shutdown, or on with their existing disks. Returns the names of the changed VMs.

    Raises LabError if a name is not in the fleet.
    """
    with fleet.locked():
        settings = fleet.load()
        for name in names:
            if settings is None or name not in settings.names:
                there = ", ".join(settings.names) if settings else "none"
                raise LabError(f"VM '{name}' does not exist in {fleet.directory}; available VMs: {there}")
        assert settings is not None
        different = [name for name in names if (fleet.pid(name) is not None) != on]
        if on:
            _power_on(fleet, settings, different)
        else:
            for name in different:
                _end(fleet.of(name))
        return different


# --- parts ------------------------------------------------------------------------------------------------------------


def pid_of(folder: Path) -> int | None:
    """The QEMU process whose pid file is in that folder."""
    try:
        pid = int((folder / "pid").read_text())
    except (OSError, ValueError):
        return None
    arguments = read_arguments(pid)
    return pid if arguments and Path(arguments[0]).name == QEMU and str(folder / "pid") in arguments else None


def _create(fleet: Fleet, settings: Settings, name: str) -> None:
    folder = fleet.of(name)
    folder.mkdir(parents=True, exist_ok=True)
    backing = VmImage(Path(settings.image)).disk
    run(["qemu-img", "create", "-q", "-f", "qcow2", "-b", str(backing), "-F", "raw", str(folder / "disk.qcow2")])
    (folder / "mark").write_text(mark(settings, name, folder))


def _power_on(fleet: Fleet, settings: Settings, names: Sequence[str]) -> None:
    if not names:
        return
    chosen = accelerator(VmImage(Path(settings.image)))
    for name in names:
        (fleet.of(name) / "serial.log").unlink(missing_ok=True)
        folder = fleet.of(name).absolute()
        run(["env", "--chdir", str(folder), *command_line(settings, name, folder, chosen)], timeout=60)
    with ThreadPoolExecutor(_MAX_VMS) as pool:
        list(pool.map(lambda name: _wait_ready(fleet, settings, name, chosen), names))
    _write_known_hosts(fleet, settings)


def _wait_ready(fleet: Fleet, settings: Settings, name: str, chosen: Accelerator) -> None:
    log = fleet.of(name) / "serial.log"
    silence = Silence(_SILENT_SECONDS * chosen.patience, time.monotonic())
    while not (_host_key(fleet, name) and _greets(settings.ssh_port(name))):
        text = log.read_text(errors="replace") if log.exists() else ""
        if what := _describe_failed_boot(text, fleet.pid(name) is None, silence):
            last = "\n".join(text.splitlines()[-60:]) or "(no log)"
            raise LabError(f"{name} ({chosen.name}) {what}. Last lines of its serial console ({log}):\n{last}")
        time.sleep(0.25)


def _describe_failed_boot(log: str, is_gone: bool, silence: Silence) -> str:
    """Return why a VM will not get ready; "" while it may."""
    if is_gone:
        return "exited unexpectedly"
    if blocked := find_blocked_task(log):
        return f"hangs in its boot: {blocked}"
    if silence.too_long(len(log), time.monotonic()):
        return f"is not ready and printed no output for {silence.limit} s"
    return ""


def _host_key(fleet: Fleet, name: str) -> str:
    """Return the SSH host key from a VM's serial log. Only the VM writes to that log."""
    try:
        lines = (fleet.of(name) / "serial.log").read_text(errors="replace").split("\n")[:-1]
    except OSError:
        return ""
    return next((line.split(_HOST_KEY, 1)[1].strip() for line in lines if _HOST_KEY in line), "")


def _greets(port: int) -> bool:
    """Whether an ssh server answers. QEMU itself accepts the connection long before the guest can."""
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=5) as connection:
            return connection.recv(4) == b"SSH-"
    except OSError:
        return False


def _write_known_hosts(fleet: Fleet, settings: Settings) -> None:
    keys = {name: _host_key(fleet, name) for name in settings.names}
    lines = [
        f"[127.0.0.1]:{settings.ssh_port(name)},{name},{settings.address(name)} {key}\n"
        for name, key in keys.items()
        if key
    ]
    fleet.known_hosts.write_text("".join(lines))


def _remove(fleet: Fleet, name: str) -> None:
    _end(fleet.of(name))
    shutil.rmtree(fleet.of(name), ignore_errors=True)


def _end(folder: Path) -> None:
    """Kill the VM without a shutdown."""
    pid = pid_of(folder)
    if pid is not None:
        os.kill(pid, signal.SIGKILL)
        wait_until(lambda: not read_arguments(pid), f"process {pid} to exit", 30)
    (folder / "pid").unlink(missing_ok=True)


def _end_orphans() -> None:
    """Kill VMs whose folder no longer exists, for example because their checkout was deleted."""
    for entry in Path("/proc").glob("[0-9]*"):
        arguments = read_arguments(int(entry.name))
        if arguments and Path(arguments[0]).name == QEMU and "-pidfile" in arguments[:-1]:
            ours = any(word.startswith("lab-host") for word in arguments)
            if ours and not Path(arguments[arguments.index("-pidfile") + 1]).parent.exists():
                os.kill(int(entry.name), signal.SIGKILL)


def _mine_or_free(fleet: Fleet, port: int) -> bool:
    return any(fleet.pid(path.name) for path in fleet.directory.glob("host*")) or _is_free(port)


def _free_port(fleet: Fleet) -> int:
    """Return the first port of a free block. The search starts at a block derived from the fleet's identity."""
    seed = int(fleet.identity, 16)
    for step in range(_PORT_BLOCKS):
        port = _FIRST_PORT + (seed + step) % _PORT_BLOCKS * _PORTS_PER_BLOCK
        if _is_free(port):
            return port
    raise LabError(f"127.0.0.1 has no free port range from {_FIRST_PORT} up for {fleet.directory}: stop unused VMs")


def _is_free(port: int) -> bool:
    """Whether the multicast port and the SSH ports of this block are all free."""
    try:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as wire:
            wire.bind(("", port))
        for number in range(1, _MAX_VMS + 1):
            with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as door:
                door.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                door.bind(("127.0.0.1", port + number))
    except OSError:
        return False
    return True
