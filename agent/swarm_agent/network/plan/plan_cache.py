"""Caches each service's part of the plan until its rows change. Most plans differ from the last by only one task.

The cache never changes a plan. A property test compares with plans made from scratch.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from swarm_agent.model.addresses import mac_of
from swarm_agent.model.dualstack import DualStack
from swarm_agent.model.rows import EndpointRow

from .drain import OwnedRow
from .frontends import (
    Published,
    PublishedKey,
    TaskPort,
    VirtualAddress,
    VirtualKey,
    ingress_address,
    merged,
    published_ports,
    task_ports,
    virtual_addresses,
)
from .names import MESH_LINK, PUBLISH_TABLE, vxlan_name


@dataclass(frozen=True, slots=True)
class PlanContext:
    """Everything that a service's part depends on besides its rows."""

    node_id: str
    ingress_id: str
    hosts: Mapping[str, str]  # node id → underlay address
    networks: frozenset[str]  # ids of the networks on this host
    duals: Mapping[str, DualStack]  # for the networks with IPv6


@dataclass(frozen=True, slots=True)
class ForwardingEntries:
    """How remote tasks are reached; fields as in state.KernelState."""

    fdb: dict[tuple[str, str], str] = field(default_factory=dict)
    neighbours: dict[tuple[str, str], str] = field(default_factory=dict)
    routes: dict[tuple[int, str], tuple[str, str]] = field(default_factory=dict)

    def remote(self, around: PlanContext, network_id: str, ip: str, mac: str, underlay: str) -> None:
        """Add the entries for an address on the host at `underlay`."""
        link = vxlan_name(network_id)
        self.fdb[link, mac] = underlay
        self.neighbours[link, ip] = mac
        dual = around.duals.get(network_id)
        if dual is not None and (ip6 := dual.beside(ip)):
            self.neighbours[link, ip6] = mac

    def update(self, other: ForwardingEntries) -> None:
        self.fdb.update(other.fdb)
        self.neighbours.update(other.neighbours)
        self.routes.update(other.routes)


@dataclass(frozen=True, slots=True, eq=False)
class ServicePart:
    """One service's part of the plan. Inactive rows are kept separate, so that an active row wins a shared address."""

    problems: tuple[str, ...]
    inactive: ForwardingEntries
    active: ForwardingEntries
    published: Mapping[PublishedKey, Published]
    virtual: Mapping[VirtualKey, VirtualAddress]
    task_ports: frozenset[TaskPort]  # of the tasks on this host


class PlanCache:
    """The parts of the last plan. Not safe for concurrent use."""

    def __init__(self) -> None:
        self._around: PlanContext | None = None
        self._rows: dict[str, list[OwnedRow]] = {}
        self._parts: dict[str, ServicePart] = {}
        self._faults: dict[str, dict[EndpointRow, str]] = {}  # service id → row → validation error

    def parts(
        self, endpoints: Iterable[OwnedRow], around: PlanContext, fault: Callable[[EndpointRow], str]
    ) -> list[ServicePart]:
        """The parts of all services, ordered by the services' ids. `fault` returns why a row is invalid, or ""."""
        rows: dict[str, list[OwnedRow]] = defaultdict(list)
        for item in endpoints:
            rows[item[1].service_id].append(item)
        known = self._parts if around == self._around else {}
        parts, faults = {}, {}
        for service_id in sorted(rows):
            part, judged = known.get(service_id), self._faults.get(service_id, {})
            if part is None or self._rows[service_id] != rows[service_id]:
                judged = {row: judged[row] if row in judged else fault(row) for _, row in rows[service_id]}
                part = _part(rows[service_id], around, judged)
            parts[service_id], faults[service_id] = part, judged
        self._around, self._rows, self._parts, self._faults = around, rows, parts, faults
        return list(parts.values())


def _part(owned: Sequence[OwnedRow], around: PlanContext, faults: Mapping[EndpointRow, str]) -> ServicePart:
    usable, problems = [], []
    for owner, row in sorted(owned, key=lambda item: (item[1].active, item[1].task_id, item[0])):
        if owner not in around.hosts:
            continue
        reason = faults[row]
        if reason:
            problems.append(f"endpoint row of task {row.task_id} from node {owner}: {reason}")
        else:
            usable.append((owner, row))
    inactive, active = ForwardingEntries(), ForwardingEntries()
    for owner, row in usable:
        if owner != around.node_id:
            _add_remote(active if row.active else inactive, around, around.hosts[owner], row)
    rows = [row for _, row in usable]
    return ServicePart(
        tuple(problems),
        inactive,
        active,
        published_ports(rows, around.ingress_id),
        virtual_addresses(rows, around.networks),
        task_ports(row for owner, row in usable if owner == around.node_id),
    )


def _add_remote(forwarding: ForwardingEntries, around: PlanContext, underlay: str, row: EndpointRow) -> None:
    for address in row.addresses:
        if address.network_id in around.networks:
            forwarding.remote(around, address.network_id, address.ip, address.mac or mac_of(address.ip), underlay)
    target = ingress_address(row, around.ingress_id)
    if target and any(port.published and port.mode != "host" for port in row.ports):
        forwarding.routes[PUBLISH_TABLE, f"{target.ip}/32"] = (underlay, MESH_LINK)


def all_published(parts: Iterable[ServicePart]) -> list[Published]:
    """All ports, in a fixed order. For the same port, entries bound to addresses come first."""
    found = merged(part.published for part in parts)
    return [found[key] for key in sorted(found, key=lambda key: (key[0], key[1], not key[2], key[2]))]


def all_virtual(parts: Iterable[ServicePart]) -> list[VirtualAddress]:
    """All VIPs, in a fixed order."""
    found = merged(part.virtual for part in parts)
    return [found[key] for key in sorted(found)]
