"""Feature levels: one number that says which stored fields, kinds and messages an agent understands.

Each agent reports its level. The leader raises the cluster's level when all nodes have reached a higher one, and never
lowers it. Whatever an older agent would drop or misread is used only from its level on (manager/control/levels.py).

| level | release | adds |
|---|---|---|
| 8 | 0.10 | the oldest supported level (`OLDEST`); a stored state below it is migrated |
| 9 | 0.11 | the login and the recorded isolation of previews; encryption for public hosts; managed volumes by default |
| | | the labels of reversible updates and of services without `restart`; the end mark of a process's output |
| | | tasks that keep a container; fixed addresses |
"""

from __future__ import annotations

import msgspec

from .base import api_name
from .objects import Node

LOWEST = 1  # of an agent that reports no level
V0_11 = 9

CURRENT = 9
"""This agent's level. The collection reads this line from an agent's archive, so it must stay a plain number."""

UPGRADE = "upgrade this host with `swarm upgrade` or the playbook swarm.cluster.upgrade"


class NodeLevel(msgspec.Struct, frozen=True, rename=api_name):
    """The agent that a node last reported."""

    id: str
    hostname: str
    level: int
    version: str


class LevelReport(msgspec.Struct, frozen=True, rename=api_name):
    """Body of GET /swarm-agent/v1/level. `cluster` is 0 while this host does not know it. Only managers list nodes."""

    agent: int
    cluster: int = 0
    nodes: list[NodeLevel] = []


def of_node(node: Node) -> int:
    """The level that a node last reported; the lowest if it has reported none."""
    agent = node.description.agent
    return agent.feature_level if agent is not None else LOWEST


def too_old(agent: int, cluster: int) -> str:
    """Why an agent may not take part in a cluster; "" if it may."""
    if agent >= cluster:
        return ""
    return f"the agent is too old for this cluster, which has feature level {cluster}: {UPGRADE}"
