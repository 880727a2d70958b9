"""Whether updates of the system wait for a reboot.

- Debian's and Ubuntu's packages leave /run/reboot-required. Debian's kernels do so only with unattended-upgrades.
- So a kernel in /boot that is newer than the running one counts too.
- RHEL has no marker. Its `needs-restarting -r` looks for core packages that were installed since the boot. That program
  is optional and slow, so rpm is asked instead.
"""

from __future__ import annotations

import os
import re
import subprocess
import time
from collections.abc import Iterable
from pathlib import Path

from swarm_client.rules.words import join_names

CORE_PACKAGES = ("kernel", "kernel-core", "kernel-rt", "glibc", "linux-firmware", "systemd", "dbus", "dbus-broker",
                 "dbus-daemon", "microcode_ctl")  # fmt: skip
RPM_TIMEOUT = 10.0  # seconds
LONGEST = 200  # characters of a reason


def reason(root: Path = Path("/")) -> str:
    """Why the host needs a reboot; "" if it needs none. Blocks."""
    try:
        return (_marker(root) or _kernel(root) or _rpm(root))[:LONGEST]
    except (OSError, subprocess.TimeoutExpired) as error:
        return f"unknown: {error}"[:LONGEST]


def _marker(root: Path) -> str:
    if not (root / "run/reboot-required").exists():
        return ""
    names = root / "run/reboot-required.pkgs"
    packages = names.read_text(errors="replace").split() if names.exists() else ()
    return _updated(packages) or "installed updates require it"


def _kernel(root: Path) -> str:
    if (root / "run/systemd/container").exists():  # it does not choose its kernel
        return ""
    installed = [path.name.removeprefix("vmlinuz-") for path in (root / "boot").glob("vmlinuz-*")]
    newer = newer_kernel(os.uname().release, installed)
    return f"kernel {newer} is installed" if newer else ""


def _rpm(root: Path) -> str:
    if not (root / "etc/redhat-release").exists():
        return ""
    query = ["rpm", "--query", "--queryformat", r"%{NAME} %{INSTALLTIME}\n", *CORE_PACKAGES]
    # Its exit code counts the packages that are not installed, so it tells no failure.
    done = subprocess.run(query, capture_output=True, text=True, errors="replace", timeout=RPM_TIMEOUT)
    installs = re.findall(r"^(\S+) (\d+)$", done.stdout, re.MULTILINE)
    if not installs:
        return f"unknown: rpm lists no package: {done.stderr.strip()}"
    booted = time.time() - time.clock_gettime(time.CLOCK_BOOTTIME)
    return _updated(name for name, when in installs if int(when) > booted)


def _updated(packages: Iterable[str]) -> str:
    names = sorted(set(packages))
    return f"updated: {join_names(names)}" if names else ""


def newer_kernel(running: str, installed: Iterable[str]) -> str:
    """The newest installed release of the running kernel's flavour, if it is newer; else ""."""
    same_flavour = [release for release in installed if _flavour(release) == _flavour(running)]
    newest = max(same_flavour, key=_version, default=running)
    return newest if _version(newest) > _version(running) else ""


def _flavour(release: str) -> list[str]:
    """The words of a release, such as cloud and amd, without those that name the distribution's version."""
    return [word for word in re.findall("[a-z]+", release) if word not in ("deb", "bpo", "el", "fc")]


def _version(release: str) -> list[int]:
    """The numbers before the first letter. RHEL's 427.el9 is older than its 427.13.1.el9_4."""
    return [int(number) for number in re.findall("[0-9]+", re.split("[a-z]", release)[0])]
