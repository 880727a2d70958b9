"""The scheduler's view of the nodes: their tasks and free resources, updated incrementally.

A `NodeInfo` updates its totals when tasks are added or removed, so a scan of a thousand nodes reads no tasks. Only live
tasks count for spreading. A task that is being stopped keeps its reservations and host ports until it has ended.
"""

from __future__ import annotations

import bisect
import itertools
import operator
from collections import Counter
from typing import TYPE_CHECKING

from swarm_agent.manager.predicates import accepts_tasks, is_live
from swarm_agent.model.objects import Node, Task
from swarm_agent.model.times import SECOND

from . import generic_resources

if TYPE_CHECKING:
    from .filters import Filter

MAX_FAILURES = 5
"""A node ranks last for a service version after this many failures of it within FAILURE_WINDOW."""

FAILURE_WINDOW = 300 * SECOND
"""How long a failure counts, in nanoseconds."""

HostPort = tuple[str, int]
FailureKey = tuple[str, int]
"""Service id and index of its spec version: failures of another version say nothing about this one."""


def host_ports(task: Task) -> tuple[HostPort, ...]:
    """The fixed ports of its host that the task occupies."""
    if task.endpoint is None or not task.endpoint.ports:
        return ()
    return tuple(
        (port.protocol or "tcp", port.published_port)
        for port in task.endpoint.ports
        if port.publish_mode == "host" and port.published_port
    )


def failure_key(task: Task) -> FailureKey:
    """The key under which the task's failures are counted."""
    return task.service_id, task.spec_version.index if task.spec_version is not None else 0


class NodeInfo:
    """One node with totals over its tasks. `node` is None if tasks refer to a node that is not in the store."""

    def __init__(self, id_: str) -> None:
        self.id = id_
        self.node: Node | None = None
        self.available = False
        self.tasks: dict[str, Task] = {}
        self.active = 0
        """Live tasks."""
        self.by_service: Counter[str] = Counter()
        """Live tasks of each service."""
        self.cpus = 0
        self.memory = 0
        """Unreserved CPU (NanoCPUs) and memory (bytes)."""
        self.ports: Counter[HostPort] = Counter()
        self.turn = 0
        """Sequence number of the node's last change. It breaks ties: the node unchanged for longest wins."""
        self.parts: dict[tuple[str, ...], tuple[str, ...]] = {}
        """Cache of the node's label values, keyed by the label names (placement.py)."""
        self.failures: dict[FailureKey, list[int]] = {}
        self._free: generic_resources.Free | None = None

    def set_node(self, node: Node | None) -> None:
        """The node object changed (or is gone: None)."""
        for each, sign in ((self.node, -1), (node, 1)):
            if each is not None:
                self.cpus += sign * each.description.resources.nano_cpus
                self.memory += sign * each.description.resources.memory_bytes
        self.node = node
        self.available = accepts_tasks(node)
        self.parts.clear()
        self._free = None

    def add(self, task: Task) -> None:
        """Charge the node with a task that it does not have yet."""
        self.tasks[task.id] = task
        self._count(task, 1)

    def remove(self, task_id: str) -> None:
        """Take a task off the node, if it is there."""
        task = self.tasks.pop(task_id, None)
        if task is not None:
            self._count(task, -1)

    def free_generic(self) -> generic_resources.Free:
        """The node's free generic resources."""
        if self._free is None:
            offered = self.node.description.resources.generic_resources if self.node is not None else []
            held = itertools.chain.from_iterable(task.generic_resources for task in self.tasks.values())
            self._free = generic_resources.free(offered, held)
        return self._free

    def penalty(self, key: FailureKey, now: int) -> int:
        """The number of recent failures on the node, or 0 if it is below MAX_FAILURES."""
        if key not in self.failures:
            return 0
        recent = [when for when in self.failures[key] if now - when < FAILURE_WINDOW]
        if not recent:
            del self.failures[key]
        return len(recent) if len(recent) >= MAX_FAILURES else 0

    def _count(self, task: Task, sign: int) -> None:
        if is_live(task):
            self.active += sign
            self.by_service[task.service_id] += sign
            if not self.by_service[task.service_id]:
                del self.by_service[task.service_id]
        requirements = task.spec.resources
        if requirements is not None and requirements.reservations is not None:
            self.cpus -= sign * requirements.reservations.nano_cpus
            self.memory -= sign * requirements.reservations.memory_bytes
        if task.generic_resources:
            self._free = None
        for port in host_ports(task):
            self.ports[port] += sign
            if not self.ports[port]:
                del self.ports[port]


Verdicts = dict[tuple[object, ...], "dict[NodeInfo, Filter | None]"]
"""Cache of the filter verdicts that depend only on the node object, by requirement set and node (filters.py)."""


class NodeSet:
    """All nodes, including removed ones that tasks still refer to. A node that changes is removed from `by_load` and
    reinserted at its new position."""

    def __init__(self) -> None:
        self.nodes: dict[str, NodeInfo] = {}
        self.by_load: list[NodeInfo] = []
        """The nodes that accept tasks, those with the fewest first."""
        self.verdicts: Verdicts = {}
        self._turns = itertools.count(1)

    def set_node(self, node_id: str, node: Node | None) -> None:
        """The node object changed, or is gone (None)."""
        info = self._take(node_id)
        info.set_node(node)
        for known in self.verdicts.values():
            known.pop(info, None)
        self._put(info)

    def charge(self, task: Task) -> None:
        """Count the task against its node. A newer version of the task replaces the older one."""
        before = self.nodes[task.node_id].tasks.get(task.id) if task.node_id in self.nodes else None
        if before is not None and _uses(before) == _uses(task):
            self.nodes[task.node_id].tasks[task.id] = task
            return
        info = self._take(task.node_id)
        info.remove(task.id)
        info.add(task)
        self._put(info)

    def release(self, task: Task) -> None:
        """Stop counting the task against its node."""
        info = self._take(task.node_id)
        info.remove(task.id)
        self._put(info)

    def failed(self, task: Task, at: int) -> None:
        """Record that the task failed on its node at this time."""
        info, key = self.nodes.get(task.node_id), failure_key(task)
        if info is not None and info.node is not None:
            recent = [when for when in info.failures.get(key, ()) if at - when < FAILURE_WINDOW]
            info.failures[key] = [*recent, at]

    def _take(self, node_id: str) -> NodeInfo:
        info = self.nodes.get(node_id)
        if info is None:
            info = self.nodes[node_id] = NodeInfo(node_id)
        if info.available:
            del self.by_load[bisect.bisect_left(self.by_load, _load(info), key=_load)]
        return info

    def _put(self, info: NodeInfo) -> None:
        info.turn = next(self._turns)
        if info.available:
            bisect.insort(self.by_load, info, key=_load)
        if info.node is None and not info.tasks:
            del self.nodes[info.id]


_load = operator.attrgetter("active", "turn")


def _uses(task: Task) -> tuple[object, ...]:
    """The task fields that affect a node's totals. Most task updates change only the status."""
    return is_live(task), task.spec, task.generic_resources, task.endpoint
