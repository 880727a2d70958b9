"""Decides which tasks get the requests for each routed service (pure).

The routes come from the leader, and the tasks from gossip. Other hosts write the rows, and their text ends up in
HAProxy's commands. So a row with an unexpected value is skipped.
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property

from swarm_agent.model.addresses import ip_of, is_ipv4
from swarm_agent.model.routes import PORT, HttpRoute, RouteTable
from swarm_agent.model.rows import AddressRow, EndpointRow, web_port
from swarm_agent.network.plan.tables import NetworkTables

ID = re.compile(r"[A-Za-z0-9]{1,64}")


@dataclass(frozen=True)
class Server:
    """A task as HAProxy reaches it. `source` is this host's address on the task's network. It keeps requests from
    leaving by the default route while the host lacks that network."""

    task_id: str
    node_id: str
    address: str
    port: int
    source: str
    h2: bool = False

    @cached_property
    def options(self) -> str:
        """What follows the name in HAProxy's `server` line. Servers added at run time have no defaults for the pool."""
        pool = "pool-max-conn -1 pool-purge-delay 5s"
        return f"{self.address}:{self.port} source {self.source} {pool}{' proto h2' if self.h2 else ''}"

    @cached_property
    def name(self) -> str:
        """It changes with the options, so a server is only ever added or removed."""
        return f"{self.task_id}.{zlib.crc32(self.options.encode()):08x}"


@dataclass(frozen=True, slots=True)
class Plan:
    """`servers` has an entry for each routed service, and `problems` for those whose tasks cannot be used."""

    table: RouteTable
    servers: Mapping[str, tuple[Server, ...]]
    problems: Mapping[str, str] = field(default_factory=dict)


class _Unusable(Exception):
    """A task cannot get requests. The text says why."""


def plan(table: RouteTable, tables: NetworkTables) -> Plan:
    """The active tasks of each routed service."""
    routes = {route.service_id: route for route in table.routes}
    servers: dict[str, list[Server]] = {service_id: [] for service_id in routes}
    problems = {}
    for owner, row in tables.endpoints:
        if row.active and row.service_id in routes and ID.fullmatch(row.task_id):
            try:
                servers[row.service_id].append(_server(routes[row.service_id], owner, row, tables))
            except _Unusable as reason:
                problems[row.service_id] = str(reason)
    ordered = {id_: tuple(sorted(found, key=lambda one: one.task_id)) for id_, found in servers.items()}
    return Plan(table, ordered, {id_: text for id_, text in problems.items() if not servers[id_]})


def _server(route: HttpRoute, owner: str, row: EndpointRow, tables: NetworkTables) -> Server:
    """A task keeps the port and protocol that it was started with, because an update may change them with the image."""
    port = web_port(row, route.port)
    if not port:
        ports = ", ".join(map(str, row.exposed or [one.target for one in row.ports]))
        raise _Unusable(f"the tasks have several ports ({ports}); choose one with the label {PORT}")
    address = _address(row, tables.ingress_id)
    if address is None or not is_ipv4(address.ip) or address.network_id not in tables.own:
        raise _Unusable("the router has no address on the tasks' network; check that the network has a free one")
    h2 = (row.web_protocol or route.protocol) == "h2c"
    return Server(row.task_id, owner, address.ip, port, ip_of(tables.own[address.network_id]), h2)


def _address(row: EndpointRow, ingress_id: str) -> AddressRow | None:
    """The address on the task's first own network, else on ingress. The allocator attaches routers to the same one."""
    return min(row.addresses, key=lambda one: one.network_id == ingress_id, default=None)
