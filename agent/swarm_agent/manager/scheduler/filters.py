"""Filters that decide which nodes a task may run on, with Swarm's order and messages.

A `Demand` holds the requirements of one task group (same service, same spec version). `refuses(info)` returns the first
filter that rejects the node, or None. `explain` counts the rejections per filter; `docker service ps` shows the result
as the error of a pending task. `objections` lists why one node rejects a task: which constraint fails, how much
memory is missing, which task holds the port.

The plugin, encryption, constraint and platform filters depend only on the spec and the node object. Their verdicts are
cached until the node changes, because many services have the same requirements.
"""

from __future__ import annotations

import enum
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence

from swarm_agent.images.platforms import suits
from swarm_agent.manager.predicates import is_active
from swarm_agent.model.host import checks
from swarm_agent.model.network.encryption import can_encrypt, is_encrypted, must_encrypt
from swarm_agent.model.objects import Node, PluginDescription, Task
from swarm_agent.model.service import constraints
from swarm_agent.model.specs import Mount, Placement, Resources
from swarm_client.rules.constraints import parse_cached_constraints
from swarm_client.rules.words import format_count, format_size

from . import generic_resources
from .node_set import NodeInfo, Verdicts, failure_key, host_ports

MAX_REQUIREMENT_SETS = 256
"""Maximum number of distinct requirement sets in the verdict cache."""


class Filter(enum.Enum):
    """The filters in evaluation order, each with its rejection message."""

    READY = "{} not available for new tasks"
    RESOURCES = "insufficient resources on {}"
    PLUGINS = "missing plugin on {}"
    ENCRYPTION = "no WireGuard for the encrypted network on {}"
    CONSTRAINTS = "scheduling constraints not satisfied on {}"
    PLATFORM = "unsupported platform on {}"
    HOST_PORTS = "host-mode port already in use on {}"
    MAX_REPLICAS = "max replicas per node limit exceed"


def explain(refusals: Iterable[Filter | None]) -> str:
    """Summarize in Swarm's wording how many nodes each filter rejected, most first. Empty if none did."""
    counts = Counter(refusals)
    order = sorted((which for which in Filter if counts[which]), key=lambda which: -counts[which])
    return "; ".join(which.value.format(format_count(counts[which], "node")) for which in order)


class Demand:
    """The requirements of a task group, built from any of its tasks. `known` is the shared verdict cache."""

    def __init__(self, task: Task, known: Verdicts) -> None:
        self.service_id = task.service_id
        self.key = failure_key(task)
        requirements = task.spec.resources
        self.placement = placement = task.spec.placement or Placement()
        reserved = (requirements.reservations if requirements is not None else None) or Resources()
        self.cpus, self.memory = reserved.nano_cpus, reserved.memory_bytes
        self.generic = generic_resources.wanted(reserved.generic_resources)
        self._reserves = bool(self.cpus or self.memory or reserved.generic_resources)
        self.ports = host_ports(task)

        container, log = task.spec.container_spec, task.spec.log_driver
        networks = [attachment.network for attachment in task.networks_attachments]
        expressions = tuple(placement.constraints)
        self._constraints = parse_cached_constraints(expressions)
        self._platforms = tuple(placement.platforms)
        self._volumes = frozenset(map(volume_plugin, container.mounts if container else ())) - {""}
        # The agent implements overlays itself, so the engine needs no plugin for them.
        self._networks = frozenset(network.driver_state.name for network in networks if not network.is_overlay) - {""}
        self._log_driver = log.name if log is not None and log.name != "none" else ""
        self._encrypted = any(is_encrypted(network) for network in networks)
        self._has_overlay = any(network.is_overlay for network in networks)
        of_networks = self._networks, self._encrypted, self._has_overlay
        cache_key = expressions, self._platforms, self._volumes, self._log_driver, of_networks
        if len(known) >= MAX_REQUIREMENT_SETS:
            known.clear()
        self.verdicts: dict[NodeInfo, Filter | None] = known.setdefault(cache_key, {})

    def refuses(self, info: NodeInfo) -> Filter | None:
        """The first filter that rejects this node, or None if the node can take another task of the group."""
        if not info.available:
            return Filter.READY
        if self._reserves and not self._has_room(info):
            return Filter.RESOURCES
        if info not in self.verdicts:
            self.verdicts[info] = self._check_node(info.node)
        if self.verdicts[info] is not None:
            return self.verdicts[info]
        if self.ports and any(port in info.ports for port in self.ports):
            return Filter.HOST_PORTS
        if self.placement.max_replicas and info.by_service.get(self.service_id, 0) >= self.placement.max_replicas:
            return Filter.MAX_REPLICAS
        return None

    def _has_room(self, info: NodeInfo) -> bool:
        if self.generic is None:
            return False
        if (self.cpus and self.cpus > info.cpus) or (self.memory and self.memory > info.memory):
            return False
        return not self.generic or generic_resources.has_enough(info.free_generic(), self.generic)

    def _check_node(self, node: Node) -> Filter | None:
        """Run the filters that depend only on the node object."""
        if not self._finds_plugins(node.description.engine.plugins):
            return Filter.PLUGINS
        needs_wireguard = self._encrypted or (self._has_overlay and must_encrypt(node))
        if needs_wireguard and node.description.engine.plugins and not can_encrypt(node):
            return Filter.ENCRYPTION
        # The API refuses malformed constraints. If one is stored anyway, it must not stop the scheduler.
        if self._constraints and not constraints.matches(self._constraints, node):
            return Filter.CONSTRAINTS
        if not suits(node.description.platform, self._platforms):
            return Filter.PLATFORM
        return None

    def _finds_plugins(self, plugins: Sequence[PluginDescription]) -> bool:
        wanted = [("Volume", name) for name in self._volumes] + [("Network", name) for name in self._networks]
        # If an engine lists no log drivers at all, assume that it does not report them.
        if self._log_driver and any(plugin.type == "Log" for plugin in plugins):
            wanted.append(("Log", self._log_driver))
        if not plugins or not wanted:  # an empty list means that the engine's plugins are unknown
            return True
        found = {(plugin.type, plugin.name) for plugin in plugins}
        return all((type_, name) in found or (type_, f"{name}:latest") in found for type_, name in wanted)


def volume_plugin(mount: Mount) -> str:
    """The plugin that provides the mount; empty if the node itself does."""
    options = mount.volume_options
    if mount.type != "volume" or options is None or options.driver_config is None:
        return ""
    return "" if options.driver_config.name == "local" else options.driver_config.name


# --- the same checks in detail, for explanations ----------------------------------------------------------------------


def objections(demand: Demand, info: NodeInfo) -> list[str]:
    """The reasons why the node cannot take a task with this demand now; empty if it can."""
    found = [*_not_available(info.node), *_no_room(demand, info), *_misplaced(demand, info)]
    refusal = demand.refuses(info)
    if refusal is Filter.PLUGINS:
        found.append("the node lacks a plugin (volume, network or log driver) that the task needs")
    elif refusal is Filter.ENCRYPTION:
        found.append("the task uses an encrypted network, but the node has neither WireGuard nor wireguard-go")
    elif refusal is Filter.PLATFORM:
        platform = info.node.description.platform
        found.append(f"the image does not support {platform.os}/{platform.architecture}")
    elif refusal is not None and not found:
        found.append(f"the scheduler's {refusal.name.lower()} filter rejects the node")
    return found


def _not_available(node: Node) -> Iterator[str]:
    if node.status.state != "ready":
        why = f" ({node.status.message})" if node.status.message else ""
        yield f"the node is {node.status.state or 'unknown'}{why}"
    if not is_active(node):
        words = {"drain": "the node is drained", "pause": "the node is paused"}
        yield words.get(node.spec.availability, f"availability is {node.spec.availability}")
    yield from checks.refusals(node)


def _no_room(demand: Demand, info: NodeInfo) -> Iterator[str]:
    if demand.cpus and demand.cpus > info.cpus:
        spare = format_count(max(info.cpus, 0) / 1e9, "is", "are")
        yield f"the task reserves {format_count(demand.cpus / 1e9, 'CPU')}, but only {spare} free"
    if demand.memory and demand.memory > info.memory:
        reserved, spare = (format_size(max(size, 0), binary=True) for size in (demand.memory, info.memory))
        yield f"the task reserves {reserved} of memory, but only {spare} are free"
    if demand.generic is None:
        yield "the task requests a generic resource by name; request a number instead"
        return
    free = info.free_generic()
    for kind, count in demand.generic.items():
        left = generic_resources.count(free.get(kind, 0))
        if count > left or kind not in free:
            yield f"the task reserves {count} of resource {kind}, but only {format_count(left, 'is', 'are')} free"


def _misplaced(demand: Demand, info: NodeInfo) -> Iterator[str]:
    """Objections from constraints, host ports and the limit of replicas on a node."""
    for expression in demand.placement.constraints:
        if not constraints.node_satisfies([expression], info.node):
            value = constraints.actual(expression, info.node)
            yield f"constraint {expression} is not satisfied: the node's value is {value}"
    for protocol, port in demand.ports:
        users = [task.name for task in info.tasks.values() if (protocol, port) in host_ports(task)]
        if users:
            yield f"host port {port}/{protocol} is already in use by task {users[0]}"
    count, most = info.by_service[demand.service_id], demand.placement.max_replicas
    if most and count >= most:
        yield f"the service allows {format_count(most, 'replica')} per node, and the node already has {count}"
