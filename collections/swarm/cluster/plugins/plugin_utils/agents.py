# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Finds hosts whose agent is older than the others, from the nodes that swarm_info returns."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

from ..module_utils.swarm_client.rules.remedies import Action

Node = Mapping[str, Any]


def age(node: Node) -> tuple[int, list[int], bool]:
    """A key that sorts nodes from the oldest agent to the newest. A development version precedes its release."""
    release, _dash, suffix = node["agent"].partition("-")
    return node["feature_level"], [int(number) for number in re.findall(r"\d+", release)], not suffix


def agent_of(node: Node) -> str:
    """Describe a node's agent."""
    return f"agent {node['agent']} (feature level {node['feature_level']})"


def agent_problems(nodes: Sequence[Node]) -> list[str]:
    """One sentence for each node that is down for a known reason, and for each whose agent is behind."""
    explained = [node for node in nodes if node["state"] != "ready" and node["message"]]
    found = [f"node {node['hostname'] or node['id']}: {node['message']}" for node in explained]
    known = [node for node in nodes if node["agent"]]  # the others have not reported their agents
    newest = max(known, key=age, default={})
    return found + [
        f"node {node['hostname'] or node['id']} runs {agent_of(node)}, "
        f"but {newest['hostname']} runs {agent_of(newest)}: run {Action.UPGRADE()}"
        for node in known
        if age(node) < age(newest)
    ]
