"""Lists the reasons why a node cannot take a task: the checks of filters.py, with details and numbers.

The scheduler stops at the first failed filter and only counts nodes. A user needs to know what to change: which
constraint fails, how much memory is missing, which task holds the port.
"""

from __future__ import annotations

from collections.abc import Iterator

from swarm_agent.model import constraints
from swarm_agent.model.objects import Node

from . import generic_resources
from .filters import Demand, Filter
from .node_set import NodeInfo, host_ports


def objections(demand: Demand, info: NodeInfo) -> list[str]:
    """The reasons why the node cannot take a task with this demand now; empty if it can."""
    found = [*_not_available(info.node), *_no_room(demand, info), *_misplaced(demand, info)]
    refusal = demand.refuses(info)
    if refusal is Filter.PLUGINS:
        found.append("a plugin (volume, network or log driver) that the task needs is missing")
    elif refusal is Filter.ENCRYPTION:
        found.append("a network of the task is encrypted, and this node's kernel has no WireGuard")
    elif refusal is Filter.PLATFORM:
        platform = info.node.description.platform
        found.append(f"the image is not for {platform.os}/{platform.architecture}")
    elif refusal is not None and not found:
        found.append(f"refused by the filter {refusal.name.lower()}")
    return found


def _not_available(node: Node) -> Iterator[str]:
    if node.status.state != "ready":
        why = f" ({node.status.message})" if node.status.message else ""
        yield f"the node is {node.status.state or 'unknown'}{why}"
    if node.spec.availability not in ("active", ""):
        words = {"drain": "the node is drained", "pause": "the node is paused"}
        yield words.get(node.spec.availability, f"availability is {node.spec.availability}")


def _no_room(demand: Demand, info: NodeInfo) -> Iterator[str]:
    if demand.cpus and demand.cpus > info.cpus:
        yield f"{demand.cpus / 1e9:g} CPUs are to be reserved, {max(info.cpus, 0) / 1e9:g} are free"
    if demand.memory and demand.memory > info.memory:
        yield f"{_size(demand.memory)} of memory are to be reserved, {_size(max(info.memory, 0))} are free"
    if demand.generic is None:
        yield "generic resources can be asked for by number only"
        return
    free = info.free_generic()
    for kind, count in demand.generic.items():
        left = generic_resources.count(free.get(kind, 0))
        if count > left or kind not in free:
            yield f"{count} of {kind} are to be reserved, {left} are free"


def _misplaced(demand: Demand, info: NodeInfo) -> Iterator[str]:
    """Objections from constraints, host ports and the limit of replicas on a node."""
    for expression in demand.placement.constraints:
        if not constraints.node_satisfies([expression], info.node):
            yield f"constraint {expression} does not hold: it is {constraints.actual(expression, info.node)}"
    for protocol, port in demand.ports:
        holders = [task.name for task in info.tasks.values() if (protocol, port) in host_ports(task)]
        if holders:
            yield f"port {port}/{protocol} of the host is taken by {holders[0]}"
    count, most = info.by_service[demand.service_id], demand.placement.max_replicas
    if most and count >= most:
        yield f"it has {count} tasks of the service, at most {most} may be on a node"


def _size(count: int) -> str:
    size, unit = float(count), "B"
    for unit in ("B", "KiB", "MiB", "GiB", "TiB"):
        if size < 1024 or unit == "TiB":
            break
        size /= 1024
    return f"{size:.4g} {unit}"
