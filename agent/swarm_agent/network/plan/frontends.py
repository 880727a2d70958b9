"""The frontends that this host balances: published ports and VIPs, each with the tasks behind it (pure).

A balancer (iptables_balancer.py or ipvs_balancer.py) turns these frontends into kernel state. It must create these
chains, which other rules jump to: SWARM-FRONT (mangle) for incoming packets of the connections that it has balanced,
and SWARM-REFUSE (filter) for VIPs without active tasks. It adds the jumps from mangle's built-in chains, and appends to
SWARM-PRE (nat) for the first packet of a connection. It marks only the packets and connections that it balances
(names.PUBLISHED_BIT, VIP_BIT).
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Mapping
from typing import Concatenate, NamedTuple, ParamSpec, TypeVar
from weakref import WeakKeyDictionary

from swarm_agent.model.network.rows import EndpointRow

from .names import CHAIN_PREFIX, chain_name

K = TypeVar("K", bound=Hashable)
P = ParamSpec("P")
R = TypeVar("R")


class FrontendPort(NamedTuple):
    """A published port on all addresses of this host, or only on those in the subnets `addresses`."""

    protocol: str
    number: int
    addresses: tuple[str, ...] = ()

    @property
    def name(self) -> str:
        """Unique among all published ports."""
        return "/".join((self.protocol, str(self.number), *self.addresses))

    def chain(self, kind: str) -> str:
        """The name of its chain."""
        if self.addresses:
            return chain_name(kind, self.name)
        return f"{CHAIN_PREFIX}{kind}-{self.protocol}-{self.number}"

    @property
    def matches(self) -> list[str]:
        """The iptables matches for its packets, one for each rule."""
        port = f"-p {self.protocol} -m {self.protocol} --dport {self.number}"
        return [f"-d {address} {port}" for address in self.addresses] or [port]

    @property
    def on_loopback(self) -> bool:
        """Whether it answers on 127.0.0.1."""
        return not self.addresses or any(address.startswith("127.") for address in self.addresses)


class Vip(NamedTuple):
    """A service's VIP on one network. Without active tasks it refuses connections."""

    network_id: str
    ip: str

    @property
    def chain(self) -> str:
        """The name of its chain."""
        return chain_name("V", self.ip) if ":" in self.ip else f"SWARM-V-{self.ip}"


Target = tuple[str, int]  # a task's address, and its port for published ports (0 for VIPs: any port)
TaskPort = tuple[str, str, int]  # protocol, address and target port of a task with a published port


class Backends:
    """The tasks behind a frontend, sorted. `draining` tasks keep their connections and get no new ones."""

    def __init__(self, active: Iterable[Target], draining: Iterable[Target] = ()) -> None:
        self.active = tuple(sorted(set(active)))
        self.draining = tuple(sorted(set(draining).difference(self.active)))


def cached(make: Callable[Concatenate[Backends, P], R]) -> Callable[Concatenate[Backends, P], R]:
    """Cache the last result for each `Backends`.

    A `Backends` object is reused until its service changes (plan_cache.py), so most frontends need no new rules.
    """
    results: WeakKeyDictionary[Backends, tuple[object, R]] = WeakKeyDictionary()

    def lookup(backends: Backends, /, *args: P.args, **options: P.kwargs) -> R:
        found = results.get(backends)
        if found is None or found[0] != (args, options):
            found = results[backends] = ((args, options), make(backends, *args, **options))
        return found[1]

    return lookup


def ports_of(row: EndpointRow, ingress_id: str) -> Iterator[tuple[FrontendPort, Target]]:
    """The task's ports in ingress mode. They lead to its `answers_from` address, else to its address on the ingress
    network, else to its first address."""
    for port in row.ports:
        if port.published and port.mode != "host" and row.addresses:
            address = max(row.addresses, key=lambda one: (one.ip == row.answers_from, one.network_id == ingress_id))
            yield FrontendPort(port.protocol or "tcp", port.published, port.addresses), (address.ip, port.target)


def vips_of(row: EndpointRow) -> Iterator[tuple[Vip, Target]]:
    """The VIPs of the task's service."""
    return ((Vip(address.network_id, address.vip), (address.ip, 0)) for address in row.addresses if address.vip)


def grouped(rows: Iterable[EndpointRow], of: Callable[[EndpointRow], Iterable[tuple[K, Target]]]) -> dict[K, Backends]:
    """The tasks behind each frontend. `of` lists the frontends of a row."""
    found: dict[K, tuple[list[Target], list[Target]]] = defaultdict(lambda: ([], []))
    for row in rows:
        for frontend, target in of(row):
            active, draining = found[frontend]
            (active if row.active else draining).append(target)
    return {frontend: Backends(*targets) for frontend, targets in found.items()}


def merged(services: Iterable[Mapping[K, Backends]]) -> dict[K, Backends]:
    """Merge the frontends of all services. While a port moves between two services, both briefly serve it."""
    found: dict[K, Backends] = {}
    for frontends in services:
        for frontend, backends in frontends.items():
            if (other := found.setdefault(frontend, backends)) is not backends:
                found[frontend] = Backends(other.active + backends.active, other.draining + backends.draining)
    return found


def preferring_reached(frontends: dict[K, Backends], unreached: Collection[str]) -> dict[K, Backends]:
    """Let the tasks at these addresses drain, at each frontend that has other active tasks."""
    changed = {}
    for frontend, backends in frontends.items() if unreached else ():
        reached = [target for target in backends.active if target[0] not in unreached]
        if 0 < len(reached) < len(backends.active):
            changed[frontend] = Backends(reached, backends.active + backends.draining)
    return frontends | changed if changed else frontends


def task_ports(rows: Iterable[EndpointRow]) -> frozenset[TaskPort]:
    """The destinations that other hosts may use for these tasks' published ports, on any task address.

    Starting and stopping tasks are included, so that no port closes too early.
    """
    found: set[tuple[str, str, int]] = set()
    for row in rows:
        for port in row.ports:
            is_published = port.published or port.nodes  # perhaps only on other hosts
            if is_published and port.mode != "host":
                found.update((port.protocol or "tcp", address.ip, port.target) for address in row.addresses)
    return frozenset(found)
