# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Asks a host what its distribution has installed and offers. It needs only a POSIX shell there.

So the module swarm_host_facts can run it on the host, and its action plugin can run it from the controller if the host
has no usable Python. It changes nothing but the package manager's lists.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple

from .hostfacts import AGENT
from .packages import upstream
from .supported import PYTHONS

Shell = Callable[[str], tuple[int, str]]
"""Runs a script on the host. Returns its exit code, and its output with its errors."""

MODULES = ("bridge", "veth", "vxlan", "nf_nat", "xt_addrtype")
"""The engine's iptables rules need the last one. RHEL 10 has it in a package of its own."""

_BEGIN = "export LC_ALL=C PATH=$PATH:/usr/local/bin:/usr/sbin:/sbin:/usr/local/sbin; exec 2>&1\n"
_SCRIPT = r"""
say() { echo "survey|$1|$2"; }
has() { command -v "$1" >/dev/null; }
kernel=$(uname -r)
say hostname "$(uname -n)"
say kernel "$kernel"
[ -r /etc/os-release ] && (. /etc/os-release; say distribution "$ID"; say release "$VERSION_ID"; say like "$ID_LIKE")
if has apt-get; then say manager apt; elif has dnf; then say manager dnf; fi
for python in "$@"; do has "$python" && say "python $(command -v "$python")" "$("$python" -V 2>&1)"; done
[ "$1" ] && has "$1" && say interpreter "$(command -v "$1")"
has dockerd && say "program dockerd"
[ -x /usr/sbin/keepalived ] && say "program keepalived"
{ has wireguard-go || has wireguard; } && say "program wireguard-go"
[ -x /usr/sbin/haproxy ] && say "program haproxy" "$(/usr/sbin/haproxy -v | head -n 1)"
has restic && say "program restic" "$(restic version)"
! has dockerd && has rpm && rpm -q podman-docker >/dev/null && say "program podman-docker"
# A host that is a container has no list of modules. One with an agent has shown that its kernel will do.
if [ -e "/lib/modules/$kernel/modules.dep" ] && has modprobe && [ ! -e "$agent" ]; then
  for module in $modules; do
    [ -d "/sys/module/$module" ] || modprobe --dry-run --quiet "$module" || { say "module $module"; lacks=1; }
  done
fi
if [ "$lacks" ]; then
  { dpkg-query -W -f '${Status}' "linux-modules-extra-$kernel" | grep -q ' installed' ||
    rpm -q "kernel-modules-extra-$kernel"; } >/dev/null 2>&1 && say "program extra-modules"
fi
say complete
"""


class System(NamedTuple):
    """A host's distribution. Versions are "" if they are unknown."""

    hostname: str
    distribution: str
    release: str
    families: tuple[str, ...]
    kernel: str
    manager: str  # apt, dnf or ""
    python: str  # the version of the interpreter that was asked for; "" if it is missing
    pythons: Mapping[str, str]  # the version of each interpreter, by its path
    programs: Mapping[str, str]  # the version of each installed program
    lacking_modules: tuple[str, ...]

    @property
    def modules_package(self) -> str:
        """The package with the less common modules of the running kernel; "" if it is installed."""
        prefix = {"apt": "linux-modules-extra", "dnf": "kernel-modules-extra"}.get(self.manager)
        return f"{prefix}-{self.kernel}" if prefix and "extra-modules" not in self.programs else ""


class Offers(NamedTuple):
    """The versions that the package manager would install. With an `error`, a missing package proves nothing."""

    versions: Mapping[str, str]
    error: str = ""


def local_shell(module: Any) -> Shell:
    """The shell of the host on which this AnsibleModule runs."""

    def run(script: str) -> tuple[int, str]:
        code, output, _errors = module.run_command(["/bin/sh", "-c", script], expand_user_and_vars=False)
        return code, output

    return run


def survey(shell: Shell, interpreter: str = "") -> System | None:
    """Describe the host, and its Pythons if Ansible's `interpreter` is given. None if the script does not run."""
    pythons = shlex.join([interpreter, *(f"python{version}" for version in PYTHONS), "python3"] if interpreter else [])
    output = shell(f"{_BEGIN}set -- {pythons}; agent={AGENT}; modules='{' '.join(MODULES)}'; lacks={_SCRIPT}")[1]
    said = {key: value.strip() for key, value in re.findall(r"^survey\|([^|\n]*)\|(.*)$", output, re.MULTILINE)}
    if "complete" not in said:
        return None

    def versions(kind: str) -> dict[str, str]:
        return {key.partition(" ")[2]: _version_in(text) for key, text in said.items() if key.startswith(f"{kind} ")}

    distribution = said.get("distribution", "")
    return System(
        hostname=said["hostname"],
        distribution=distribution,
        release=said.get("release", ""),
        families=(distribution, *said.get("like", "").split()),
        kernel=said["kernel"],
        manager=said.get("manager", ""),
        python=versions("python").get(said.get("interpreter", ""), ""),
        pythons=versions("python"),
        programs=versions("program"),
        lacking_modules=tuple(versions("module")),
    )


def _version_in(text: str) -> str:
    found = re.search(r"\d+(\.\d+)+", text)
    return found[0] if found else ""


def offers(shell: Shell, manager: str, names: Iterable[str], *, refresh: bool = False) -> Offers:
    """Look packages up. dnf refreshes its lists by itself. Those of apt are incomplete on many new hosts."""
    asked = list(dict.fromkeys(names))
    if not manager or not asked:
        return Offers({})
    if manager == "dnf":
        query = ["dnf", "--quiet", "repoquery", "--latest-limit=1", "--queryformat", _DNF_FORMAT, *asked]
        code, output = shell(f"{_BEGIN}{shlex.join(query)} </dev/null")
        return Offers(_dnf_offers(output, asked), _last_line(output) if code else "")
    code, output = shell(f"{_BEGIN}apt-get update") if refresh else (0, "")
    failures = re.findall(r"^(?:E: |W: Failed to fetch).*", output, re.MULTILINE)
    error = _last_line(failures[0] if failures else output) if code or failures else ""
    # Without the option, apt takes an unknown name that has a dot for a regular expression.
    policy = shell(f"{_BEGIN}apt-cache -o APT::Cmd::Pattern-Only=true policy {shlex.join(asked)}")[1]
    found = re.findall(r"^(\S+):\s+Installed: .*\s+Candidate: (\d\S*)", policy, re.MULTILINE)
    return Offers({name: upstream(version) for name, version in found if name in asked}, error)


_DNF_FORMAT = r"offer %{name} %{version} %{name}-%{version}-%{release}.%{arch}\n"


def _dnf_offers(output: str, asked: list[str]) -> dict[str, str]:
    """A package of kernel modules is asked for by its full name."""
    rows = re.findall(r"^offer (\S+) (\S+) (\S+)", output, re.MULTILINE)
    return {key: version for name, version, full_name in rows for key in (name, full_name) if key in asked}


def _last_line(text: str) -> str:
    return text.strip().rpartition("\n")[2].strip() or "it printed no reason"
