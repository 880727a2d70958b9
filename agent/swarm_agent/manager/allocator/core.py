"""The allocator. Its core has no store or clock: it takes store changes and returns objects with addresses assigned.

    networks   a subnet, a gateway and a VNI
    services   published ports where none was given; a VIP on each of their networks
    tasks      an address on each network; the task then moves from NEW to PENDING and can be scheduled
    nodes      an address on ingress, and on each network that a task on the node is attached to

Each step depends on the previous one. An object that cannot be allocated waits, and its tasks show the reason in their
error. Waiting objects are retried when a resource is freed. reservations.py tracks the resources in use.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterable, Iterator
from typing import Any, TypeVar

from msgspec.structs import replace

from swarm_agent.manager.predicates import is_live
from swarm_agent.manager.reconcile.core_loop import CoreLoop
from swarm_agent.model import predefined
from swarm_agent.model.objects import (
    Cluster,
    Endpoint,
    EndpointVirtualIP,
    Network,
    NetworkAttachment,
    Node,
    Service,
    Task,
    TaskStatus,
)
from swarm_agent.model.specs import EndpointSpec, ServiceSpec, TaskSpec
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import SECOND, rfc3339
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Change

from .networks import Shortage, allocated, is_allocated, with_ipv6
from .pools import DEFAULT_POOL, DEFAULT_SUBNET_SIZE, to_int
from .ports import PortTable, assign, complete, declared, is_ingress, protocol, published
from .reservations import NodeNetworks, Reservations

PENDING = "pending task scheduling"

LINGER = 30 * SECOND
"""How long a node keeps its address on a network without tasks (nanoseconds)."""

_KINDS = (Network, Service, Task, Node)
T = TypeVar("T")


class AllocatorCore:
    """The allocator's state and decisions. Times are nanoseconds since the epoch."""

    def __init__(self) -> None:
        self._cluster = Cluster()
        self._reservations = Reservations()
        self._networks: dict[str, Network] = {}
        self._services: dict[str, Service] = {}
        self._nodes: dict[str, Node] = {}
        self._new: dict[str, Task] = {}
        """Tasks to be allocated."""
        self._needed = NodeNetworks()
        self._dirty: dict[type[Any], dict[str, None]] = {kind: {} for kind in _KINDS}
        self._waiting: dict[type[Any], dict[str, None]] = {kind: {} for kind in _KINDS}
        self._shortages: dict[str, str] = {}
        """Why a service has no endpoint yet, or a network no subnet or VNI, by their ids."""
        self._freed = False
        self._unused: dict[str, dict[str, int]] = {}
        """When each node's network became unused: node id → network id → time."""
        self._scarce: set[str] = set()
        """Networks that have run out of addresses. Unused node addresses on them are released at once."""

    # --- input -------------------------------------------------------------------------------------------------------

    def apply(self, changes: Iterable[Change], now: int) -> None:
        for change in changes:
            if change.new is not None:
                self._put(change.new)
            else:
                self._drop(change.kind, change.id)

    def settle(self, refused: Iterable[Any], get: Callable[[type[Any], str], Any]) -> None:
        for decision in refused:
            stored = get(type(decision), decision.id)
            if stored is None:
                self._drop(type(decision), decision.id)
            else:
                self._put(stored)
                self._dirty[type(decision)][decision.id] = None

    def _put(self, obj: Any) -> None:
        """Record the stored version of an object."""
        if isinstance(obj, Cluster):
            old, self._cluster = self._cluster, obj
            if (old.default_addr_pool, old.subnet_size) != (obj.default_addr_pool, obj.subnet_size):
                pools = obj.default_addr_pool or DEFAULT_POOL
                self._reservations.subnets.set_pools(pools, obj.subnet_size or DEFAULT_SUBNET_SIZE)
                self._freed = True
        else:
            self._freed |= self._reservations.put(obj)
            self._track(obj)

    def _track(self, obj: Any) -> None:
        """Record a stored or planned version of an object, and mark the work that it causes."""
        if isinstance(obj, Task):
            self._track_task(obj)
        elif isinstance(obj, Network):
            known = self._networks.get(obj.id)
            self._networks[obj.id] = obj
            if not is_allocated(obj):
                self._dirty[Network][obj.id] = None
            elif known is None or not is_allocated(known):
                self._freed = True  # retry the objects that wait for this network
                if obj.spec.ingress:
                    self._dirty[Node].update(dict.fromkeys(self._nodes))
        elif isinstance(obj, Service):
            old = self._services.get(obj.id)
            self._services[obj.id] = obj
            if old is None or (old.spec, old.endpoint) != (obj.spec, obj.endpoint):
                self._dirty[Service][obj.id] = None
                self._freed |= old is not None  # others may wait for a port that it had
        elif isinstance(obj, Node):
            before = self._nodes.get(obj.id)
            self._nodes[obj.id] = obj
            if before is None or before.attachments != obj.attachments:
                self._dirty[Node][obj.id] = None

    def _track_task(self, task: Task) -> None:
        if task.status.state is TaskState.NEW and is_live(task):
            if task.id not in self._new:
                self._dirty[Task][task.id] = None
            self._new[task.id] = task
        else:
            self._forget_new(task.id)
        uses = bool(task.node_id) and not task.status.state.is_terminal
        self._need(task.id, task.node_id, [each.network.id for each in task.networks_attachments] if uses else [])

    def _need(self, task_id: str, node_id: str, networks: list[str]) -> None:
        for changed in self._needed.put(task_id, node_id, networks):
            self._dirty[Node][changed] = None

    def _drop(self, kind: type[Any], id_: str) -> None:
        if kind is Cluster:
            return
        self._freed |= self._reservations.drop(kind, id_)
        self._dirty[kind].pop(id_, None)
        self._waiting[kind].pop(id_, None)
        self._shortages.pop(id_, None)
        if kind is Network:
            self._networks.pop(id_, None)
            self._dirty[Node].update(dict.fromkeys(node.id for node in self._nodes.values() if id_ in node.attachments))
        elif kind is Service:
            self._services.pop(id_, None)
            self._freed = True  # its ports
        elif kind is Node:
            self._nodes.pop(id_, None)
            self._unused.pop(id_, None)
        elif kind is Task:
            self._forget_new(id_)
            self._need(id_, "", [])

    def _forget_new(self, task_id: str) -> None:
        if self._new.pop(task_id, None) is not None:
            self._dirty[Task].pop(task_id, None)
            self._waiting[Task].pop(task_id, None)

    # --- output ------------------------------------------------------------------------------------------------------

    @property
    def busy(self) -> bool:
        return self._freed or any(self._dirty.values())

    @property
    def wake_at(self) -> int | None:
        """When the next unused node address is due for release."""
        since = [min(times.values()) for times in self._unused.values()]
        return min(since) + LINGER if since else None

    def plan(self, limit: int, now: int) -> list[Any]:
        """Return new versions of about `limit` objects. Networks get a batch of their own, because tasks must copy the
        stored version of a network."""
        self._freed |= self._reservations.settle()
        if self._freed:
            self._freed = False
            self._scarce.clear()
            for kind, waiting in self._waiting.items():
                self._dirty[kind].update(waiting)
                waiting.clear()
        self._mark_expired_addresses(now)
        decisions: list[Any] = []
        for network in self._drain(Network, self._networks, limit):
            if not is_allocated(network):
                self._decide(self._plan_network(network), decisions)
        if decisions:
            return decisions
        ports = PortTable(self._services.values())
        for service in self._drain(Service, self._services, limit):
            self._decide(self._plan_service(service, ports), decisions)
        if not self._dirty[Service]:
            stamp = rfc3339(now)
            for task in self._drain(Task, self._new, limit - len(decisions)):
                self._decide(self._plan_task(task, stamp), decisions)
        for node in self._drain(Node, self._nodes, limit - len(decisions)):
            self._decide(self._plan_node(node, now), decisions)
        self._mark_expired_addresses(now)
        return decisions

    def _mark_expired_addresses(self, now: int) -> None:
        """Mark nodes for planning if an unused address has lingered long enough or its network is exhausted."""
        for node_id, times in self._unused.items():
            if now - min(times.values()) >= LINGER or not self._scarce.isdisjoint(times):
                self._dirty[Node][node_id] = None

    def _drain(self, kind: type[T], objects: dict[str, T], limit: int) -> Iterator[T]:
        """Unmark up to `limit` dirty ids and yield their objects, if these still exist."""
        dirty = self._dirty[kind]
        for id_ in list(itertools.islice(dirty, max(limit, 0))):
            dirty.pop(id_, None)
            if id_ in objects:
                yield objects[id_]

    def _decide(self, obj: Any, decisions: list[Any]) -> None:
        if obj is not None:
            self._reservations.expect(obj)
            self._track(obj)
            self._dirty[type(obj)].pop(obj.id, None)
            decisions.append(obj)

    # --- networks ----------------------------------------------------------------------------------------------------

    def _plan_network(self, network: Network) -> Network | None:
        try:
            found = allocated(network, self._reservations.subnets, self._reservations.vnis)
        except Shortage as shortage:
            self._waiting[Network][network.id] = None
            self._shortages[network.id] = str(shortage)
            return None
        self._shortages.pop(network.id, None)
        return found

    def _find(self, target: str) -> Network:
        """The network that a spec names, by id or name. Raises Shortage when it cannot be used yet."""
        network = self._networks.get(target)
        if network is None:
            network = next((each for each in self._networks.values() if each.spec.name == target), None)
        network = network or predefined.NETWORKS.get(target)
        if network is None:
            raise Shortage(f"network {target} not found")
        if not is_allocated(network):
            why = self._shortages.get(network.id, "it is being set up")
            raise Shortage(f"network {network.spec.name} is not ready: {why}")
        return network

    def _networks_of(self, template: TaskSpec, service: Service | None) -> list[Network]:
        """The networks for tasks with this template: ingress first if the service publishes ports there, then the
        networks that the spec names."""
        spec = service.spec if service is not None else ServiceSpec()
        found = [self._ingress()] if any(is_ingress(port) for port in declared(spec)) else []
        found += [self._find(config.target) for config in template.networks or spec.networks]
        return list({network.id: network for network in found}.values())

    def _ingress(self) -> Network:
        network = next((each for each in self._networks.values() if each.spec.ingress), None)
        if network is None:
            raise Shortage("service needs ingress network, but no ingress network is present")
        return self._find(network.id)

    def _address(self, network: Network, what: str) -> str:
        pool = self._reservations.pool(network.id)
        number = pool.peek() if pool is not None else None
        if pool is None or number is None:
            self._scarce.add(network.id)
            raise Shortage(f"failed to allocate {what} on network {network.spec.name}: could not find an available IP")
        return pool.text(number)

    def _task_address(self, network: Network, task: Task) -> str:
        if not task.wanted_address:
            return self._address(network, f"an address for task {task.id}")
        pool, number = self._reservations.pool(network.id), to_int(task.wanted_address)
        if pool is None or pool.is_held(number) or not pool.first <= number <= pool.last:
            held = pool is not None and pool.is_held(number)
            why = "it is in use" if held else "it is outside the allocatable range"
            raise Shortage(f"cannot allocate address {task.wanted_address} on network {network.spec.name}: {why}")
        return pool.text(number)

    # --- services ----------------------------------------------------------------------------------------------------

    def _plan_service(self, service: Service, ports: PortTable) -> Service | None:
        try:
            endpoint = self._endpoint(service, ports)
        except Shortage as shortage:
            self._waiting[Service][service.id] = None
            self._shortages[service.id] = str(shortage)
            endpoint = service.endpoint
        else:
            self._shortages.pop(service.id, None)
        for task_id in [id_ for id_ in self._waiting[Task] if self._new[id_].service_id == service.id]:
            del self._waiting[Task][task_id]
            self._dirty[Task][task_id] = None
        if endpoint == service.endpoint:
            return None
        service = replace(service, endpoint=endpoint)
        ports.add(service)
        return service

    def _endpoint(self, service: Service, table: PortTable) -> Endpoint:
        spec = service.spec.endpoint_spec or EndpointSpec()
        for port in spec.ports:
            for other, text in table.conflicts(service, port):
                # `control` already refuses such services; this is a second line of defense.
                if _must_wait(service, other, (protocol(port), port.published_port)):
                    raise Shortage(text)
        ports = assign(service, table)
        if ports is None:
            raise Shortage("no port between 30000 and 32767 is free")
        vips = self._vips(service) if spec.mode != "dnsrr" else []
        if not ports and not vips and service.endpoint == Endpoint():
            return service.endpoint
        shown = EndpointSpec(mode=spec.mode or "vip", ports=[complete(port) for port in spec.ports])
        return Endpoint(spec=shown, ports=ports, virtual_ips=vips)

    def _vips(self, service: Service) -> list[EndpointVirtualIP]:
        has = {vip.network_id: vip.addr for vip in service.endpoint.virtual_ips if ":" not in vip.addr}
        vips = []
        for network in self._networks_of(service.spec.task_template, service):
            if network.is_overlay:
                vip = has.get(network.id) or self._address(network, f"a virtual IP for service {service.spec.name}")
                vips += [EndpointVirtualIP(network_id=network.id, addr=text) for text in with_ipv6(network, vip)]
        return vips

    # --- tasks -------------------------------------------------------------------------------------------------------

    def _plan_task(self, task: Task, stamp: str) -> Task | None:
        try:
            service = self._ready_service(task)
            attachments = self._attachments(task, service)
        except Shortage as shortage:
            self._waiting[Task][task.id] = None
            if str(shortage) in ("", task.status.err):
                return None
            return replace(task, status=replace(task.status, timestamp=stamp, err=str(shortage)))
        endpoint = endpoint_of(service) if service is not None else None
        status = TaskStatus(timestamp=stamp, state=TaskState.PENDING, message=PENDING)
        return replace(task, networks_attachments=attachments, endpoint=endpoint, status=status)

    def _ready_service(self, task: Task) -> Service | None:
        """The task's service with its endpoint in place; None for a task without service (an attachment)."""
        if not task.service_id:
            return None
        service = self._services.get(task.service_id)
        if service is None:
            raise Shortage("")  # the service was just removed; its tasks will follow
        if service.id in self._shortages:
            raise Shortage(self._shortages[service.id])
        return service

    def _attachments(self, task: Task, service: Service | None) -> list[NetworkAttachment]:
        attachments = []
        for network in self._networks_of(task.spec, service):
            addresses = with_ipv6(network, self._task_address(network, task)) if network.is_overlay else []
            attachments.append(NetworkAttachment(network=network, addresses=addresses))
        return attachments

    # --- nodes -------------------------------------------------------------------------------------------------------

    def _plan_node(self, node: Node, now: int) -> Node | None:
        used = {each.id for each in self._networks.values() if each.spec.ingress} | set(self._needed.of(node.id))
        wanted = {network_id for network_id in used if self._reservations.pool(network_id) is not None}
        unused = self._unused.pop(node.id, {})
        attachments = {}
        for network_id, address in node.attachments.items():
            if network_id not in wanted:
                since = unused.get(network_id, now)
                if network_id not in self._networks or network_id in self._scarce or now - since >= LINGER:
                    continue
                self._unused.setdefault(node.id, {})[network_id] = since
            attachments[network_id] = address
        for network_id in sorted(wanted - node.attachments.keys()):
            try:
                attachments[network_id] = self._address(self._networks[network_id], f"an address for node {node.id}")
            except Shortage:
                self._waiting[Node][node.id] = None
        return replace(node, attachments=attachments) if attachments != node.attachments else None


def endpoint_of(service: Service) -> Endpoint | None:
    """The task's copy of its service's endpoint. The `dnsrr` mode is kept even without ports."""
    if service.endpoint != Endpoint():
        return service.endpoint
    spec = service.spec.endpoint_spec
    return Endpoint(spec=spec) if spec is not None and spec.mode == "dnsrr" else None


def _must_wait(service: Service, other: Service, port: tuple[str, int]) -> bool:
    """Whether `service` must wait for a port that both declare. The service that already holds the port wins; otherwise
    the older one does."""
    mine, theirs = (port in published(replace(each, spec=ServiceSpec())) for each in (service, other))
    return theirs if mine != theirs else (other.created_at, other.id) < (service.created_at, service.id)


class Allocator(CoreLoop):
    """Assigns addresses and ports to networks, services, tasks and nodes while this manager leads."""

    NAME = "allocator"
    KINDS = (Cluster, Network, Service, Task, Node)
    CORE = AllocatorCore

    def still_right(self, tx: Tx, obj: Any) -> bool:
        """Check that the decision's networks still exist, and that a task's copy of its service's endpoint is up to
        date."""
        networks: list[str] = []
        if isinstance(obj, Service):
            networks = [vip.network_id for vip in obj.endpoint.virtual_ips]
        elif isinstance(obj, Node):
            networks = list(obj.attachments)
        elif isinstance(obj, Task) and obj.status.state is not TaskState.NEW:  # NEW: only the error changed
            networks = [each.network.id for each in obj.networks_attachments]
            service = tx.get(Service, obj.service_id)
            if service is not None and obj.endpoint != endpoint_of(service):
                return False
        return all(id_ in predefined.NETWORKS or tx.get(Network, id_) is not None for id_ in networks)
