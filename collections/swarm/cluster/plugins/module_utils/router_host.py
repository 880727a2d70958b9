# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The HTTP router on a host: the distribution's HAProxy in a unit of its own, and its prerequisites.

The agent writes HAProxy's configuration. The package's own unit and /etc/haproxy belong to the operator.
"""

from __future__ import annotations

import os
import re
import shutil
from typing import Any

from . import hostfacts, router_firewall, selinux
from .files import write_atomically
from .packages import Packages
from .preflight import finding
from .supported import OLDEST_HAPROXY, too_old
from .swarm_client.api.answers import Json
from .swarm_client.rules.remedies import Action
from .systemd import Unit

SERVICE = f"{hostfacts.ROUTER}.service"
UNIT_FILE = f"/etc/systemd/system/{SERVICE}"
RUN_FOLDER = "/run/swarm-router"
PROGRAM = "/usr/sbin/haproxy"
PACKAGE = "haproxy"


def installed_version() -> str:
    """The version of the host's HAProxy; "" if it has none."""
    found = re.search(r"version (\d[\d.]*)", hostfacts.run([PROGRAM, "-v"])[1])
    return found[1] if found else ""


def gather(container_ports: dict[str, str]) -> Json:
    """The facts that `findings` needs. `container_ports` has the holders of the ports that containers publish."""
    holders = hostfacts.listening([("tcp", port) for port in router_firewall.PORTS])
    for port in (f"{number}/tcp" for number in router_firewall.PORTS):
        if port in container_ports:
            holders[port] = container_ports[port]
    return {
        "lacks_lua": "-LUA" in hostfacts.run([PROGRAM, "-vv"])[1].split(),
        "holders": {port: name for port, name in holders.items() if name != hostfacts.ROUTER},
    }


def findings(facts: Json) -> list[Json]:
    """Why the router cannot run on a host with these facts. system_needs.py checks the version."""
    found = []
    for port, holder in sorted(facts["holders"].items()):
        fix = f"to keep what it serves online, {Action.NO_ROUTER()}; otherwise stop {holder}"
        found.append(finding("router", f"{port} is in use by {holder}", "a free port for the router", fix))
    if facts["lacks_lua"]:
        found.append(finding("router", "HAProxy without Lua", "HAProxy with Lua", "install the distribution's package"))
    return found


def present(module: Any, text: str, open_firewall: bool) -> list[str]:
    """Install and start the router with this unit file. Returns the actions, which check mode only plans."""
    unit, actions, text = Unit(module, SERVICE), _install(module), selinux.fitted(text)
    state, differs = unit.state(), hostfacts.contents(UNIT_FILE) != text.strip()
    actions += [f"wrote {UNIT_FILE}"] if differs else []
    actions += [] if state["enabled"] else [f"enabled {SERVICE}"]
    verb = "start" if not state["active"] else "reload" if differs else ""  # a restart would cut all connections
    actions += [f"{verb}ed {SERVICE}"] if verb else []
    if not module.check_mode:
        if differs:
            write_atomically(UNIT_FILE, text.strip() + "\n", 0o644)
            unit.reload_units()
        if not state["enabled"]:
            unit.do("enable")
        if verb:
            unit.do(verb)
    return actions + (router_firewall.open_ports(module) if open_firewall else router_firewall.close_ports(module))


def _install(module: Any) -> list[str]:
    actions = install_daemon(module, PACKAGE, PROGRAM)
    if too_old(version := installed_version(), OLDEST_HAPROXY):
        module.fail_json(msg=f"The router needs HAProxy {OLDEST_HAPROXY} or newer, but {PROGRAM} is {version}.")
    return actions


def install_daemon(module: Any, package: str, program: str) -> list[str]:
    """Install the package of a missing program, without running its own unit. Returns the actions."""
    is_missing = not os.path.exists(program)
    if is_missing and not module.check_mode:
        packages, own = Packages(module), Unit(module, f"{package}.service")
        if not packages.manager:
            module.fail_json(
                msg=f"The router needs {package}, and this host has neither apt nor dnf. Install {program}."
            )
        existed = own.state()["exists"]
        packages.refresh()
        packages.install({package: ""})
        if not existed and own.state()["exists"]:  # Debian's package starts it
            own.do("disable", "--now")
    return [f"installed the program {package}"] if is_missing else []


def absent(module: Any, *, agent_stays: bool) -> list[str]:
    """Remove the router with its keys and firewall rules, but not the package. Returns the actions.

    An agent that stays writes the folder again until its node loses the label, and then removes the keys itself.
    """
    owns_folder = os.path.exists(UNIT_FILE) or not agent_stays
    gone = [path for path in (UNIT_FILE, RUN_FOLDER) if owns_folder and os.path.exists(path)]
    if UNIT_FILE in gone and not module.check_mode:
        Unit(module, SERVICE).remove(UNIT_FILE)
    if RUN_FOLDER in gone and not module.check_mode:
        shutil.rmtree(RUN_FOLDER, ignore_errors=True)
    return [*(f"removed {path}" for path in gone), *router_firewall.close_ports(module)]
