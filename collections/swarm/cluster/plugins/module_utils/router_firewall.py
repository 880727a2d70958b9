# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Opens the router's ports, and VRRP for its floating address, in ufw and firewalld, and closes them again.

A port that already has a rule is the operator's: that rule may admit only a load balancer. A file lists the commands
that undo our rules, so that we never remove another's.
"""

from __future__ import annotations

import json
import os
import re
from typing import Any

from .files import write_atomically
from .hostfacts import contents

PORTS = {80: "http", 443: "https"}
UNDO_FILE = "/etc/swarm-agent/router-firewall.json"
VRRP_UNDO_FILE = "/etc/swarm-agent/address-firewall.json"
UFW_FOLDER = "/etc/ufw"
_FIREWALLD_STOPPED = 252
Command = list[str]


def lists_port(port: int, text: str) -> bool:
    """Whether a text such as "22,80,8000:8100" or "80-443" includes the port."""
    spans = re.findall(r"(\d+)(?:[:-](\d+))?", text)
    return any(int(first) <= port <= int(last or first) for first, last in spans)


def without_ufw_rule(rules: str) -> list[int]:
    """The router's ports that no incoming rule names. `rules` is the text of ufw's user.rules."""
    named = re.findall(r"^### tuple ### (?!route)\S+ (?:tcp|any) (\S+) .* in(?:_\S+)?(?: comment=\w*)?$", rules, re.M)
    return [port for port in PORTS if not lists_port(port, ",".join(named))]


def without_firewalld_rule(zone: str) -> list[int]:
    """The router's ports that no rule names. `zone` is the output of `firewall-cmd --list-all`."""
    if re.search(r"^\s*target: ACCEPT", zone, re.M):
        return []
    services = " ".join(re.findall(r"^\s*services:(.*)", zone, re.M) + re.findall(r'service name="(.*?)"', zone))
    ports = re.findall(r"([\d-]+)/tcp", " ".join(re.findall(r"^\s*ports:(.*)", zone, re.M)))
    ports += re.findall(r' port port="([\d-]+)" protocol="tcp"', zone)
    listed_services, listed_ports = services.split(), ",".join(ports)
    return [port for port, name in PORTS.items() if name not in listed_services and not lists_port(port, listed_ports)]


def _has_ufw(module: Any) -> bool:
    return "ENABLED=yes" in contents(f"{UFW_FOLDER}/ufw.conf").splitlines() and bool(module.get_bin_path("ufw"))


def _has_firewalld(module: Any) -> bool:
    return os.path.isdir("/run/firewalld") and bool(module.get_bin_path("firewall-cmd"))


def open_ports(module: Any) -> list[str]:
    """Add the missing rules to the firewalls that run. Returns the actions, which check mode only plans."""
    actions = []
    if _has_ufw(module):
        for port in without_ufw_rule(contents(f"{UFW_FOLDER}/user.rules")):
            rule = ["allow", f"{port}/tcp"]
            _add(module, UNDO_FILE, ["ufw", *rule, "comment", "swarm-router"], ["ufw", "delete", *rule])
            actions.append(f"opened {port}/tcp in ufw")
    if _has_firewalld(module):
        actions += _open_in_firewalld(module)
    return actions


def _open_in_firewalld(module: Any) -> list[str]:
    code, listed, _errors = module.run_command(["firewall-cmd", "--list-all"])
    if code:  # firewalld does not run
        return []
    zone, ports = listed.split()[0], without_firewalld_rule(listed)
    for port in ports:
        for scope in (["--permanent"], []):  # the check reads the second, so an interrupted run is repeated
            command = ["firewall-cmd", *scope, f"--zone={zone}"]
            _add(module, UNDO_FILE, [*command, f"--add-port={port}/tcp"], [*command, f"--remove-port={port}/tcp"])
    return [f"opened {port}/tcp in firewalld's zone {zone}" for port in ports]


def open_vrrp(module: Any, link: str, group: str) -> list[str]:
    """Admit the other routers' advertisements to this multicast group. Returns the actions, as `open_ports` does."""
    actions = []
    if _has_ufw(module) and f" {group} " not in contents(f"{UFW_FOLDER}/user.rules"):
        rule = ["allow", "in", "on", link, "to", group]  # older versions of ufw cannot name the protocol
        _add(module, VRRP_UNDO_FILE, ["ufw", *rule, "comment", "swarm-address"], ["ufw", "delete", *rule])
        actions.append(f"admitted {group} in ufw")
    if _has_firewalld(module):
        has_no_zone, name, _errors = module.run_command(["firewall-cmd", f"--get-zone-of-interface={link}"])
        chosen = [] if has_no_zone else [f"--zone={name.strip()}"]
        code, listed, _errors = module.run_command(["firewall-cmd", *chosen, "--list-all"])
        if not code and f'"{group}"' not in listed:
            zone, rich = listed.split()[0], f"rule family=ipv4 destination address={group} protocol value=112 accept"
            for scope in (["--permanent"], []):
                command = ["firewall-cmd", *scope, f"--zone={zone}"]
                undo = [*command, f"--remove-rich-rule={rich}"]
                _add(module, VRRP_UNDO_FILE, [*command, f"--add-rich-rule={rich}"], undo)
            actions.append(f"admitted {group} in firewalld's zone {zone}")
    return actions


def _add(module: Any, undo_file: str, command: Command, undo: Command) -> None:
    if module.check_mode:
        return
    if undo not in (known := _undo_commands(undo_file)):
        write_atomically(undo_file, json.dumps([*known, undo]) + "\n", 0o600)
    module.run_command(command, check_rc=True)


def _undo_commands(undo_file: str) -> list[Command]:
    return list(json.loads(contents(undo_file) or "[]"))


def close_ports(module: Any) -> list[str]:
    """Remove the rules that `open_ports` added. Returns the actions, which check mode only plans."""
    return _undo(module, UNDO_FILE, "router")


def close_vrrp(module: Any) -> list[str]:
    """The same for `open_vrrp`."""
    return _undo(module, VRRP_UNDO_FILE, "floating address")


def _undo(module: Any, undo_file: str, owner: str) -> list[str]:
    if not os.path.exists(undo_file):
        return []
    if not module.check_mode:
        for command in (command for command in _undo_commands(undo_file) if module.get_bin_path(command[0])):
            code, output, errors = module.run_command(command)
            if code:
                reason = "firewalld does not run" if code == _FIREWALLD_STOPPED else (errors or output).strip()
                module.warn(f"A firewall rule of the {owner} may remain ({reason}). Remove it: {' '.join(command)}")
        os.unlink(undo_file)
    return [f"removed the {owner}'s rules from the firewall"]
