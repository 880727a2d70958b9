# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Opens the cluster's ports to its hosts in each packet filter that this host runs, and closes them again.

All rules only accept, so none can lock anybody out. A file records the hosts, and where our rules are.
"""

from __future__ import annotations

import json
import os
from collections.abc import Collection, Mapping
from typing import Any

from . import firewall_chains, firewall_firewalld, firewall_order, firewall_script, firewall_ufw, hostfacts
from .files import write_atomically
from .firewall_chains import NftChain
from .firewall_wishes import NOTHING, Wishes, merged_hosts
from .swarm_client.rules.remedies import Action

RECORD_FILE = "/etc/swarm-agent/firewall.json"


def _plain_chains() -> tuple[bool, list[NftChain]]:
    listing = firewall_chains.iptables_listing()
    return firewall_chains.iptables_turns_away(listing), firewall_chains.find_nft_chains(bool(listing))


def names() -> list[str]:
    """Return the active default-deny firewalls, and "earlier" if a previous run has added our rules to a firewall."""
    in_iptables, chains = _plain_chains()
    found = {
        "ufw": firewall_ufw.is_active(),
        "firewalld": firewall_firewalld.is_active(),
        "iptables": in_iptables,
        "nftables": bool(chains),
        "earlier": os.path.exists(RECORD_FILE),
    }
    return [name for name, is_there in found.items() if is_there]


class _Record:
    """The content of RECORD_FILE. It is written before the rules, so that an interrupted run leaves none unknown."""

    def __init__(self, module: Any) -> None:
        self._module = module
        try:
            self.values: dict[str, Any] = json.loads(hostfacts.contents(RECORD_FILE) or "{}")
        except ValueError as error:
            module.fail_json(
                msg=f"{RECORD_FILE} is damaged ({error}). Remove it, and run {Action.INSTALL()} on all hosts."
            )

    def update(self, **values: Any) -> None:
        """Store the values if they are new."""
        before, self.values = self.values, self.values | values
        if self.values != before and not self._module.check_mode:
            write_atomically(RECORD_FILE, json.dumps(self.values, indent=2) + "\n", 0o600)

    def ensure_firewalld(self, wishes: Wishes) -> list[str]:
        """Change firewalld's rules, and record them."""
        ours = self.values.get("firewalld", {})
        return firewall_firewalld.ensure(self._module, wishes, ours, lambda rules: self.update(firewalld=rules))


def present(module: Any, hosts: Mapping[str, str | None], purge: bool, wishes: Wishes) -> list[str]:
    """Admit the hosts, which replace the sources of the wishes. Returns the actions, which check mode only plans."""
    if not names():
        return []
    record = _Record(module)
    return _ensure(module, record, merged_hosts(record.values.get("hosts", {}), hosts, purge), wishes)


def narrow(module: Any, kept: Collection[str]) -> list[str]:
    """Take the rules from all hosts but those with these cluster addresses. Returns the actions."""
    record = _Record(module)
    if "wishes" not in record.values:
        return []
    known = {address: data_path for address, data_path in record.values["hosts"].items() if address in kept}
    return _ensure(module, record, known, Wishes(**record.values["wishes"]))


def _ensure(module: Any, record: _Record, known: dict[str, str], wishes: Wishes) -> list[str]:
    own = set(hostfacts.addresses().values())
    wishes = wishes._replace(sources=sorted({*known, *known.values()} - own))
    # A rule set that is not loaded now may be back after the next boot, so its chains stay on the list.
    in_iptables, chains = _plain_chains()
    in_iptables = in_iptables or record.values.get("iptables", False)
    chains = sorted({*chains, *(NftChain(*it) for it in record.values.get("nftables", []))})
    places = {"iptables": in_iptables, "nftables": [list(chain) for chain in chains]}
    record.update(hosts=known, wishes=wishes._asdict(), **places)
    actions = firewall_ufw.ensure(module, wishes) + record.ensure_firewalld(wishes)
    if firewall_firewalld.is_active():
        actions += firewall_order.present(module)
    if in_iptables or chains:
        script = firewall_script.script(wishes, in_iptables, chains)
        before = hostfacts.contents(firewall_script.SCRIPT_FILE)
        for port in firewall_script.withdrawn_ports(wishes.public, before, script):
            module.warn(
                f"Your firewall now has a rule for {port}/tcp, so the cluster's rule is removed. "
                "Your rule must allow the visitors' traffic."
            )
        actions += firewall_script.present(module, script)
    return actions


def absent(module: Any) -> list[str]:
    """Remove all our rules. Returns the actions."""
    if not os.path.exists(RECORD_FILE):
        return firewall_ufw.ensure(module, NOTHING) + firewall_script.absent(module)
    record = _Record(module)
    actions = firewall_ufw.ensure(module, NOTHING) + record.ensure_firewalld(NOTHING) + firewall_script.absent(module)
    actions += firewall_order.absent(module)
    if record.values.get("firewalld"):  # it does not run, so a later run needs the list
        return actions
    if not module.check_mode:
        os.unlink(RECORD_FILE)
    return [*actions, f"removed {RECORD_FILE}"]
