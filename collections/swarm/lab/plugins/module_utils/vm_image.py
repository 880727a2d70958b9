"""Builds the disk and kernel for lab VMs: the packages of a lab host, plus a Debian cloud kernel.

mmdebstrap builds a root file system, and mke2fs writes it to a disk image without mounting anything. The kernel and the
initial RAM disk are separate files, so that QEMU boots them directly, without a boot loader or firmware menu. Each VM's
disk is an overlay of the shared image. As for container hosts, a hash of the inputs names the cache folder.

This module also chooses the accelerator, because the check needs this kernel. It uses hardware virtualisation if
the processor has it and a trial boot prints its first line within seconds, and emulation otherwise. Checking for
/dev/kvm is not enough. On a machine that is itself virtual, the device may open while every guest hangs before its
first instruction.
"""

from __future__ import annotations

import os
import platform
import shutil
import signal
import subprocess
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from .command import LabError, environment, run
from .image import BUILD_SECONDS, Recipe, mmdebstrap

QEMU = "qemu-system-x86_64"
_DISK = "8G"
_TRIAL_SECONDS = 6
_KVM = Path("/dev/kvm")
_PROCESSORS = Path("/proc/cpuinfo")
_VIRTUALISATION_FLAGS = frozenset({"vmx", "svm"})  # Intel's and AMD's


@dataclass(frozen=True, slots=True)
class Accelerator:
    """How QEMU runs a guest's CPU: the flags, and the expected slowdown relative to hardware (`patience`)."""

    name: str
    flags: tuple[str, ...]
    patience: int


HARDWARE = Accelerator("kvm", ("-accel", "kvm", "-cpu", "host"), 1)
# The CPU lacks features that are slow to emulate: string copies, five-level paging, memory protection and AVX.
_EMULATED_CPU = "max,-erms,-fsrm,-la57,-mpx,-pku,-pks,-smap,-avx,-avx2,-fma,-f16c,-vaes"
EMULATION = Accelerator("tcg", ("-accel", "tcg,thread=multi,tb-size=256", "-cpu", _EMULATED_CPU), 10)
SLOW_CLOCK_FLAGS = ("-accel", "tcg,tb-size=256", "-icount", "shift=0", "-cpu", _EMULATED_CPU)
"""Emulation in which each instruction takes 1 ns of the guest's time. The guest's timeouts then hold on any machine."""


@dataclass(frozen=True, slots=True)
class VmImage:
    """The cached files that were built from a recipe."""

    directory: Path

    @property
    def disk(self) -> Path:
        return self.directory / "disk.raw"

    @property
    def kernel(self) -> Path:
        return self.directory / "vmlinuz"

    @property
    def initrd(self) -> Path:
        return self.directory / "initrd.img"

    @property
    def present(self) -> bool:
        return self.directory.is_dir()


def image_of(cache: Path, recipe: Recipe) -> VmImage:
    """Return the location of this recipe's image, which may not exist yet."""
    return VmImage(cache / f"vm-{recipe.fingerprint}")


def ensure(cache: Path, recipe: Recipe, emulator: Sequence[str] = ()) -> bool:
    """Build the image if it is missing. Returns whether it was built.

    A build takes a minute or two and replaces older images with the same engine. Raises LabError if this machine cannot
    build it. `emulator` is a command that runs the build of an image for another processor.
    """
    wanted = image_of(cache, recipe)
    if wanted.present:
        return False
    if platform.machine() != "x86_64":
        raise LabError(f"lab VMs require an x86_64 machine, but this one is {platform.machine()}")
    if os.geteuid() != 0:
        raise LabError("building the VM disk image requires root: run this once as root, then as any user")
    cache.mkdir(parents=True, exist_ok=True)
    for old in cache.glob(f"vm-{recipe.engine}-*"):
        shutil.rmtree(old)
    scratch = cache / f"vm-{recipe.fingerprint}.part{os.getpid()}"
    tree, partial = scratch / "tree", VmImage(scratch / "image")
    partial.directory.mkdir(parents=True)
    try:
        patience = EMULATION.patience if emulator else 1
        run([*emulator, *mmdebstrap(recipe, "directory", tree)], timeout=BUILD_SECONDS * patience)
        for pattern, target in (("vmlinuz-*", partial.kernel), ("initrd.img-*", partial.initrd)):
            [source] = (tree / "boot").glob(pattern)
            shutil.move(source, target)
        run(["truncate", "--size", _DISK, str(partial.disk)])
        run(["mke2fs", "-q", "-t", "ext4", "-L", "root", "-d", str(tree), str(partial.disk)], timeout=BUILD_SECONDS)
        partial.directory.rename(wanted.directory)
    finally:
        shutil.rmtree(scratch, ignore_errors=True)
    return True


def accelerator(image: VmImage) -> Accelerator:
    """Return KVM if it works here, otherwise emulation. The result is cached per image until the machine reboots."""
    note = image.directory / "accelerator"
    boot = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    known = note.read_text().split() if note.exists() else []
    if known[:1] == [boot]:
        return HARDWARE if known[1] == HARDWARE.name else EMULATION
    chosen = HARDWARE if _offers_kvm() and boots(image, HARDWARE, _TRIAL_SECONDS) else EMULATION
    note.write_text(f"{boot} {chosen.name}\n")
    return chosen


def _offers_kvm() -> bool:
    """Whether the processor has hardware virtualisation, and this user may use it."""
    has_flag = not _VIRTUALISATION_FLAGS.isdisjoint(_PROCESSORS.read_text().split())
    return has_flag and os.access(_KVM, os.R_OK | os.W_OK)


def boots(image: VmImage, accelerator: Accelerator, seconds: float) -> bool:
    """Whether a guest without disk or network prints the first kernel line in time. The guest is killed afterwards."""
    guest = subprocess.Popen(
        [
            *(QEMU, "-nodefaults", "-display", "none", "-no-reboot", "-m", "256", *accelerator.flags),
            *("-serial", "stdio", "-kernel", str(image.kernel), "-initrd", str(image.initrd)),
            *("-append", "console=ttyS0 panic=-1"),
        ],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        env=environment(),
    )
    assert guest.stdout is not None
    os.set_blocking(guest.stdout.fileno(), False)
    said, deadline = b"", time.monotonic() + seconds
    try:
        while b"Linux version" not in said and guest.poll() is None and time.monotonic() < deadline:
            said += guest.stdout.read() or b""
            time.sleep(0.05)
        return b"Linux version" in said
    finally:
        guest.send_signal(signal.SIGKILL)
        guest.wait()
        guest.stdout.close()
