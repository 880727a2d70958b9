"""Decides which tasks get the requests of each route (pure).

The routes come from the leader, and the tasks from gossip. Other hosts write the rows, and their text ends up in
HAProxy's commands. So a row with an unexpected value is skipped.
"""

from __future__ import annotations

import itertools
import re
import zlib
from collections.abc import Container, Iterable, Mapping
from dataclasses import dataclass, field
from functools import cached_property

from swarm_agent.model.network.addresses import ip_of, is_ipv4
from swarm_agent.model.network.rows import HTTP_PORT, EndpointRow, default_port, listeners_of
from swarm_agent.model.objects import Node
from swarm_agent.model.routing.route_messages import NO_ADDRESS, OwnProxy, RouteTable, TaskListener
from swarm_agent.model.routing.routes import LEAVING, PORT
from swarm_agent.model.service.constraints import node_satisfies
from swarm_agent.network.plan.tables import NetworkTables

ID = re.compile(r"[A-Za-z0-9]{1,64}")

SharedPorts = frozenset[tuple[str, str]]
"""Pairs of listeners, by key, that lead to the same port of a task. Labels do not say which port is the default."""

# HAProxy halves its unused connections in each period, so they are gone long before a server closes them: gunicorn
# does after 2 s. A request that crosses such a close is lost, because it may not be sent twice.
_POOL = "pool-max-conn -1 pool-purge-delay 100ms"
_OPTIONS = {
    "http": _POOL,
    "h2c": f"{_POOL} proto h2",
    "https": f"{_POOL} ssl verify none sni var(txn.host)",
    "tcp": "",
    "proxy": "send-proxy-v2",
}


@dataclass(frozen=True)
class Server:
    """A task as HAProxy reaches it. `source` is this host's address on the task's network. It keeps requests from
    leaving by the default route while the host lacks that network."""

    task_id: str
    node_id: str
    address: str
    port: int
    source: str
    protocol: str = "http"

    @cached_property
    def options(self) -> str:
        """What follows the name in HAProxy's `server` line. Servers added at run time get no defaults."""
        return f"{self.address}:{self.port} source {self.source} {_OPTIONS[self.protocol]}".rstrip()

    @cached_property
    def name(self) -> str:
        """It changes with the options, so a server is only ever added or removed."""
        return f"{self.task_id}.{zlib.crc32(self.options.encode()):08x}"


@dataclass(frozen=True, slots=True)
class Standby:
    """The ids of the `tasks` that get no visitors, and the listeners that checks probe. The `usable` tasks stand in if
    a listener has no others, so a router that has lost the leader during an update still serves afterwards."""

    tasks: frozenset[str] = frozenset()
    usable: frozenset[str] = frozenset()
    probed: frozenset[TaskListener] = frozenset()

    def select(self, servers: tuple[Server, ...]) -> tuple[Server, ...]:
        """Return the servers that get visitors."""
        admitted = tuple(server for server in servers if server.task_id not in self.tasks)
        return admitted or tuple(server for server in servers if server.task_id in self.usable)


_NO_STANDBY = Standby()


@dataclass(frozen=True, slots=True)
class Plan:
    """`servers` has an entry for each `TaskListener.key`, and `problems` for those whose tasks cannot be used."""

    table: RouteTable
    servers: Mapping[str, tuple[Server, ...]]
    problems: Mapping[str, str]
    own_proxies: tuple[OwnProxy, ...]  # those of this host
    leaving: bool  # load balancers should stop using this host
    shared_ports: SharedPorts
    aside: bool = False  # load balancers should prefer other routers (stepping_aside.py)
    probed: Mapping[str, tuple[Server, ...]] = field(default_factory=dict)  # as `servers`, with those on standby

    def lost(self, unreached: Container[str]) -> list[str]:
        """The keys of the listeners whose tasks all have one of these addresses."""
        return [key for key, servers in self.servers.items() if servers and not _reached(servers, unreached)]

    def awaits(self, listener: TaskListener) -> bool:
        """Whether requests should wait for a task."""
        key = listener.key
        return not (self.servers.get(key) or key in self.problems or listener.service_id in self.table.stopped)


class _Unusable(Exception):
    """A task cannot get requests. The text says why."""


def listener_of(proxy: OwnProxy) -> TaskListener:
    """Its name is none that a route can have."""
    protocol = "http" if proxy.published == HTTP_PORT else "proxy" if proxy.send_proxy else "tcp"
    return TaskListener(proxy.service_id, proxy.service_name, f"_{proxy.published}", protocol=protocol)


def plan(
    table: RouteTable, tables: NetworkTables, node: Node, *, aside: bool = False, standby: Standby = _NO_STANDBY
) -> Plan:
    """The active tasks of each listener, for the router on `node`: those that it reaches, or else all."""
    rows: dict[str, list[tuple[str, EndpointRow]]] = {}
    for owner, row in tables.endpoints:
        if row.active and ID.fullmatch(row.task_id):
            rows.setdefault(row.service_id, []).append((owner, row))
    listeners = {route.target for route in table.routes if route.rules.needs_tasks}
    listeners |= {route.authorizer for route in table.routes if route.authorizer is not None}
    guarded = {(route.service_id, route.port) for route in table.routes if route.rules.guarded}
    proxies = tuple(proxy for proxy in table.own_proxies if node_satisfies(proxy.nodes, node))
    servers, problems, withheld = {}, {}, set(table.withheld)
    probed: dict[str, tuple[Server, ...]] = {}
    for listener in listeners | standby.probed:
        found = []
        for owner, row in rows.get(listener.service_id, ()):
            try:
                found.append(_routed(listener, owner, row, tables, guarded))
            except _Unusable as reason:
                problems[listener.key] = str(reason)
        if listener in listeners:
            servers[listener.key] = _ordered(one for one in found if one and one.task_id not in withheld)
        if listener in standby.probed:  # its route may still belong to another service
            probed[listener.key] = _ordered({*found, *probed.get(listener.key, ())})  # two versions may share a key
    for proxy in proxies:
        found = [_published(proxy, owner, row, tables) for owner, row in rows.get(proxy.service_id, ())]
        servers[listener_of(proxy).key] = _ordered(found)
    leaving = node.spec.availability == "drain" or LEAVING in node.spec.labels
    problems = {key: text for key, text in problems.items() if servers.get(key) == ()}
    shared_ports = _shared_ports(table, servers)  # of all tasks, so that a broken path causes no reload
    if standby.tasks:
        servers = {key: standby.select(tasks) for key, tasks in servers.items()}
    if tables.unreached:
        servers = {key: _reached(tasks, tables.unreached) or tasks for key, tasks in servers.items()}
    return Plan(table, servers, problems, proxies, leaving, shared_ports, aside, probed)


def _reached(servers: Iterable[Server], unreached: Container[str]) -> tuple[Server, ...]:
    return tuple(server for server in servers if server.address not in unreached)


def _shared_ports(table: RouteTable, servers: Mapping[str, tuple[Server, ...]]) -> SharedPorts:
    """Only the guards of a service that strips a path depend on them."""
    stripping = {route.service_id for route in table.routes if route.rules.strip_path}
    keys = {route.target.key for route in table.routes if route.service_id in stripping}
    sharing: dict[tuple[str, int], list[str]] = {}
    for key in keys:
        for server in servers.get(key, ()):
            sharing.setdefault((server.task_id, server.port), []).append(key)
    return frozenset(pair for group in sharing.values() for pair in itertools.permutations(group, 2))


def _ordered(servers: Iterable[Server | None]) -> tuple[Server, ...]:
    return tuple(sorted(filter(None, servers), key=lambda one: one.task_id))


def _routed(
    listener: TaskListener, owner: str, row: EndpointRow, tables: NetworkTables, guarded: set[tuple[str, int]]
) -> Server | None:
    """A task keeps the ports and protocols that it was started with, because an update may change them with the image.
    It gets no requests for a port that is newer, nor at a former port that now belongs to a guarded route."""
    known, wanted = listeners_of(row), (listener.port, listener.protocol)
    if known and listener.name not in known and wanted not in known.values():
        return None
    labelled, protocol = wanted if wanted in known.values() else known.get(listener.name, wanted)
    port = labelled or default_port(row, protocol)
    bypasses_guards = labelled != listener.port and (row.service_id, port) in guarded and port != listener.port
    if protocol not in _OPTIONS or bypasses_guards:
        return None
    if not port:
        ports = ", ".join(map(str, row.exposed or [one.target for one in row.ports]))
        raise _Unusable(f"the tasks have several ports ({ports}); choose one with the label {PORT}")
    # The task's first own network, else ingress. The allocator attaches routers to the same one.
    own = (one.network_id for one in row.addresses if one.network_id != tables.ingress_id)
    if server := _server(owner, row, next(own, None) or tables.ingress_id, (port, protocol), tables):
        return server
    raise _Unusable(NO_ADDRESS)


def _published(proxy: OwnProxy, owner: str, row: EndpointRow, tables: NetworkTables) -> Server | None:
    for port in row.ports:
        if (port.protocol, port.published) == ("tcp", proxy.published) and port.mode != "host" and port.target:
            return _server(owner, row, tables.ingress_id, (port.target, listener_of(proxy).protocol), tables)
    return None


def _server(
    owner: str, row: EndpointRow, network: str, target: tuple[int, str], tables: NetworkTables
) -> Server | None:
    address = next((one.ip for one in row.addresses if one.network_id == network), "")
    if not is_ipv4(address) or network not in tables.own:
        return None
    return Server(row.task_id, owner, address, target[0], ip_of(tables.own[network]), target[1])
