"""Keeps the volumes of a host that counts as down but still runs, such as one without a link to the leader."""

from __future__ import annotations

from swarm_agent.manager.predicates import node_is_lost
from swarm_agent.manager.volumes.records import by_name
from swarm_agent.model.errors import Conflict
from swarm_agent.model.objects import Node
from swarm_agent.store.view import Reader

from .context import Context


def refuse_second_writer(context: Context, view: Reader, name: str) -> None:
    """Call it before a volume is taken from its owner. Raises Conflict while gossip hears that host."""
    volume = by_name(view, name)
    owner = view.get(Node, volume.node_id) if volume is not None else None
    if owner is not None and node_is_lost(owner) and context.manager.liveness(owner.id):
        host = owner.display_name
        raise Conflict(
            f"{host} still runs: the leader has no contact with it, but other hosts do. Volume {name} would get a "
            f"second writer. Repair the link (see swarm status), or switch {host} off and try again in half a minute"
        )
