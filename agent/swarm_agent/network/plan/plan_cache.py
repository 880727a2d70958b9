"""Caches each service's part of the plan until its rows change. Most plans differ from the last by only one task.

The cache never changes a plan. A property test compares with plans made from scratch.
"""

from __future__ import annotations

import ipaddress
import re
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from swarm_agent.model.network.addresses import is_ipv4, mac_of
from swarm_agent.model.network.dualstack import DualStack
from swarm_agent.model.network.rows import EndpointRow, with_stand_ins

from .drain import OwnedRow
from .frontends import Backends, FrontendPort, TaskPort, Vip, grouped, ports_of, task_ports, vips_of
from .ingress import RoutedTask, routed_tasks
from .names import MESH_LINK, PUBLISH_TABLE, vxlan_name
from .state import KernelState

MAC = re.compile(r"[0-9a-f]{2}(:[0-9a-f]{2}){5}")
_PROTOCOLS = ("", "tcp", "udp", "sctp")


@dataclass(frozen=True, slots=True)
class PlanContext:
    """Everything that a service's part depends on besides its rows."""

    node_id: str
    ingress_id: str
    hosts: Mapping[str, str]  # node id → underlay address
    networks: frozenset[str]  # ids of the networks on this host
    duals: Mapping[str, DualStack]  # for the networks with IPv6
    encrypted: frozenset[str]  # ids of the encrypted networks
    keyed: frozenset[str]  # underlay addresses of the WireGuard peers


@dataclass(frozen=True, slots=True)
class ForwardingEntries:
    """How remote tasks are reached; fields as in state.KernelState."""

    fdb: dict[tuple[str, str], str] = field(default_factory=dict)
    neighbours: dict[tuple[str, str], str] = field(default_factory=dict)
    routes: dict[tuple[int, str], tuple[str, str]] = field(default_factory=dict)

    def remote(self, context: PlanContext, network_id: str, ip: str, mac: str, underlay: str) -> None:
        """Add the entries for an address on the host at `underlay`. Encrypted networks skip hosts without a key."""
        if network_id not in context.networks or (network_id in context.encrypted and underlay not in context.keyed):
            return
        link = vxlan_name(network_id)
        self.fdb[link, mac] = underlay
        self.neighbours[link, ip] = mac
        dual = context.duals.get(network_id)
        if dual is not None and (ip6 := dual.beside(ip)):
            self.neighbours[link, ip6] = mac

    def add_to(self, state: KernelState) -> None:
        state.fdb |= self.fdb
        state.neighbours |= self.neighbours
        state.routes |= self.routes


@dataclass(frozen=True, slots=True, eq=False)
class ServicePart:
    """One service's part of the plan. Inactive rows are kept separate, so that an active row wins a shared address."""

    rows: Sequence[OwnedRow]
    errors: Mapping[EndpointRow, str]  # the result of `endpoint_error` for each row
    problems: Sequence[str]
    inactive: ForwardingEntries
    active: ForwardingEntries
    ports: Mapping[FrontendPort, Backends]
    vips: Mapping[Vip, Backends]
    task_ports: frozenset[TaskPort]  # of the tasks on this host
    routed: frozenset[RoutedTask]  # likewise


class PlanCache:
    """The parts of the last plan. Not safe for concurrent use."""

    def __init__(self) -> None:
        self._context: PlanContext | None = None
        self._parts: dict[str, ServicePart] = {}

    def parts(self, endpoints: Iterable[OwnedRow], context: PlanContext) -> list[ServicePart]:
        """The parts of all services, ordered by the services' ids."""
        rows: dict[str, list[OwnedRow]] = defaultdict(list)
        for item in endpoints:
            rows[item[1].service_id].append(item)
        same_context = context == self._context
        parts = {}
        for service_id in sorted(rows):
            part = self._parts.get(service_id)
            if part is None or not same_context or part.rows != rows[service_id]:
                part = _part(rows[service_id], context, part.errors if part else {})
            parts[service_id] = part
        self._context, self._parts = context, parts
        return list(parts.values())


def _part(owned: Sequence[OwnedRow], context: PlanContext, checked: Mapping[EndpointRow, str]) -> ServicePart:
    """`checked`: the errors of the service's previous part, so that no row is validated twice."""
    errors = {row: checked[row] if row in checked else endpoint_error(row) for _, row in owned}
    usable, own, problems = [], [], []
    inactive, active = ForwardingEntries(), ForwardingEntries()
    for owner, row in sorted(owned, key=lambda item: (item[1].active, item[1].task_id, item[0])):
        if owner not in context.hosts:
            continue
        if reason := errors[row]:
            problems.append(f"endpoint row of task {row.task_id} from node {owner}: {reason}")
            continue
        usable.append(row)
        if owner == context.node_id:
            own.append(row)
        else:
            _add_remote(active if row.active else inactive, context, context.hosts[owner], row)
    ports = grouped(usable, lambda row: ports_of(row, context.ingress_id))
    behind = grouped(with_stand_ins(usable), vips_of)
    vips = {vip: backends for vip, backends in behind.items() if vip.network_id in context.networks}
    routed = routed_tasks(own, context.ingress_id)
    return ServicePart(owned, errors, problems, inactive, active, ports, vips, task_ports(own), routed)


def endpoint_error(row: EndpointRow) -> str:
    """Why a gossiped row is invalid, or "". The check is strict because the values are inserted into rule text."""
    for address in row.addresses:
        if not is_ipv4(address.ip):
            return f"address {address.ip!r} is not IPv4"
        if address.vip and not is_ipv4(address.vip):
            return f"VIP {address.vip!r} is not IPv4"
        if address.mac and not MAC.fullmatch(address.mac):
            return f"MAC {address.mac!r} is malformed"
    for port in row.ports:
        if port.protocol not in _PROTOCOLS:
            return f"protocol {port.protocol!r} is unknown"
        if not (0 < port.target < 65536 and 0 <= port.published < 65536):
            return f"port {port.published} to {port.target} is out of range"
        if not all(map(_is_network, port.addresses)):
            return f"addresses {port.addresses!r} of port {port.published} are not IPv4"
    return ""


def _is_network(text: str) -> bool:
    try:
        return str(ipaddress.IPv4Network(text)) == text
    except ValueError:
        return False


def _add_remote(forwarding: ForwardingEntries, context: PlanContext, underlay: str, row: EndpointRow) -> None:
    for address in row.addresses:
        forwarding.remote(context, address.network_id, address.ip, address.mac or mac_of(address.ip), underlay)
    for _, (ip, _) in ports_of(row, context.ingress_id):
        forwarding.routes[PUBLISH_TABLE, f"{ip}/32"] = (underlay, MESH_LINK)
