# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Filters for the playbooks status.yml and reboot.yml."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from ansible.errors import AnsibleFilterError

from ..module_utils.swarm_client.api.answers import Json
from ..module_utils.swarm_client.operations.absence import LABEL, format_reboot_state, has_begun
from ..module_utils.swarm_client.rules.remedies import Action


def reboot_notes(nodes: Sequence[Json]) -> list[str]:
    """One sentence for each node that needs a reboot, or whose reboot has not ended."""
    return [
        f"the reboot of {node['hostname']} has not ended; if no command or playbook is still "
        f"rebooting it, finish it with {Action.REBOOT_HOST()}"
        if has_begun(node)
        else f"{node['hostname']}: reboot {format_reboot_state(node)}"
        for node in nodes
        if format_reboot_state(node) not in ("no", "-")
    ]


def reboot_turns(nodes: Sequence[Json], hosts: Mapping[str, Json], if_needed: bool) -> list[Json]:
    """The reboots in order: an interrupted one, workers, managers, the leader. `hosts`: results of swarm_reboot."""
    turns = []
    for name, host in hosts.items():
        node = _node_of(nodes, name, host)
        if has_begun(node) or host["needed"] or not if_needed:
            boot = node["labels"].get(LABEL, host["boot"])
            turn = {"host": name, "node": node["id"], "boot": boot, "resumes": has_begun(node)}
            rank = not has_begun(node), node["role"] == "manager", node["leader"], name
            turns.append((rank, dict(turn, is_done=boot != host["boot"], manages=node["role"] == "manager")))
    return [turn for _rank, turn in sorted(turns, key=lambda pair: pair[0])]


def _node_of(nodes: Sequence[Json], name: str, host: Json) -> Json:
    """A manager that is locked after its reboot does not know its id."""
    for node in nodes:
        is_locked = not host["node_id"] and has_begun(node) and node["hostname"] == host["hostname"]
        if node["id"] == host["node_id"] or is_locked:
            return node
    raise AnsibleFilterError(
        f"{name} is in the inventory, but is locked or not in this cluster. Unlock it, or add it with "
        f"{Action.ADD_HOST()}."
    )


class FilterModule:
    def filters(self) -> dict[str, Callable[..., Any]]:
        return {"reboot_notes": reboot_notes, "reboot_turns": reboot_turns}
