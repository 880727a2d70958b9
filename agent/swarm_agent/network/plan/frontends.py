"""What this host balances: published ports and VIPs, each with the tasks behind it (pure).

A balancer turns these frontends into kernel state: iptables_balancer.py or ipvs_balancer.py.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Container, Iterable, Mapping
from dataclasses import dataclass, replace
from functools import wraps
from typing import Concatenate, ParamSpec, Protocol, TypeVar
from weakref import WeakKeyDictionary

from swarm_agent.model.rows import AddressRow, EndpointRow

from .names import CHAIN_PREFIX, chain_name
from .state import KernelPlan


@dataclass(frozen=True, slots=True, order=True)
class Target:
    """A backend task: its address, and its port for published ports (0 for VIPs: any port)."""

    ip: str
    port: int = 0


@dataclass(frozen=True, eq=False)
class Published:
    """A published port on all addresses of this host, or only on those in the subnets `addresses`. `draining` tasks
    keep their connections and get no new ones."""

    protocol: str
    port: int
    targets: tuple[Target, ...]
    draining: tuple[Target, ...] = ()
    addresses: tuple[str, ...] = ()

    @property
    def name(self) -> str:
        """Unique among all published ports."""
        return "/".join((self.protocol, str(self.port), *self.addresses))

    def chain(self, kind: str) -> str:
        """The name of its chain."""
        if self.addresses:
            return chain_name(kind, self.name)
        return f"{CHAIN_PREFIX}{kind}-{self.protocol}-{self.port}"

    @property
    def matches(self) -> list[str]:
        """The iptables matches for its packets, one for each rule."""
        port = f"-p {self.protocol} -m {self.protocol} --dport {self.port}"
        return [f"-d {address} {port}" for address in self.addresses] or [port]

    @property
    def on_loopback(self) -> bool:
        """Whether it answers on 127.0.0.1."""
        return not self.addresses or any(address.startswith("127.") for address in self.addresses)


@dataclass(frozen=True, eq=False)
class VirtualAddress:
    """A service's VIP on one network. Without targets it refuses connections."""

    network_id: str
    vip: str
    targets: tuple[Target, ...]
    draining: tuple[Target, ...] = ()


TaskPort = tuple[str, str, int]  # protocol, address and target port of a task with a published port
PublishedKey = tuple[str, int, tuple[str, ...]]  # protocol, port, addresses to which it is bound
VirtualKey = tuple[str, str]  # network id, VIP
K = TypeVar("K")
F = TypeVar("F", Published, VirtualAddress)
P = ParamSpec("P")
R = TypeVar("R")


def cached(make: Callable[Concatenate[F, P], R]) -> Callable[Concatenate[F, P], R]:
    """Cache the last result for each frontend.

    A frontend stays the same object while its service does not change (plan_cache.py), so most need no new rules.
    """
    results: WeakKeyDictionary[F, tuple[object, R]] = WeakKeyDictionary()

    @wraps(make)
    def lookup(frontend: F, /, *args: P.args, **options: P.kwargs) -> R:
        found = results.get(frontend)
        if found is None or found[0] != (args, options):
            found = results[frontend] = ((args, options), make(frontend, *args, **options))
        return found[1]

    return lookup


class Balancer(Protocol):
    """Spreads new connections over targets.

    It must create these chains, which other rules jump to: SWARM-FRONT and SWARM-FRONT-OUT (mangle) for incoming and
    locally generated packets, SWARM-PRE (nat) for the first packet of a connection, SWARM-REFUSE (filter) for VIPs
    without targets. It marks only the packets and connections that it balances (names.PUBLISHED_BIT, VIP_BIT).
    """

    name: str

    def balance(
        self, published: Iterable[Published], virtual: Iterable[VirtualAddress], subnets: Mapping[str, str]
    ) -> KernelPlan:
        """The balancer's part of the plan. `subnets`: network id → subnet."""


def ingress_address(row: EndpointRow, ingress_id: str) -> AddressRow | None:
    """The task's address for published ports. In order of preference: its `answers_from` address, its address on the
    ingress network, its first address."""
    by_preference = (
        *(address for address in row.addresses if address.ip == row.answers_from),
        *(address for address in row.addresses if address.network_id == ingress_id),
        *row.addresses,
    )
    return next(iter(by_preference), None)


def published_ports(rows: Iterable[EndpointRow], ingress_id: str) -> dict[PublishedKey, Published]:
    """Ports published in ingress mode with the tasks behind them."""
    found: dict[PublishedKey, dict[Target, bool]] = defaultdict(dict)
    for row in rows:
        address = ingress_address(row, ingress_id)
        if address is None:
            continue
        for port in row.ports:
            if port.mode != "host" and port.published:
                _add(found[port.protocol or "tcp", port.published, port.addresses], address.ip, port.target, row)
    return {key: Published(*key[:2], *_split(targets), key[2]) for key, targets in found.items()}


def virtual_addresses(rows: Iterable[EndpointRow], network_ids: Container[str]) -> dict[VirtualKey, VirtualAddress]:
    """The VIPs on the given networks. A VIP with only inactive rows is included, without active targets."""
    found: dict[VirtualKey, dict[Target, bool]] = defaultdict(dict)
    for row in rows:
        for address in row.addresses:
            if address.vip and address.network_id in network_ids:
                _add(found[address.network_id, address.vip], address.ip, 0, row)
    return {key: VirtualAddress(*key, *_split(targets)) for key, targets in found.items()}


def _add(targets: dict[Target, bool], ip: str, port: int, row: EndpointRow) -> None:
    """A target is active if any row says so."""
    target = Target(ip, port)
    targets[target] = targets.get(target, False) or row.active


def _split(targets: Mapping[Target, bool]) -> tuple[tuple[Target, ...], tuple[Target, ...]]:
    """(active, draining)."""
    ordered = sorted(targets)
    return tuple(item for item in ordered if targets[item]), tuple(item for item in ordered if not targets[item])


def merged(services: Iterable[Mapping[K, F]]) -> dict[K, F]:
    """Merge the frontends of all services. While a port moves between two services, both briefly serve it."""
    found: dict[K, F] = {}
    for frontends in services:
        for key, frontend in frontends.items():
            found[key] = _joined(found[key], frontend) if key in found else frontend
    return found


def _joined(one: F, other: F) -> F:
    targets = {*one.targets, *other.targets}
    draining = {*one.draining, *other.draining} - targets
    return replace(one, targets=tuple(sorted(targets)), draining=tuple(sorted(draining)))


def task_ports(rows: Iterable[EndpointRow]) -> frozenset[TaskPort]:
    """The destinations that other hosts may use for these tasks' published ports, on any task address.

    Starting and stopping tasks are included, so that no port closes too early.
    """
    return frozenset(
        (port.protocol or "tcp", address.ip, port.target)
        for row in rows
        for port in row.ports
        if port.mode != "host" and (port.published or port.nodes)  # may be published only on other hosts
        for address in row.addresses
    )
