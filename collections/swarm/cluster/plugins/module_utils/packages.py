# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Queries and installs package versions with apt or dnf.

Users give an engine version such as "27.5" or "27.5.1". Package versions are longer, such as
"5:27.5.1-1~debian.12~bookworm" or "20.10.24+dfsg1-1+deb12u1+b2". The newest package whose upstream version equals or
starts with the given version is chosen.
"""

from __future__ import annotations

import os
import re
import shutil
import time

# Packages to install on a host without an engine. The first one contains dockerd.
ENGINE_PACKAGES = {"apt": ["docker.io"], "dnf": ["docker-ce", "docker-ce-cli", "containerd.io"]}
# Engines of distributions that use dnf: Fedora's and Amazon Linux's. They replace the default where that is missing.
OWN_ENGINES = {"dnf": [["moby-engine"], ["docker"]]}
# Maps the dockerd package to the CLI package. Older releases of Debian and Ubuntu have both in docker.io.
CLIENTS = {"docker.io": "docker-cli", "docker-ce": "docker-ce-cli", "moby-engine": "moby-cli"}
# Maps the CLI package to the package of its plugin buildx, unless that is docker-buildx.
BUILDX = {"docker-ce-cli": "docker-buildx-plugin", "moby-cli": "moby-buildx"}
# An upgrade of one of these can restart the engine.
ENGINE_PARTS = (*CLIENTS, "docker", "containerd", "containerd.io", "moby-containerd")
# The package of each program that the cluster needs in addition to the engine.
PROGRAMS = {
    "apt": {"ip": "iproute2", "iptables": "iptables", "modprobe": "kmod", "apparmor_parser": "apparmor"},
    "dnf": {"ip": "iproute", "iptables": "iptables", "modprobe": "kmod"},
}
APT_LISTS = "/var/lib/apt/lists"
LOCK_SECONDS = 300  # cloud-init and apt-daily hold apt's locks for minutes on a first boot
LOCK_PAUSE = 2
LOCK_FILES = ("/var/lib/dpkg/lock-frontend", "/var/lib/apt/lists/lock")
_LOCKED = "Could not get lock"
# After any installation, needrestart would restart all services of the host that have an outdated library.
_ENVIRONMENT = {"DEBIAN_FRONTEND": "noninteractive", "LC_ALL": "C", "NEEDRESTART_SUSPEND": "1"}


def upstream(version):
    """Extract the upstream version from a package version."""
    return re.split(r"[+~-]", version.partition(":")[2] or version, maxsplit=1)[0]


def matches(version, wanted):
    """Whether a package version matches the wanted version."""
    return bool(version) and (version == wanted or f"{upstream(version)}.".startswith(f"{wanted}."))


def madison(output):
    """Parse the versions from `apt-cache madison`, newest first."""
    return [line.split("|")[1].strip() for line in output.splitlines() if line.count("|") == 2]


def dnf_versions(output, name):
    """Parse the versions from `dnf list --showduplicates`, newest first. dnf wraps long lines."""
    rows = re.findall(rf"^{re.escape(name)}\.(\w+)\s+(\S+)", output, re.MULTILINE)
    return [version for architecture, version in reversed(rows) if architecture != "src"]


def choose(available, wanted):
    """Return the newest available version that matches `wanted`, or ""."""
    return next((version for version in available if matches(version, wanted)), "")


def lock_warning() -> str:
    """Why an installation would wait now; "" if it would not. A module cannot say so while it waits."""
    for path in filter(os.path.exists, LOCK_FILES):
        try:
            with open(path, "rb") as file:
                os.lockf(file.fileno(), os.F_TEST, 0)
        except OSError as error:
            if error.filename is None:  # the test failed, not the opening
                return "Another program holds a lock of apt, so the steps that install packages will wait for it."
    return ""


def _last_lines(text):
    return "\n".join(text.strip().splitlines()[-8:])


class Packages:
    """The host's packages. `module` is the AnsibleModule that runs commands."""

    def __init__(self, module):
        self.module = module
        self.refresh_error = ""  # why the last refresh failed
        self._apt_options = []
        self.manager = next((name for name in ("apt", "dnf") if module.get_bin_path(self._program(name))), "")

    def installed(self, name):
        """Return the installed version, or "" if the package is not installed."""
        if self.manager == "apt":
            code, output, _errors = self._run(["dpkg-query", "-W", "-f", "${Status}|${Version}", name])
            status, _bar, version = output.strip().partition("|")
            return version if code == 0 and status.endswith(" installed") else ""
        code, output, _errors = self._run(
            ["rpm", "-q", "--qf", "%|EPOCH?{%{EPOCH}:}:{}|%{VERSION}-%{RELEASE}\\n", name]
        )
        return output.strip().splitlines()[-1] if code == 0 else ""

    def owner(self, path):
        """Return the package that owns the file, or "" if none does."""
        if self.manager == "apt":
            code, output, _errors = self._run(["dpkg-query", "--search", path])
            found = [line.partition(":")[0] for line in output.splitlines() if not line.startswith("diversion ")]
        else:
            code, output, _errors = self._run(["rpm", "-qf", "--qf", "%{NAME}\\n", path])
            found = output.split()
        return found[0] if code == 0 and found else ""

    def candidate(self, name):
        """Return the version that would be installed by default, or "" if there is none."""
        if self.manager == "apt":
            found = re.search(r"^\s+Candidate: (\S+)", self._run(["apt-cache", "policy", name])[1], re.MULTILINE)
            return found[1] if found and found[1] != "(none)" else ""
        return next(iter(self.available(name)), "")

    def available(self, name):
        """The versions that could be installed, newest first."""
        if self.manager == "apt":
            return madison(self._run(["apt-cache", "madison", name])[1])
        return dnf_versions(self._run(["dnf", "--quiet", "list", "--showduplicates", name])[1], name)

    def use_private_index(self, folder: str) -> None:
        """Let apt work on a copy of its lists in this folder, so that a refresh changes nothing on the host."""
        if self.manager != "apt":
            return
        lists = os.path.join(folder, "lists")
        os.makedirs(lists)
        if os.path.isdir(APT_LISTS):  # a minimal image may have none
            others = shutil.ignore_patterns("lock", "partial")
            shutil.copytree(APT_LISTS, lists, ignore=others, symlinks=True, dirs_exist_ok=True)
        self._apt_options = ["--option", f"Dir::State::lists={lists}", "--option", f"Dir::Cache={folder}"]

    def refresh(self, optional=False):
        """Update the package index. The module fails if the index stays locked, unless this is `optional`. Other errors
        are kept in `refresh_error`, because one unreachable mirror matters only if a package is missing.

        After a success, the rest of the module's run does without it: the agent's module installs up to five things."""
        if getattr(self.module, "has_fresh_index", False):
            return
        command = ["apt-get", "update"] if self.manager == "apt" else ["dnf", "--quiet", "makecache"]
        code, _output, errors = self._run_unlocked(command, optional)
        failed = code or "Failed to fetch" in errors  # apt only warns about a mirror that it cannot reach
        self.refresh_error = f"{' '.join(command)} failed:\n{_last_lines(errors)}" if failed else ""
        self.module.has_fresh_index = not failed

    def install(self, versions, replace=False, optional=False):
        """Install {name: version}, where "" means the default version. Without `replace`, apt removes or downgrades no
        package. On error, the module fails with the package manager's output; `optional` returns that instead, and
        leaves the engine's packages as they are."""
        if self.manager == "apt":
            command = ["apt-get", "install", "--yes", "--no-install-recommends"]
            command += ["--allow-downgrades", "--allow-change-held-packages"] if replace else ["--no-remove"]
            command += ["--option", "Dpkg::Options::=--force-confold", "--option", "DPkg::Lock::Timeout=120"]
        else:
            command = ["dnf", "--assumeyes", "--setopt=install_weak_deps=False", "install"]
            command += [f"--exclude={','.join(ENGINE_PARTS)}"] if optional else []
        between = "=" if self.manager == "apt" else "-"
        command += [f"{name}{between}{version}" if version else name for name, version in versions.items()]
        if optional and self.manager == "apt":
            planned = re.findall(r"(?m)^Inst ([^\s:]+)", self._run([*command, "--simulate"])[1])
            if parts := [name for name in planned if name in ENGINE_PARTS]:
                return f"Its package needs another version of {', '.join(parts)}, which could restart the engine."
        code, output, errors = self._run_unlocked(command, optional)
        if not code:
            return ""
        said = "\n".join(filter(None, (_last_lines(errors or output), self.refresh_error)))
        error = f"{' '.join(command)} failed with code {code}:\n{said}"
        if not optional:
            self.module.fail_json(msg=error)
        return error

    def _run_unlocked(self, command, optional):
        """Run a command again while another program holds one of apt's locks. apt itself waits only for dpkg's."""
        deadline = time.monotonic() + LOCK_SECONDS
        while True:
            code, output, errors = self._run(command)
            is_late = time.monotonic() >= deadline
            if not code or _LOCKED not in errors or (is_late and optional):
                return code, output, errors
            if is_late:
                self.module.fail_json(
                    msg=f"Another program has held a lock of apt for {LOCK_SECONDS} s. On a new host this is usually "
                    f"cloud-init or apt-daily. Run the playbook again when it has ended.\n{_last_lines(errors)}"
                )
            time.sleep(LOCK_PAUSE)

    def _run(self, command):
        options = self._apt_options if command[0].startswith("apt-") else []
        return self.module.run_command([*command, *options], environ_update=_ENVIRONMENT)

    @staticmethod
    def _program(name):
        return {"apt": "apt-get"}.get(name, name)


def engine_choices(manager, names):
    """The lists of packages that can give a host its first engine, best first. Names of the user's own are the only
    choice."""
    return [names, *OWN_ENGINES.get(manager, [])] if names == ENGINE_PACKAGES[manager] else [names]


def _advise_source(packages, name: str, version: str) -> str:
    """Say how to get a version that the engine's package `name` lacks. No repository adds one to that package."""
    dockers = ENGINE_PACKAGES["dnf"]  # Docker's own packages have these names for apt too
    setting = f"set `swarm_upgrade_engine_packages: [{', '.join(dockers)}]` in the inventory"
    offered = packages.available(dockers[0])
    if name != dockers[0] and choose(offered, version):
        return f"Docker's package {dockers[0]} has that version. To replace {name} with it, {setting}."
    if offered:  # the repository is there
        return "Choose one of these."
    replacement = "" if name == dockers[0] else f" and {setting}"
    return f"Choose one of these, or add Docker's repository{replacement}."


def engine_plan(packages, wanted, names, dockerd, docker):
    """Return the engine packages to install: {package: version}, where "" means the default version.

    An installed engine (`dockerd` is its path) changes only if a version is `wanted`. It keeps its package: docker.io
    never replaces docker-ce unless `names` says so. `docker` is the path of the CLI, which recent Debian ships in a
    separate package. Raises LookupError with advice for the user.
    """
    owner = packages.owner(dockerd) if dockerd else ""
    if dockerd and not wanted:
        client = CLIENTS.get(owner, "")
        known = "" if docker or not client else choose(packages.available(client), upstream(packages.installed(owner)))
        return {client: known} if known else {}
    if dockerd and not (names or owner):
        raise LookupError(f"{dockerd} belongs to no package of {packages.manager}: set the packages to install instead")
    names = names or ([owner] if owner else ENGINE_PACKAGES[packages.manager])
    if not dockerd:
        choices = engine_choices(packages.manager, list(names))
        names = next((choice for choice in choices if packages.candidate(choice[0])), names)
    version = wanted or upstream(packages.candidate(names[0]))
    if not version:
        raise LookupError(
            f"{packages.manager} cannot find the package {names[0]} on this host: add the repository that has it"
        )
    client = CLIENTS.get(names[0], "")
    plan = {}
    for name in dict.fromkeys([*names, *([client] if client else [])]):
        found = packages.installed(name)
        if matches(found, version):
            continue
        offered = choose(packages.available(name), version)
        if name == names[0] and not offered:
            raise LookupError(
                f"{packages.manager} cannot find version {version} of {name} on this host. Available versions: "
                f"{', '.join(packages.available(name)) or 'none'}. {_advise_source(packages, name, version)}"
            )
        if offered or (name in names and not found):
            plan[name] = offered
    return plan
