"""The cluster's feature level (model/levels.py): reads it, raises it, and refuses features above it."""

from __future__ import annotations

from msgspec.structs import replace

from swarm_agent.model import levels
from swarm_agent.model.errors import FailedPrecondition
from swarm_agent.model.objects import Cluster, FeatureLevel, Node
from swarm_agent.pki.row_signatures import new_key
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader
from swarm_client.rules.levels import OLDEST, describe_too_old

MAX_NAMES = 20  # hosts that a refusal names


def read_stored(view: Reader) -> int:
    """Return the level in the store. A state from before release 0.5 has none, which gives 0."""
    stored = view.get(FeatureLevel, FeatureLevel.ID)
    return stored.level if stored is not None else 0


def current(view: Reader) -> int:
    """The cluster's level. No node below it has a session."""
    return max(read_stored(view), OLDEST)


def require(view: Reader, level: int, feature: str) -> None:
    """Raise FailedPrecondition, with the hosts to upgrade, unless the cluster has reached `level`. `feature` is the
    message's subject, such as "the login of previews"."""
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
    return min(levels.CURRENT, min((levels.of_node(node) for node in view.all(Node)), default=OLDEST))


def raise_to(tx: Tx, level: int) -> None:
    """Store a higher level. A lower one changes nothing."""
    if (stored := tx.get(FeatureLevel, FeatureLevel.ID)) is None:
        tx.create(FeatureLevel(id=FeatureLevel.ID, level=level))
    elif level > stored.level:
        tx.update(replace(stored, level=level))


def needs_migration(view: Reader) -> bool:
    """Return whether the state is from a backup or a folder of a release that is no longer supported."""
    return read_stored(view) < OLDEST or not all(cluster.rows_signed for cluster in view.all(Cluster))


def migrate(tx: Tx, *, is_only_manager: bool) -> None:
    """Raise an old state to the oldest supported level, at which all gossip rows are signed.

    Raises FailedPrecondition if there are other managers: their agents may be old, and would exit for good."""
    if (level := read_stored(tx)) < OLDEST and not is_only_manager:
        raise FailedPrecondition(describe_too_old(level))
    raise_to(tx, OLDEST)
    for cluster in tx.all(Cluster):
        if not cluster.rows_signed:
            tx.update(replace(cluster, row_key=cluster.row_key or new_key(), rows_signed=True))


def of_nodes(view: Reader) -> list[levels.NodeLevel]:
    """Each node's agent, by hostname."""
    found = []
    for node in sorted(view.all(Node), key=lambda node: node.description.hostname):
        version = node.description.agent.version if node.description.agent is not None else ""
        found.append(levels.NodeLevel(node.id, node.description.hostname, levels.of_node(node), version))
    return found
