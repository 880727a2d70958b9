# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The cluster's rules in ufw. Their comment tells them from the operator's, and ufw keeps them through a reboot."""

from __future__ import annotations

import re
import shutil
from typing import Any, NamedTuple

from .firewall_wishes import COMMENT, Wishes
from .hostfacts import contents

FOLDER = "/etc/ufw"
_RULE = re.compile(r"^### tuple ### \w+ (tcp|udp) ([\d,]+) 0\.0\.0\.0/0 (\S+) (\S+) in(?: comment=(\w*))?$", re.M)
_ALL_PORTS = "1:65535"


class Rule(NamedTuple):
    """Admits a source to ports, which read like 2377,7946."""

    source: str
    protocol: str
    ports: str
    source_ports: str = "any"

    def words(self) -> list[str]:
        """The rule on ufw's command line."""
        sender = [self.source] if self.source_ports == "any" else [self.source, "port", self.source_ports]
        return ["allow", "proto", self.protocol, "from", *sender, "to", "any", "port", self.ports]


def is_active() -> bool:
    """Whether ufw filters this host."""
    return "ENABLED=yes" in contents(f"{FOLDER}/ufw.conf").splitlines() and bool(shutil.which("ufw"))


def changes(user_rules: str, wishes: Wishes) -> tuple[list[Rule], list[Rule]]:
    """The rules to add and to delete, given the text of user.rules.

    ufw keeps only one of two equal rules, and the operator's may come after one that denies. Ours then names all source
    ports, which means the same.
    """
    comments = {
        Rule(source, protocol, ports, source_ports): comment
        for protocol, ports, source_ports, source, comment in _RULE.findall(user_rules)
    }
    ours = [rule for rule, comment in comments.items() if comment == COMMENT.encode().hex()]
    port_lists = {protocol: ",".join(map(str, ports)) for protocol, ports in wishes.ports.items()}
    plain = [Rule(source, protocol, ports) for source in wishes.sources for protocol, ports in port_lists.items()]
    wanted = [it._replace(source_ports=_ALL_PORTS) if it in comments and it not in ours else it for it in plain]
    return [rule for rule in wanted if rule not in comments], [rule for rule in ours if rule not in wanted]


def ensure(module: Any, wishes: Wishes) -> list[str]:
    """Make our rules match the wishes. An inactive ufw only loses rules. Returns the actions."""
    if not shutil.which("ufw"):
        return []
    missing, surplus = changes(contents(f"{FOLDER}/user.rules"), wishes)
    missing = missing if is_active() else []
    if not module.check_mode:
        for rule in missing:
            module.run_command(["ufw", "prepend", *rule.words(), "comment", COMMENT], check_rc=True)
        for rule in surplus:
            module.run_command(["ufw", "delete", *rule.words()], check_rc=True)
    return [
        f"{verb} {rule.ports}/{rule.protocol} for {rule.source} in ufw"
        for verb, rules in (("opened", missing), ("closed", surplus))
        for rule in rules
    ]
