"""Feature levels: one number that says which stored fields, kinds and messages an agent understands.

Each agent reports its level. The leader raises the cluster's level when all nodes have reached a higher one, and never
lowers it. Whatever an older agent would drop or misread is used only from its level on (manager/control/levels.py).

| level | release | adds |
|---|---|---|
| 1 | 0.3 | |
| 2 | 0.4 | signed rows, page tokens, images between hosts |
| 3 | 0.5 | the stored level; agents that skip unknown messages |
| 4 | 0.6 | kept folders; the return to former data; Compose's tasks; histories; runs; rules of routes; DNS-01 |
| 5 | 0.7 | merged folders; a stack's repository; host namespaces; tmpfs options; sign-in pages and preflights |
| | | encryption of all traffic; the hosts' checks; planned reboots; numbers of backups |
| | | the off-site copy; proofs of backups; backups before migrations; the search for backups |
| | | access keys; the variables of stacks; the ancestors of a deployment's commit |
| | | the early transfer of images |
| 6 | 0.8 | checks of a new version's answers; the switch of all replicas at once; the inputs of a deployment |
| | | routes below a stripped route; the search and the purge of kept logs |
| | | the record of ends and runs; time zones of schedules |
| | | the causes and grace periods of backups; restores of several volumes; reads from backups |
| | | state backups after changes; append-only off-site keys; the history of variables |
| | | maintenance mode, error pages and compression |
| 7 | 0.9 | the foreign writers of volumes; the allowed findings of deployments |
| | | route settings for each version; the takeover of routes; the listeners of starting tasks |
| | | the site checks of deployments; probes that follow redirects; the mark of a release that has gone back |
| | | manual, queued and Compose's jobs; the context of a match in logs; the spans of log files |
| | | previews; the expiry of variables |
| 8 | 0.10 | published ports over IPv6; private files; host names and first starts that are noted with the data |
| | | isolated previews; probes that fail with status 400 |
| | | the aftermath of a failed release; answer checks during a disturbed site |
| | | the reasons of waits as fields |
| | | the usage history; default backups; the checks of tags; the failed images of deployments |
| 9 | 0.11 | the login and the recorded isolation of previews; encryption for public hosts; managed volumes by default |
| | | the labels of reversible updates and of services without `restart`; the end mark of a process's output |
"""

from __future__ import annotations

import msgspec

from .base import api_name
from .objects import Node

V0_3, V0_4, V0_5, V0_6, V0_7, V0_8, V0_9, V0_10, V0_11 = 1, 2, 3, 4, 5, 6, 7, 8, 9

CURRENT = 9
"""This agent's level. The collection reads this line from an agent's archive, so it must stay a plain number."""

UPGRADE = "upgrade this host with `swarm upgrade` or the playbook swarm.cluster.upgrade"


class NodeLevel(msgspec.Struct, frozen=True, rename=api_name):
    """The agent that a node last reported. Releases before 0.5 report no version."""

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
    return agent.feature_level if agent is not None else V0_3


def too_old(agent: int, cluster: int) -> str:
    """Why an agent may not take part in a cluster; "" if it may."""
    if agent >= cluster:
        return ""
    return f"the agent is too old for this cluster, which has feature level {cluster}: {UPGRADE}"
