"""The cluster's feature level (model/levels.py): reads it, raises it, and refuses features above it.

Releases before 0.5 know nothing of levels and must be able to run at theirs. So levels 1 and 2 are not stored: level 2
is a cluster that has a key for signing rows. Higher levels are an object of a kind that those releases cannot read.
"""

from __future__ import annotations

from msgspec.structs import replace

from swarm_agent.model import levels
from swarm_agent.model.errors import FailedPrecondition
from swarm_agent.model.objects import FeatureLevel, Node
from swarm_agent.pki.row_signatures import new_key
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader

MAX_NAMES = 20  # hosts that a refusal names


def current(view: Reader) -> int:
    """The cluster's level. No node below it has a session."""
    if stored := view.get(FeatureLevel, FeatureLevel.ID):
        return stored.level
    cluster = view.cluster()
    return levels.V0_4 if cluster is not None and cluster.row_key else levels.V0_3


def require(view: Reader, level: int, feature: str) -> None:
    """Raise FailedPrecondition, with the hosts to upgrade, unless the cluster has reached `level`. `feature` is the
    message's subject, such as "a page token"."""
    have = current(view)
    if have >= level:
        return
    behind = sorted(_name(node) for node in view.all(Node) if levels.of_node(node) < level)
    advice = f"upgrade the agent on {format_names(behind)}"
    remedy = advice if behind else "the level rises when all nodes have connected to the leader; try again"
    raise FailedPrecondition(f"{feature} needs feature level {level}, but the cluster has level {have}: {remedy}")


def format_names(names: list[str]) -> str:
    """Return the first names for a message, and how many more there are."""
    more = f" and {len(names) - MAX_NAMES} more" if len(names) > MAX_NAMES else ""
    return ", ".join(names[:MAX_NAMES]) + more


def _name(node: Node) -> str:
    name = node.display_name
    return f"{name} (down; or remove the node)" if node.status.state == "down" else name


def reachable(view: Reader) -> int:
    """The highest level that all nodes and this agent have. Nodes that are down count, because they may return."""
    return min(levels.CURRENT, min((levels.of_node(node) for node in view.all(Node)), default=levels.V0_3))


def raise_to(tx: Tx, level: int) -> None:
    """Store a higher level. A lower one changes nothing."""
    if level <= current(tx):
        return
    cluster = tx.cluster()
    if cluster is not None and not cluster.row_key:
        tx.update(replace(cluster, row_key=new_key()))
    if level >= levels.V0_5:
        if stored := tx.get(FeatureLevel, FeatureLevel.ID):
            tx.update(replace(stored, level=level))
        else:
            tx.create(FeatureLevel(id=FeatureLevel.ID, level=level))


def of_nodes(view: Reader) -> list[levels.NodeLevel]:
    """Each node's agent, by hostname."""
    found = []
    for node in sorted(view.all(Node), key=lambda node: node.description.hostname):
        version = node.description.agent.version if node.description.agent is not None else ""
        found.append(levels.NodeLevel(node.id, node.description.hostname, levels.of_node(node), version))
    return found
