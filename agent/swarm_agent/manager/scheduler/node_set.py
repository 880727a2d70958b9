"""The scheduler's view of the nodes: their tasks and free resources, updated incrementally.

A `NodeInfo` updates its totals when tasks are added or removed, so a scan of a thousand nodes reads no tasks. Only live
tasks count for spreading. A task that is being stopped keeps its reservations and host ports until it has ended.
"""

from __future__ import annotations

import bisect
import itertools
import operator
from collections import Counter
from collections.abc import Iterable
from typing import Any

from swarm_agent.manager.predicates import accepts_tasks, ended_with_host, is_live, occupies_node
from swarm_agent.model.host.checks import Effect, effect_on
from swarm_agent.model.host.disks import disk_is_short
from swarm_agent.model.objects import ZERO_TIME, Node, Task
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import SECOND, parse_rfc3339
from swarm_agent.store.view import Change
from swarm_client.rules.constraints import ENGINE_LABEL, NODE_LABEL

from . import generic_resources

MAX_FAILURES = 5
"""A node ranks last for a service version after this many failures of it within FAILURE_WINDOW."""

FAILURE_WINDOW = 300 * SECOND
"""How long a failure counts, in nanoseconds."""

_FAILED = (TaskState.FAILED, TaskState.REJECTED)

HostPort = tuple[str, int]
FailureKey = tuple[str, int]
"""Service id and index of its spec version: failures of another version say nothing about this one."""


def host_ports(task: Task) -> tuple[HostPort, ...]:
    """The fixed host ports that the task occupies."""
    if task.endpoint is None or not task.endpoint.ports:
        return ()
    on_host = (port for port in task.endpoint.ports if port.publish_mode == "host" and port.published_port)
    return tuple((port.protocol or "tcp", port.published_port) for port in on_host)


def failure_key(task: Task) -> FailureKey:
    """The key under which the task's failures are counted."""
    return task.service_id, task.spec_version.index if task.spec_version is not None else 0


class NodeInfo:
    """One node with totals over its tasks."""

    def __init__(self, node: Node, tasks: Iterable[Task] = ()) -> None:
        self.id = node.id
        self.node = node
        self.available = accepts_tasks(node)
        self.avoided = disk_is_short(node) or effect_on(node) >= Effect.AVOID
        self.labels = {NODE_LABEL + name: value for name, value in node.spec.labels.items()}
        self.labels |= {ENGINE_LABEL + name: value for name, value in node.description.engine.labels.items()}
        self.tasks: dict[str, Task] = {}
        self.active = 0
        """Live tasks."""
        self.by_service: Counter[str] = Counter()
        """Live tasks of each service."""
        self.cpus = node.description.resources.nano_cpus
        self.memory = node.description.resources.memory_bytes
        """Unreserved CPU (NanoCPUs) and memory (bytes)."""
        self.ports: Counter[HostPort] = Counter()
        self.turn = 0
        """Sequence number of the node's last change. It breaks ties: the node unchanged for longest wins."""
        self.failures: dict[FailureKey, list[int]] = {}
        self._free: generic_resources.Free | None = None
        for task in tasks:
            self.add(task)

    def add(self, task: Task) -> None:
        """Add a new task to the node and to its totals."""
        self.tasks[task.id] = task
        self._count(task, 1)

    def remove(self, task: Task) -> None:
        self._count(self.tasks.pop(task.id), -1)

    def free_generic(self) -> generic_resources.Free:
        """The node's free generic resources."""
        if self._free is None:
            held = itertools.chain.from_iterable(task.generic_resources for task in self.tasks.values())
            self._free = generic_resources.free(self.node.description.resources.generic_resources, held)
        return self._free

    def failed(self, key: FailureKey, at: int) -> None:
        """Record that a task failed on the node at this time."""
        recent = [when for when in self.failures.get(key, ()) if at - when < FAILURE_WINDOW]
        self.failures[key] = [*recent, at]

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


Verdicts = dict[tuple[object, ...], dict[NodeInfo, Any]]
"""Cache of the filter verdicts that depend only on the node object, by requirement set and node (filters.py)."""


class NodeSet:
    """All nodes, and the tasks that occupy them. Times are nanoseconds since the epoch."""

    def __init__(self) -> None:
        self.nodes: dict[str, NodeInfo] = {}
        self.by_load: list[NodeInfo] = []
        """The nodes that accept tasks, sorted by task count, lowest first."""
        self.verdicts: Verdicts = {}
        self._tasks: dict[str, Task] = {}
        self._turns = itertools.count(1)

    def load(self, objects: Iterable[Node | Task], now: int) -> None:
        """Add stored nodes and tasks. Pass the nodes first."""
        for obj in objects:
            self.apply(Change(type(obj), None, obj), now)

    def apply(self, change: Change, now: int) -> bool:
        """Apply a change of a node or a task. Returns True if a task that did not fit before may fit now."""
        kind, old, new = change
        if kind is Node:
            return self._set_node(change.id, new)
        if new is None:
            return self.release(old)
        if occupies_node(new):
            return self.charge(new)
        if new.status.state in _FAILED and not ended_with_host(new) and (new.id in self._tasks or old is None):
            # A new leader reads earlier failures from the history.
            at = parse_rfc3339(new.status.timestamp or ZERO_TIME) if old is None else now
            if new.node_id in self.nodes:
                self.nodes[new.node_id].failed(failure_key(new), at)
        return self.release(new)

    def charge(self, task: Task) -> bool:
        """Count the task against its node. Returns True if it replaces a version that counted differently."""
        before, info = self._tasks.get(task.id), self.nodes.get(task.node_id)
        if before is not None and info is not None and _uses(before) == _uses(task):
            self._tasks[task.id] = info.tasks[task.id] = task
            return False
        replaces = before is not None and self.release(before)
        self._tasks[task.id] = task
        if info is not None:
            self._unrank(info)
            info.add(task)
            self._rank(info)
        return replaces

    def release(self, task: Task) -> bool:
        """Stop counting the task against its node. Returns True if it was counted."""
        before = self._tasks.pop(task.id, None)
        if before is None or before.node_id not in self.nodes:
            return False
        info = self.nodes[before.node_id]
        self._unrank(info)
        info.remove(before)
        self._rank(info)
        return True

    def _set_node(self, node_id: str, node: Node | None) -> bool:
        """Replace the node's `NodeInfo`, or remove it if `node` is None. Returns False if nothing relevant changed."""
        old = self.nodes.get(node_id)
        if old is not None:
            if node is not None and _offers(old.node) == _offers(node):
                return False
            self._unrank(self.nodes.pop(node_id))
            for known in self.verdicts.values():
                known.pop(old, None)
        if node is not None:
            tasks = self._tasks if old is None else old.tasks
            info = self.nodes[node_id] = NodeInfo(node, (task for task in tasks.values() if task.node_id == node_id))
            info.failures = {} if old is None else old.failures
            self._rank(info)
        return True

    def _unrank(self, info: NodeInfo) -> None:
        """Take a node out of `by_load` before its load changes."""
        if info.available:
            del self.by_load[bisect.bisect_left(self.by_load, _load(info), key=_load)]

    def _rank(self, info: NodeInfo) -> None:
        info.turn = next(self._turns)
        if info.available:
            bisect.insort(self.by_load, info, key=_load)


_load = operator.attrgetter("active", "turn")
_offers = operator.attrgetter("status", "spec", "description", "faults")


def _uses(task: Task) -> tuple[object, ...]:
    """The task fields that affect a node's totals. Most task updates change only the status."""
    return task.node_id, is_live(task), task.spec, task.generic_resources, task.endpoint
