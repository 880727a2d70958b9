# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The programs that move and back up volumes or build images, and wireguard-go. A cluster works without them, so a
failed installation only warns."""

from __future__ import annotations

import os
from collections.abc import Sequence
from typing import Any, NamedTuple

from . import hostfacts
from .packages import BUILDX, Packages


class Tool(NamedTuple):
    """A program's package for each package manager, and what a host cannot do without it."""

    packages: dict[str, str]
    needed_for: str


TOOLS = {
    "rsync": Tool({"apt": "rsync", "dnf": "rsync"}, "volumes cannot move to or from this host, or be backed up here"),
    "restic": Tool({"apt": "restic", "dnf": "restic"}, "volumes cannot be backed up or restored here"),
    "ssh": Tool({"apt": "openssh-client", "dnf": "openssh-clients"}, "backups cannot go to an SFTP server"),
    "tar": Tool({"apt": "tar", "dnf": "tar"}, "build contexts cannot be unpacked here"),
    "gzip": Tool({"apt": "gzip", "dnf": "gzip"}, "build contexts cannot be unpacked here"),
    "git": Tool({"apt": "git", "dnf": "git-core"}, "images cannot be built from Git URLs here"),
    "buildx": Tool({"apt": "docker-buildx", "dnf": "docker-buildx"}, "this host's docker CLI cannot use BuildKit"),
}


def ensure(module: Any, names: Sequence[str]) -> list[str]:
    """Install the missing programs, and warn about those that the host cannot get. Returns the actions."""
    missing = [name for name in names if _is_missing(module, name)]
    if not missing:
        return []
    packages = Packages(module)
    if packages.manager and not module.check_mode:
        packages.refresh(optional=True)
    reasons = {name: _find_obstacle(packages, name) for name in missing}
    if not module.check_mode:
        reasons |= _install(packages, [name for name in missing if not reasons[name]])
    for name in filter(reasons.get, missing):
        module.warn(
            f"{name} is missing, so {TOOLS[name].needed_for}. Install it, or remove it from swarm_agent_tools to "
            f"stop these attempts. {reasons[name]}"
        )
    return [f"installed the program {name}" for name in missing if not reasons[name]]


def ensure_wireguard(module: Any) -> list[str]:
    """Install wireguard-go if the kernel lacks WireGuard and the distribution has it. Returns the actions.

    Most clusters on such hosts need no encryption, so only a failed installation warns."""
    packages = Packages(module)
    if not packages.manager or any(map(module.get_bin_path, hostfacts.WIREGUARD_PROGRAMS)) or hostfacts.has_wireguard():
        return []
    if not module.check_mode:
        packages.refresh(optional=True)
    if not packages.candidate("wireguard-go"):
        return []
    if not module.check_mode and (error := packages.install({"wireguard-go": ""}, optional=True)):
        module.warn(f"wireguard-go is missing, so this host cannot be in an encrypted cluster. {error}")
        return []
    return ["installed the program wireguard-go"]


def _is_missing(module: Any, name: str) -> bool:
    if name != "buildx":
        return not module.get_bin_path(name)
    docker = module.get_bin_path("docker")
    if not docker or module.run_command([docker, "buildx", "version"], environ_update={})[0] == 0:
        return False
    version = module.run_command([docker, "--version"], environ_update={})[1]
    return "version 20.10." not in version  # that CLI has its own BuildKit, and Debian 12 has no package of buildx


def _name_package(packages: Packages, name: str) -> str:
    """Return a program's package. That of buildx must come from the same source as the docker CLI."""
    usual = TOOLS[name].packages[packages.manager]
    docker = packages.module.get_bin_path("docker") if name == "buildx" else None
    return str(BUILDX.get(packages.owner(os.path.realpath(docker)), usual)) if docker else usual


def _find_obstacle(packages: Packages, name: str) -> str:
    """Return why a program cannot be installed, or ""."""
    if not packages.manager:
        return "The host has neither apt nor dnf."
    package = _name_package(packages, name)
    if name == "buildx" and packages.installed(package):
        return f"The package {package} is installed, but the docker CLI does not find it."
    if not packages.candidate(package):
        hint = " RHEL and its derivatives have it in EPEL." if (packages.manager, name) == ("dnf", "restic") else ""
        return f"{packages.manager} cannot find the package {package}.{hint} {packages.refresh_error}".strip()
    return ""


def _install(packages: Packages, names: Sequence[str]) -> dict[str, str]:
    """Install the programs in one transaction, because each takes seconds. Returns the error of each that failed."""
    error = packages.install({_name_package(packages, name): "" for name in names}, optional=True) if names else ""
    if not error or len(names) == 1:
        return dict.fromkeys(names, str(error))
    return {name: _install(packages, [name])[name] for name in names}  # one bad package must not cost the others
