"""Counts the addresses that nodes will need on each network.

A task gets its address before it is scheduled, and its node gets one afterwards. If tasks took all addresses, none of
them could run. So one address stays free for each task without a node, but no more than there are nodes without one.
"""

from __future__ import annotations

from swarm_agent.model.objects import Task

from .pools import Pool

USING = "nodes with tasks or an address"
ADDRESSED = "nodes with an address"
UNPLACED = "tasks without a node"

Entry = tuple[str, str, str]
"""One of the three groups above, a network's id, and the id of a node or task."""


class NodeDemand:
    """The members of the three groups on each network."""

    def __init__(self) -> None:
        self._groups: dict[tuple[str, str], Pool[str]] = {}
        self._watched: set[str] = set()

    def hold(self, entry: Entry) -> None:
        group, network_id, id_ = entry
        if (group, network_id) not in self._groups:
            self._groups[group, network_id] = Pool()
        self._groups[group, network_id].hold(id_)

    def release(self, entry: Entry) -> bool:
        """Returns True if the demand on a watched network may have fallen."""
        group, network_id, id_ = entry
        members = self._groups[group, network_id]
        if not members.release(id_):
            return False
        if not members.held:
            del self._groups[group, network_id]
        watched = network_id in self._watched
        self._watched.discard(network_id)
        return watched

    def watch(self, network_id: str) -> None:
        """Note that something waits because of the addresses that are owed on this network."""
        self._watched.add(network_id)

    def owed(self, network_id: str, nodes: int, task: Task | None) -> int:
        """How many addresses must stay free in a cluster of `nodes` nodes, if `task` joins the network."""
        using, addressed, unplaced = (self._members(group, network_id) for group in (USING, ADDRESSED, UNPLACED))
        coming = len(unplaced.held) + (task is not None and task.node_id not in using.held)
        return len(using.held) - len(addressed.held) + min(coming, max(0, nodes - len(using.held)))

    def _members(self, group: str, network_id: str) -> Pool[str]:
        return self._groups.get((group, network_id), _NOBODY)


_NOBODY: Pool[str] = Pool()
