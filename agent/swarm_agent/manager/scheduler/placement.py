"""Spreading: chooses which eligible node gets the next task of a group.

Tasks are placed one at a time on the best node. Nodes with many recent failures of this service version rank last.
Among the rest, the node with the fewest tasks of the service wins, then the one with the fewest tasks in total.

Placement preferences split the nodes into *parts* by label value; a missing label counts as a separate value. At each
level, a task goes to the part that has room and the fewest tasks of the service. The result matches Swarm's evenly
filled branches.
"""

from __future__ import annotations

import heapq
import itertools
from collections import Counter
from collections.abc import Iterable, Iterator

from swarm_agent.model.constraints import ENGINE_LABEL, NODE_LABEL
from swarm_agent.model.objects import Node
from swarm_agent.model.specs import PlacementPreference

from .filters import Demand
from .node_set import NodeInfo, NodeSet

Part = tuple[str, ...]
"""A node's values for the labels in the placement preferences."""

Entry = tuple[int, int, int, int, NodeInfo]
"""Heap entry, smaller is better: failure penalty, tasks of the service, total tasks, `turn`, node. `turn` is unique, so
nodes are never compared."""


def descriptors(preferences: Iterable[PlacementPreference]) -> tuple[str, ...]:
    """The labels to spread over, in order. As in Swarm, only node labels and engine labels count."""
    found = []
    for preference in preferences:
        text = preference.spread.spread_descriptor if preference.spread is not None else ""
        for prefix in (NODE_LABEL, ENGINE_LABEL):
            if text.lower().startswith(prefix) and len(text) > len(prefix):
                found.append(prefix + text[len(prefix) :])
    return tuple(found)


def part_of(node: Node, labels: Iterable[str]) -> Part:
    """The node's values of the labels (see `descriptors`)."""
    found = []
    for label in labels:
        of_node = label.startswith(NODE_LABEL)
        values = node.spec.labels if of_node else node.description.engine.labels
        found.append(values.get(label.removeprefix(NODE_LABEL if of_node else ENGINE_LABEL), ""))
    return tuple(found)


def levels(part: Part) -> list[Part]:
    """The part's ancestors from the top level down, followed by the part itself."""
    return [part[:length] for length in range(1, len(part) + 1)]


class Search:
    """Finds nodes for one group of tasks. Nothing else may change the node set during the search.

    Nodes are checked in order of load. The search stops at the first eligible node with no task of the service and no
    failure penalty, because no later node can be better. So most searches check only a few nodes.
    """

    def __init__(self, nodes: NodeSet, demand: Demand, now: int) -> None:
        self._demand = demand
        self._now = now
        self._tasks: Counter[Part] = Counter()
        """Tasks of the service in each part, on each level."""
        self.checked = 0
        """Number of nodes checked: the cost of the search."""
        parts = self._split(nodes, descriptors(demand.preferences))
        self._rest = {part: itertools.filterfalse(demand.verdicts.get, infos) for part, infos in parts.items()}
        """The unchecked nodes of each part, except those with a cached refusal."""
        self._nodes: dict[Part, list[Entry]] = {part: [] for part in self._rest}
        """Heaps of the nodes that may take a task."""
        self._parts: list[tuple[tuple[int, ...], Part]] = []
        """A heap of the parts that have room. Weights only grow, so a stale weight is fixed when its part is popped."""
        for part in self._rest:
            self._offer(part)

    def __iter__(self) -> Iterator[NodeInfo]:
        """Yield the best node for each next task until no node fits. The caller must charge the task to the node before
        it asks for the next one."""
        while self._parts:
            weight, part = heapq.heappop(self._parts)
            if weight != self._weight(part):
                heapq.heappush(self._parts, (self._weight(part), part))
                continue
            info = heapq.heappop(self._nodes[part])[-1]
            self._count(part, 1)
            yield info
            if self._demand.refuses(info) is None:
                heapq.heappush(self._nodes[part], self._entry(info))
            self._offer(part)

    def _split(self, nodes: NodeSet, labels: tuple[str, ...]) -> dict[Part, list[NodeInfo]]:
        """The nodes of each part in order of load."""
        if not labels:
            return {(): nodes.by_load.copy()}
        found: dict[Part, list[NodeInfo]] = {}
        for info in nodes.by_load:
            part = info.parts.get(labels)
            if part is None:
                assert info.node is not None  # it accepts tasks
                part = info.parts[labels] = part_of(info.node, labels)
            self._count(part, info.by_service.get(self._demand.key[0], 0))
            found.setdefault(part, []).append(info)
        self.checked = len(nodes.by_load)
        return found

    def _offer(self, part: Part) -> None:
        """Find the part's best node. If there is one, push the part onto the heap of parts."""
        heap = self._nodes[part]
        for info in self._rest[part]:
            self.checked += 1
            if self._demand.refuses(info) is None:
                entry = self._entry(info)
                heapq.heappush(heap, entry)
                if entry[:2] == (0, 0):
                    break
        if heap:
            heapq.heappush(self._parts, (self._weight(part), part))

    def _entry(self, info: NodeInfo) -> Entry:
        penalty = info.penalty(self._demand.key, self._now) if info.failures else 0
        return penalty, info.by_service.get(self._demand.key[0], 0), info.active, info.turn, info

    def _count(self, part: Part, tasks: int) -> None:
        for level in levels(part) if tasks else ():
            self._tasks[level] += tasks

    def _weight(self, part: Part) -> tuple[int, ...]:
        return (*(self._tasks[level] for level in levels(part)), *self._nodes[part][0][:-1])
