# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The cluster's rules in firewalld: rich rules in each zone that may get the hosts' packets.

A zone of our own would take the hosts out of the operator's zones, and with it their ssh. A policy would need a reload,
which drops the operator's runtime rules. Rich rules have no comment, so the caller keeps a list of ours.
"""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Callable
from typing import Any

from .firewall_wishes import Wishes
from .hostfacts import run

Rules = dict[str, list[str]]
"""Rich rules by zone. In the list of ours, the zone has its scope before it, as in "runtime public"."""
_SCOPES = {"permanent": ["--permanent"], "runtime": []}
_FIRST = 'priority="-32768"'  # without a priority, the rules that deny come first


def is_active() -> bool:
    """Whether firewalld filters this host."""
    may_run = os.path.isdir("/run/firewalld") and shutil.which("firewall-cmd")
    return bool(may_run) and run(["systemctl", "is-active", "--quiet", "firewalld"])[0] == 0


def zones_of(listing: str) -> dict[str, str]:
    """The text of each zone in the output of `firewall-cmd --list-all-zones`."""
    return {text.split()[0]: text for text in re.split(r"\n(?=\S)", listing) if text.strip()}


def wanted_rules(zones: dict[str, str], default: str, wishes: Wishes) -> Rules:
    """The rules for the zones that are in use and do not accept everything, as firewalld prints them."""
    rules = [
        f'rule {_FIRST} family="ipv4" source address="{source}" port port="{port}" protocol="{protocol}" accept'
        for source in wishes.sources
        for protocol, ports in wishes.ports.items()
        for port in ports
    ]
    used = [name for name, text in zones.items() if name == default or re.match(r".*\(.*active", text)]
    return {name: rules for name in used if rules and not re.search(r"^\s*target: ACCEPT", zones[name], re.M)}


def ensure(module: Any, wishes: Wishes, ours: Rules, record: Callable[[Rules], None]) -> list[str]:
    """Make our rules match the wishes. `record` stores which rules are ours. Returns the actions."""
    if not is_active():
        if ours and not wishes.sources:
            module.warn("firewalld does not run, so the cluster's rules stay in it. Start it, and run this again.")
        return []

    def ask(*words: str) -> str:
        return str(module.run_command(["firewall-cmd", *words], check_rc=True)[1])

    zones = {scope: zones_of(ask(*options, "--list-all-zones")) for scope, options in _SCOPES.items()}
    by_zone = wanted_rules(zones["runtime"], ask("--get-default-zone").strip(), wishes)
    wanted = {f"{scope} {zone}": rules for zone, rules in by_zone.items() for scope in _SCOPES}
    actions = []
    for place in sorted({*wanted, *ours}):
        scope, zone = place.split()
        text, own = zones[scope].get(zone, ""), ours.get(place, [])
        kept = [rule for rule in wanted.get(place, []) if rule in own or rule not in text]  # the rest is the operator's
        missing = [f"--add-rich-rule={rule}" for rule in kept if rule not in text]
        surplus = [f"--remove-rich-rule={rule}" for rule in own if rule not in kept and rule in text]
        record(ours | {place: sorted({*own, *kept})} if own or kept else ours)
        for change in filter(None, (missing, surplus)):
            actions.append(f"changed the cluster's rules in firewalld's zone {zone}")
            if not module.check_mode:
                ask(*_SCOPES[scope], f"--zone={zone}", *change)
        ours = {name: rules for name, rules in (ours | {place: sorted(kept)}).items() if rules}
        record(ours)
    return list(dict.fromkeys(actions))
