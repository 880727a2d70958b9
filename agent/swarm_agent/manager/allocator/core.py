"""The allocator. Its core has no store or clock: it takes store changes and returns objects with addresses assigned.

    networks   a subnet, a gateway and a VNI
    services   published ports that the spec leaves open; a VIP on each of their networks
    tasks      an address on each network; the task then moves from NEW to PENDING and can be scheduled
    nodes      an address on ingress, and on each network that a task on the node is attached to; routers also on the
               networks of routed services (routers.py)

Each step depends on the previous one. Nodes come last, so services and tasks leave addresses for them (node_demand.py).
An object that cannot be allocated waits, and its tasks show the reason in their error. Waiting objects are retried when
a resource is freed. reservations.py tracks the resources in use.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterable
from operator import attrgetter
from typing import Any, TypeVar

from msgspec.structs import replace

from swarm_agent.manager.predicates import is_live
from swarm_agent.manager.reconcile.core_loop import CoreLoop
from swarm_agent.model.network import predefined
from swarm_agent.model.network.fixed_addresses import list_fixed_addresses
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
from swarm_agent.model.routing.routes import routing
from swarm_agent.model.service.extensions import follows_compose
from swarm_agent.model.specs import EndpointSpec, ServiceSpec, TaskSpec
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import SECOND, rfc3339
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Change
from swarm_client.rules.subnets import DEFAULT_POOL, DEFAULT_SUBNET_SIZE

from .networks import Shortage, allocated, is_allocated, with_ipv6
from .pools import to_int
from .ports import PortTable, assign, complete, declared, is_ingress, published, router_ports
from .reservations import NodeNetworks, Reservations

PENDING = "pending task scheduling"

LINGER = 30 * SECOND
"""How long a node keeps its address on a network without tasks (nanoseconds)."""

_INPUTS: dict[type[Any], Callable[[Any], object]] = {
    Network: attrgetter("ipam_options", "driver_state"),
    Service: attrgetter("spec", "endpoint"),
    Task: attrgetter("status"),
    Node: attrgetter("attachments"),
}
"""An object is planned again when these fields change."""

T = TypeVar("T")


class AllocatorCore:
    """The allocator's state and decisions. Times are nanoseconds since the epoch."""

    def __init__(self) -> None:
        self._networks: dict[str, Network] = {}
        self._services: dict[str, Service] = {}
        self._nodes: dict[str, Node] = {}
        self._objects: dict[type[Any], dict[str, Any]] = {
            Network: self._networks,
            Service: self._services,
            Task: {},  # only tasks that need allocation
            Node: self._nodes,
        }
        """The stored or planned version of each object."""
        self._dirty: dict[type[Any], dict[str, None]] = {kind: {} for kind in self._objects}
        self._waiting: dict[type[Any], dict[str, str]] = {kind: {} for kind in self._objects}
        """Objects that cannot be allocated, each with the reason."""
        self._needed = NodeNetworks(changed=self._dirty[Node])
        self._reservations = Reservations(self._needed)
        self._freed = False
        self._unused: dict[str, dict[str, int]] = {}
        """When each node's network became unused: node id → network id → time."""
        self._scarce: set[str] = set()
        """Networks that have run out of addresses. Unused node addresses on them are released at once."""

    # --- input -------------------------------------------------------------------------------------------------------

    def apply(self, changes: Iterable[Change], now: int) -> None:
        for kind, old, new in changes:
            if kind is Cluster:
                self._set_pools(old or Cluster(), new or old)
            elif new is None:
                self._drop(old)
            else:
                self._freed |= self._reservations.put(new)
                self._track(new)

    def _set_pools(self, old: Cluster, new: Cluster) -> None:
        if (old.default_addr_pool, old.subnet_size) != (new.default_addr_pool, new.subnet_size):
            pools = new.default_addr_pool or DEFAULT_POOL
            self._reservations.subnets.set_pools(pools, new.subnet_size or DEFAULT_SUBNET_SIZE)
            self._freed = True

    def _track(self, obj: Any) -> None:
        """Record a stored or planned version of an object, and mark the work that it causes."""
        kind = type(obj)
        if kind is Task and not (obj.status.state is TaskState.NEW and is_live(obj)):
            self._forget(Task, obj.id)
            return
        old = self._objects[kind].get(obj.id)
        self._objects[kind][obj.id] = obj
        if old is not None and _INPUTS[kind](old) == _INPUTS[kind](obj):
            return
        self._dirty[kind][obj.id] = None
        if kind is Network or (kind is Service and old is not None):
            self._freed = True  # others may wait for this object, or for a port that it had
        if kind is Network and obj.spec.ingress:
            self._dirty[Node].update(dict.fromkeys(self._nodes))

    def _drop(self, obj: Any) -> None:
        self._freed |= self._reservations.drop(obj)
        self._forget(type(obj), obj.id)
        if isinstance(obj, Network):
            self._dirty[Node].update({node.id: None for node in self._nodes.values() if obj.id in node.attachments})
        elif isinstance(obj, Service):
            self._freed = True  # its ports are free now
        elif isinstance(obj, Node):
            self._unused.pop(obj.id, None)

    def _forget(self, kind: type[Any], id_: str) -> None:
        if self._objects[kind].pop(id_, None) is not None:
            self._dirty[kind].pop(id_, None)
            self._waiting[kind].pop(id_, None)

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
                self._dirty[kind].update(dict.fromkeys(waiting))
        self._mark_expired_addresses(now)
        decisions: list[Any] = self._plan_dirty(Network, self._plan_network, limit)
        if decisions:
            return decisions
        ports, stamp = PortTable(self._services.values(), self._nodes.values()), rfc3339(now)
        decisions += self._plan_dirty(Service, lambda service: self._plan_service(service, ports), limit)
        if not self._dirty[Service]:
            decisions += self._plan_dirty(Task, lambda task: self._plan_task(task, stamp), limit - len(decisions))
        decisions += self._plan_dirty(Node, lambda node: self._plan_node(node, now), limit - len(decisions))
        self._mark_expired_addresses(now)
        return decisions

    def _mark_expired_addresses(self, now: int) -> None:
        """Mark nodes for planning if an unused address has lingered long enough or its network is exhausted."""
        for node_id, times in self._unused.items():
            if now - min(times.values()) >= LINGER or not self._scarce.isdisjoint(times):
                self._dirty[Node][node_id] = None

    def _plan_dirty(self, kind: type[T], plan: Callable[[T], T], limit: int) -> list[T]:
        """Plan up to `limit` dirty objects, and return those that change. If `plan` raises Shortage, the object
        waits."""
        decisions = []
        for id_ in list(itertools.islice(self._dirty[kind], max(limit, 0))):
            self._waiting[kind].pop(id_, None)
            old = self._objects[kind].get(id_)  # a removed node may still be marked by its tasks
            try:
                new: Any = plan(old) if old is not None else None
            except Shortage as shortage:
                self._waiting[kind][id_] = str(shortage)
                new = old
            if new is not old:
                self._reservations.expect(new)
                self._track(new)
                decisions.append(new)
            self._dirty[kind].pop(id_, None)
        return decisions

    # --- networks ----------------------------------------------------------------------------------------------------

    def _plan_network(self, network: Network) -> Network:
        if is_allocated(network):
            return network
        return allocated(network, self._reservations.subnets, self._reservations.vnis)

    def _find(self, target: str) -> Network:
        """The network that a spec names, by id or name. Raises Shortage when it cannot be used yet."""
        network = self._networks.get(target)
        if network is None:
            network = next((each for each in self._networks.values() if each.spec.name == target), None)
        network = network or predefined.NETWORKS.get(target)
        if network is None:
            raise Shortage(f"network {target} not found")
        if not is_allocated(network):
            why = self._waiting[Network].get(network.id, "it is being set up")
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

    def _address(self, network: Network, what: str, *, leaving: int = 0) -> str:
        """The next free address, if `leaving` more are free."""
        pool = self._reservations.pools.get(network.id)
        number = pool.peek() if pool is not None and pool.free > leaving else None
        if pool is None or number is None:
            self._scarce.add(network.id)
            raise Shortage(f"failed to allocate {what} on network {network.spec.name}: could not find an available IP")
        return pool.text(number)

    def _spare_address(self, network: Network, what: str, task: Task | None = None) -> str:
        """An address that no node will need. Nodes get their ingress addresses when they join."""
        demand = self._reservations.demand
        owed = 0 if network.spec.ingress else demand.owed(network.id, len(self._nodes), task)
        try:
            return self._address(network, what, leaving=owed)
        except Shortage:
            if owed:
                demand.watch(network.id)
            raise

    def _task_address(self, network: Network, task: Task) -> str:
        fixed, pool = list_fixed_addresses(task.spec).get(network.id), self._reservations.pools.get(network.id)
        if fixed and pool is not None:
            return pool.text(to_int(fixed))
        if not task.wanted_address:
            return self._spare_address(network, f"an address for task {task.id}", task)
        number = to_int(task.wanted_address)
        if pool is None or number in pool.held or not pool.first <= number <= pool.last:
            why = "it is in use" if pool is not None and number in pool.held else "it is outside the allocatable range"
            raise Shortage(f"cannot allocate address {task.wanted_address} on network {network.spec.name}: {why}")
        return pool.text(number)

    # --- services ----------------------------------------------------------------------------------------------------

    def _plan_service(self, service: Service, ports: PortTable) -> Service:
        endpoint = self._endpoint(service, ports)
        if endpoint == service.endpoint:
            return service
        service = replace(service, endpoint=endpoint)
        ports.add(service)
        return service

    def _endpoint(self, service: Service, table: PortTable) -> Endpoint:
        spec = service.spec.endpoint_spec or EndpointSpec()
        for port, other, text in table.conflicts(service.spec, service.id):
            # `control` already refuses such services; this is a second line of defense.
            if _must_wait(service, other, port):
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
                what = f"a virtual IP for service {service.spec.name}"
                vip = has.get(network.id) or self._spare_address(network, what)
                vips += [EndpointVirtualIP(network_id=network.id, addr=text) for text in with_ipv6(network, vip)]
        return vips

    # --- tasks -------------------------------------------------------------------------------------------------------

    def _plan_task(self, task: Task, stamp: str) -> Task:
        try:
            service = self._ready_service(task)
            attachments = self._attachments(task, service)
        except Shortage as shortage:
            self._waiting[Task][task.id] = str(shortage)
            if str(shortage) in ("", task.status.err):
                return task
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
        if service.id in self._waiting[Service]:
            raise Shortage(self._waiting[Service][service.id])
        return service

    def _attachments(self, task: Task, service: Service | None) -> list[NetworkAttachment]:
        attachments = []
        networks = self._networks_of(task.spec, service)
        if service is not None and routing(service.spec.labels) and _lacks_overlay(networks):
            networks.insert(0, self._ingress())  # routers reach the task there
        if service is not None and _does_without_ingress(service.spec, networks):
            networks = [network for network in networks if not network.spec.ingress]
        for network in networks:
            addresses = with_ipv6(network, self._task_address(network, task)) if network.is_overlay else []
            attachments.append(NetworkAttachment(network=network, addresses=addresses))
        return attachments

    # --- nodes -------------------------------------------------------------------------------------------------------

    def _plan_node(self, node: Node, now: int) -> Node:
        """A node keeps its address on a removed network until its last task there has ended."""
        used = {each.id for each in self._networks.values() if each.spec.ingress} | self._needed.of[node.id].held.keys()
        wanted = used & self._reservations.pools.keys()
        unused = self._unused.pop(node.id, {})
        attachments = {}
        for network_id, address in node.attachments.items():
            if network_id not in used:
                since = unused.get(network_id, now)
                if network_id not in self._networks or network_id in self._scarce or now - since >= LINGER:
                    continue
                self._unused.setdefault(node.id, {})[network_id] = since
            attachments[network_id] = address
        for network_id in sorted(wanted - node.attachments.keys()):
            try:
                attachments[network_id] = self._address(self._networks[network_id], f"an address for node {node.id}")
            except Shortage as shortage:
                self._waiting[Node][node.id] = str(shortage)
        return replace(node, attachments=attachments) if attachments != node.attachments else node


def endpoint_of(service: Service) -> Endpoint | None:
    """The task's copy of its service's endpoint. The `dnsrr` mode is kept even without ports."""
    if service.endpoint != Endpoint():
        return service.endpoint
    spec = service.spec.endpoint_spec
    return Endpoint(spec=spec) if spec is not None and spec.mode == "dnsrr" else None


def _lacks_overlay(networks: list[Network]) -> bool:
    """Whether a task on these networks has no overlay, but could join one."""
    return not any(network.is_overlay or network.spec.name in predefined.ALONE for network in networks)


def _does_without_ingress(spec: ServiceSpec, networks: list[Network]) -> bool:
    """Whether a task has only Compose's interfaces. Published ports arrive on the network of its default route.

    The routers reach a project's own proxy on ingress."""
    has_way_out = any(it.is_overlay and not (it.spec.ingress or it.spec.internal) for it in networks)
    return has_way_out and follows_compose(spec.labels) and not router_ports(spec)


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
        """Check that the networks of the decision's new addresses still exist, and that a task's copy of its service's
        endpoint is up to date."""
        networks: list[str] = []
        if isinstance(obj, Service):
            networks = [vip.network_id for vip in obj.endpoint.virtual_ips]
        elif isinstance(obj, Node):
            stored = tx.get(Node, obj.id) or Node()
            networks = list(obj.attachments.keys() - stored.attachments.keys())
        elif isinstance(obj, Task) and obj.status.state is not TaskState.NEW:  # NEW: only the error changed
            networks = [each.network.id for each in obj.networks_attachments]
            service = tx.get(Service, obj.service_id)
            if service is not None and obj.endpoint != endpoint_of(service):
                return False
        return all(id_ in predefined.NETWORKS or tx.get(Network, id_) is not None for id_ in networks)
