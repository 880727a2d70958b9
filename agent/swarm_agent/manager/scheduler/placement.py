"""Spreading: chooses which eligible node gets the next task of a group.

Tasks are placed one at a time on the best node. Nodes with many recent failures of this service version rank last,
and those with a short disk or a fault just before them. Among the rest, the node with the fewest tasks of the service
wins, then the one with the fewest tasks in total. A task on standby belongs to a version that will replace all others.
So it first avoids the tasks of its own version.

Placement preferences split the nodes into *parts* by label value; a missing label counts as a separate value. At each
level, a task goes to the part that has room and the fewest tasks of the service. The result matches Swarm's evenly
filled branches.
"""

from __future__ import annotations

import heapq
import itertools
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Any

from swarm_agent.manager.predicates import is_live
from swarm_agent.model.specs import PlacementPreference
from swarm_client.rules.constraints import ENGINE_LABEL, NODE_LABEL

from .filters import Demand
from .node_set import NodeInfo, NodeSet, failure_key

MAX_LEVELS = 64
"""Maximum number of preferences that the search uses. It recurses once for each, and Python limits recursion."""

Rank = tuple[Any, ...]
"""Orders the nodes, smaller is better: on each level whether it is avoided and the service's tasks in its part;
then penalty, `_count_peers`, tasks of the service, total tasks, `turn`, and the node itself.
`turn` is unique, so nodes are never compared."""


def descriptors(preferences: Iterable[PlacementPreference]) -> tuple[str, ...]:
    """The labels to spread over, in order. As in Swarm, only node labels and engine labels count."""
    found = []
    for preference in preferences:
        text = preference.spread.spread_descriptor if preference.spread is not None else ""
        for prefix in (NODE_LABEL, ENGINE_LABEL):
            if text.lower().startswith(prefix) and len(text) > len(prefix):
                found.append(prefix + text[len(prefix) :])
    return tuple(dict.fromkeys(found))[:MAX_LEVELS]


class Search:
    """Finds nodes for one group of tasks. Nothing else may change the node set during the search.

    Nodes are checked in order of load. The search stops at the first eligible node with no task of the service and no
    penalty, because no later node can be better. So most searches check only a few nodes.
    """

    def __init__(self, nodes: NodeSet, demand: Demand, now: int, *, standby: bool = False) -> None:
        self.demand = demand
        self._standby = standby
        self.checked = 0
        """Number of nodes checked: the cost of the search."""
        self._nodes = nodes
        self._now = now

    def __iter__(self) -> Iterator[NodeInfo]:
        """Yield the best node for each next task until no node fits. The caller must charge the task to the node before
        it asks for the next one."""
        for rank in self._spread(self._nodes.by_load.copy(), descriptors(self.demand.placement.preferences)):
            yield rank[-1]

    def _spread(self, nodes: list[NodeInfo], labels: tuple[str, ...]) -> Iterator[Rank]:
        """Split the nodes by the first label, and let the parts compete for each task."""
        if not labels:
            return self._best_first(nodes)
        label = labels[0]
        parts: defaultdict[str, list[NodeInfo]] = defaultdict(list)
        for info in nodes:
            parts[info.labels.get(label, "")].append(info)
        self.checked += len(nodes)
        return heapq.merge(*(self._part(part, labels[1:]) for part in parts.values()))

    def _part(self, nodes: list[NodeInfo], labels: tuple[str, ...]) -> Iterator[Rank]:
        """The ranks within one part, each preceded by the number of the service's tasks that the part has by then."""
        service_id = self.demand.service_id
        tasks = sum(self._count_peers(info) for info in nodes if service_id in info.by_service)
        for count, rank in enumerate(self._spread(nodes, labels), start=tasks):
            yield rank[-1].avoided, count, *rank

    def _best_first(self, nodes: list[NodeInfo]) -> Iterator[Rank]:
        """The rank of the best node for each next task. `nodes` are in order of load."""
        unchecked = itertools.filterfalse(self.demand.verdicts.get, nodes)  # skips nodes with a cached refusal
        eligible: list[Rank] = []  # a heap
        while True:
            for info in unchecked:
                self.checked += 1
                if self.demand.refuses(info) is None:
                    rank = self._rank(info)
                    heapq.heappush(eligible, rank)
                    if rank[:3] == (0, 0, 0):
                        break
            if not eligible:
                return
            best = heapq.heappop(eligible)
            yield best
            if self.demand.refuses(best[-1]) is None:
                heapq.heappush(eligible, self._rank(best[-1]))

    def _rank(self, info: NodeInfo) -> Rank:
        penalty = info.penalty(self.demand.key, self._now) if info.failures else 0
        of_service = info.by_service.get(self.demand.service_id, 0)
        peers = self._count_peers(info) if self._standby else of_service
        return penalty + info.avoided, peers, of_service, info.active, info.turn, info

    def _count_peers(self, info: NodeInfo) -> int:
        """Return how many of the node's tasks will serve beside the new one."""
        if not self._standby:
            return info.by_service[self.demand.service_id]
        return sum(failure_key(task) == self.demand.key and is_live(task) for task in info.tasks.values())
