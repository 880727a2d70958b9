# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Compares a host's distribution with what the cluster needs. What the distribution offers is no finding, because the
roles install it. For the rest, a finding has the commands."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from . import system_survey
from .packages import ENGINE_PACKAGES, engine_choices
from .preflight import finding
from .supported import OLDEST_HAPROXY, OLDEST_RESTIC, OLDEST_UBUNTU, PYTHONS, number, too_old, usable_distributions
from .system_survey import Offers, Shell, System

Finding = dict[str, Any]
_FAMILIES = {"apt": "debian", "dnf": "rhel"}
_OLDEST_PYTHON, _NEWEST_PYTHON = next(iter(PYTHONS)), next(reversed(PYTHONS))
# The first that is offered. Every supported ansible-core discovers these by itself.
_PYTHON_PACKAGES = {"apt": ("python3",), "dnf": ("python3.12", "python3.11", "python3")}
_DOCKER_MANUAL = "https://docs.docker.com/engine/install"
_NO_WIREGUARD = "no WireGuard in the kernel, and no package wireguard-go"
_GET_WIREGUARD = (
    "use a kernel with WireGuard, or put wireguard-go into /usr/local/bin: https://www.wireguard.com/install"
)


class Wishes(NamedTuple):
    """What the inventory wants of a host. `engine_packages` has the packages by family, as swarm_engine_packages."""

    engine_packages: Mapping[str, Sequence[str]]
    router: bool = False
    floating_address: bool = False
    restic: bool = False
    wireguard_go: bool = False  # the kernel lacks WireGuard, and the cluster is encrypted or may become so
    encryption: bool = False  # the inventory demands it


class Needs(NamedTuple):
    """`warnings` are about what the cluster can do without."""

    findings: list[Finding]
    warnings: list[str]


def examine(shell: Shell, system: System, wishes: Wishes) -> Needs:
    """What the host lacks beside Python. A host that has everything does not ask its package manager."""
    names = _packages_to_ask_for(system, wishes)
    offers = system_survey.offers(shell, system.manager, names)
    is_lacking = findings(system, wishes, offers) or _lacks_wireguard(system, wishes, offers)
    if is_lacking and system.manager == "apt":
        offers = system_survey.offers(shell, system.manager, names, refresh=True)
    return Needs(findings(system, wishes, offers), warnings(system, wishes, offers))


def _packages_to_ask_for(system: System, wishes: Wishes) -> list[str]:
    wanted = {
        "haproxy": wishes.router,
        "keepalived": wishes.floating_address,
        "restic": wishes.restic,
        "wireguard-go": wishes.wireguard_go,
    }
    names = [name for name, is_wanted in wanted.items() if is_wanted and name not in system.programs]
    names += ["haproxy"] if wishes.router and too_old(system.programs.get("haproxy", ""), OLDEST_HAPROXY) else []
    names += [] if "dockerd" in system.programs else _engines(system, wishes)
    return names + ([system.modules_package] if system.lacking_modules and system.modules_package else [])


def _engines(system: System, wishes: Wishes) -> list[str]:
    """The packages with dockerd, of which the host needs one."""
    if not system.manager:
        return []
    names = wishes.engine_packages.get(_FAMILIES[system.manager]) or ENGINE_PACKAGES[system.manager]
    return [choice[0] for choice in engine_choices(system.manager, list(names))]


def findings(system: System, wishes: Wishes, offers: Offers) -> list[Finding]:
    """Why the host cannot join. If its repositories do not answer, the installation waits or names them."""

    def cannot_have(*packages: str) -> bool:
        return not offers.error and not any(name in offers.versions for name in packages)

    found = []
    if "dockerd" not in system.programs and system.manager and cannot_have(*(engines := _engines(system, wishes))):
        text = f"no Docker Engine, and {system.manager} has no package {engines[0]}"
        found.append(finding("engine", text, "a repository that has it", _docker_repository(system, engines[0])))
    if "podman-docker" in system.programs:
        text = "the package podman-docker, which conflicts with Docker's"
        found.append(finding("engine", text, "Docker's own command docker", "dnf remove podman-docker"))
    if system.lacking_modules and (not system.modules_package or cannot_have(system.modules_package)):
        text = f"the kernel {system.kernel} lacks {', '.join(system.lacking_modules)}"
        found.append(finding("kernel", text, "these modules", _kernel_with_modules(system)))
    if wishes.router:
        found += _haproxy_findings(system, offers)
    if wishes.floating_address and "keepalived" not in system.programs and cannot_have("keepalived"):
        fix = "install it as /usr/sbin/keepalived, or remove swarm_router_address"
        found.append(finding("router_address", "no keepalived, and no package of it", "keepalived", fix))
    if wishes.encryption and _lacks_wireguard(system, wishes, offers):
        found.append(finding("wireguard", _NO_WIREGUARD, "one of them, for an encrypted cluster", _GET_WIREGUARD))
    return found


def _lacks_wireguard(system: System, wishes: Wishes, offers: Offers) -> bool:
    return wishes.wireguard_go and not offers.error and "wireguard-go" not in {*system.programs, *offers.versions}


def _docker_repository(system: System, package: str) -> str:
    if system.manager == "dnf":
        flavour = "rhel" if "rhel" in system.families else "fedora"
        url = f"https://download.docker.com/linux/{flavour}/docker-ce.repo"
        return f"curl --fail --output /etc/yum.repos.d/docker-ce.repo {url}"
    if package == "docker.io" and "ubuntu" in system.families:
        return "add-apt-repository universe"
    return f"add Docker's repository ({_DOCKER_MANUAL}), and name its packages in swarm_engine_packages"


def _kernel_with_modules(system: System) -> str:
    if system.manager == "dnf":  # the repositories may have the modules only for their newest kernel
        return "dnf upgrade kernel && dnf install kernel-modules-extra && reboot"
    if "ubuntu" in system.families:
        return "apt-get install linux-image-generic && reboot"
    return "install the distribution's own kernel with all its modules, and reboot"


def _haproxy_findings(system: System, offers: Offers) -> list[Finding]:
    installed, offered = system.programs.get("haproxy"), offers.versions.get("haproxy", "")
    is_offered = bool(offered) and not too_old(offered, OLDEST_HAPROXY)
    fix = "install one as /usr/sbin/haproxy"
    if installed is not None:
        if not too_old(installed, OLDEST_HAPROXY):
            return []
        text = f"HAProxy {installed}"
        if is_offered:  # the operator's own service may use it
            fix = "dnf upgrade haproxy" if system.manager == "dnf" else "apt-get install haproxy"
    elif is_offered or offers.error:
        return []
    else:
        text = f"no HAProxy, and {f'{system.manager} has only {offered}' if offered else 'no package of it'}"
    wanted = f"HAProxy {OLDEST_HAPROXY} or newer"
    return [finding("router", text, wanted, f"{fix}, or set swarm_router to false for this host")]


def warnings(system: System, wishes: Wishes, offers: Offers) -> list[str]:
    """What the host lacks and can do without."""
    found = []
    if _is_old_ubuntu(system):
        found.append(f"Ubuntu {system.release} is not supported. Upgrade it to {OLDEST_UBUNTU} or newer.")
    if not wishes.encryption and _lacks_wireguard(system, wishes, offers):
        found.append(f"This host cannot be in an encrypted cluster: {_NO_WIREGUARD}. For that, {_GET_WIREGUARD}")
    restic = system.programs.get("restic", offers.versions.get("restic"))
    fix = "Put a release from https://github.com/restic/restic/releases into /usr/local/bin"
    if wishes.restic and restic and too_old(restic, OLDEST_RESTIC):
        found.append(f"Backups need restic {OLDEST_RESTIC} or newer, but this host has only {restic}. {fix}.")
    elif wishes.restic and restic is None and system.manager == "dnf" and not offers.error:
        if "rhel" in system.families:
            url = f"https://dl.fedoraproject.org/pub/epel/epel-release-latest-{number(system.release or '9')[0]}"
            fix = f"EPEL has it: dnf install {f'{url}.noarch.rpm' if system.distribution == 'rhel' else 'epel-release'}"
        found.append(f"Backups need restic, and dnf has no package of it. {fix}")
    return found


def _is_old_ubuntu(system: System) -> bool:
    return system.distribution == "ubuntu" and too_old(system.release, OLDEST_UBUNTU)


def is_usable(python: str) -> bool:
    """Whether this version of Python is there, and new enough."""
    return bool(python) and not too_old(python, _OLDEST_PYTHON)


def python_finding(shell: Shell, system: System, chosen: str) -> Finding:
    """The finding for a host on which Ansible has no usable Python. `chosen`: the user's ansible_python_interpreter.

    If the distribution's package helps, the finding also has the `command` that installs it, and its `interpreter`.
    """
    text = f"Python {system.python}" if system.python else f"no {chosen or 'Python'}"
    wanted = f"Python {_OLDEST_PYTHON} to {_NEWEST_PYTHON}"
    if others := [path for path, version in system.pythons.items() if is_usable(version)]:
        return finding("python", text, wanted, f"set ansible_python_interpreter to {others[0]}")
    if _is_old_ubuntu(system):
        text = f"Ubuntu {system.release}, whose Python, HAProxy and restic are too old"
        fix = f"install Ubuntu {OLDEST_UBUNTU} or newer, or run do-release-upgrade"
        return finding("system", text, f"Ubuntu {OLDEST_UBUNTU} or newer", fix)
    names = _PYTHON_PACKAGES.get(system.manager, ())
    offers = system_survey.offers(shell, system.manager, names, refresh=True)
    package = next((name for name in names if is_usable(offers.versions.get(name, ""))), "")
    if not package:
        fix = f"install one and set ansible_python_interpreter to it, or use {' or '.join(usable_distributions())}"
        why = f", and {system.manager} cannot read its repositories: {offers.error}" if offers.error else ""
        return finding("python", text + why, wanted, fix)
    program, interpreter = "apt-get" if system.manager == "apt" else "dnf", f"/usr/bin/{package}"
    fix = f"{program} install {package}"
    if chosen not in ("", interpreter):
        return finding("python", text, wanted, f"{fix}, and set ansible_python_interpreter to {interpreter}")
    quietly = "DEBIAN_FRONTEND=noninteractive apt-get -o DPkg::Lock::Timeout=300" if system.manager == "apt" else "dnf"
    fix += " (a real run does that by itself, once nothing else is wrong)"
    command = f"{quietly} -y install {package}"
    return {**finding("python", text, wanted, fix), "command": command, "interpreter": interpreter}


def wishes_of(options: Mapping[str, Any], *, wireguard_go: bool = False) -> Wishes:
    """Read the options of the module swarm_host_facts."""
    return Wishes(
        engine_packages=options.get("engine_packages") or {},
        router=options["router"],
        floating_address=options["router"] and bool(options.get("router_address")),
        restic="restic" in (options.get("tools") or ()),
        wireguard_go=wireguard_go,
        encryption=options.get("encryption") is True,
    )
