"""Sets the DNS servers of this host's containers, and the upstream servers for names outside the cluster.

A task gets its DNS servers when its container is created, and the engine's resolver forwards to them. That is slow, so
`configure_task` puts this host's DNS first in the container's /etc/resolv.conf, which is a file on the host.

A plain container may join a cluster network later, and `docker network connect` cannot add DNS servers. So
`configure_container` writes this host's DNS into its resolv.conf. This host's DNS then asks the engine's resolver
inside the container, so the container keeps the names of its other networks and the DNS servers that it was created
with. The engine rewrites the file whenever the container starts, so the change must be repeated.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from ipaddress import IPv4Address, IPv4Interface
from pathlib import Path

from swarm_agent.dataplane.dns.service import CustomResolvers
from swarm_agent.model.network.addresses import ip_of, is_ipv4
from swarm_agent.model.network.rows import EndpointRow, PeerRow
from swarm_agent.model.objects import Task
from swarm_agent.model.session import Assignments
from swarm_agent.system.netlink import socket_inside
from swarm_agent.system.resolvers import ENGINE_RESOLVER, MARK, default_search, direct_servers, nameservers, sets_ndots
from swarm_agent.worker.engine_calls import Container
from swarm_client.rules.address_choice import is_address

log = logging.getLogger(__name__)

MOST_RESOLVERS = 3  # the engine asks no more than three
LARGEST_FILE = 64 * 1024  # bytes; a container can write its own resolv.conf, so it may have any size


class ContainerNames:
    """Tracks the DNS servers of this host's containers.

    `rows`: the rows of its tasks. `changed()` is called when `upstreams_of` gives new answers.
    """

    def __init__(self, node_id: str, rows: Mapping[str, EndpointRow], changed: Callable[[], None]) -> None:
        self._node_id = node_id
        self._rows = rows
        self._changed = changed
        self.own: Mapping[str, str] = {}  # this host's address on each network
        self.peers: Sequence[tuple[str, PeerRow]] = ()  # each host's address on each network
        self._inside: dict[str, int] = {}  # see forward_to_engine
        self._own_dns: dict[str, tuple[str, ...]] = {}  # task id → the DNS servers in its service spec
        self._local_tasks: dict[str, bool] = {}  # task id → whether it has a network that is not the cluster's
        self._with_gateway: set[str] = set()  # containers that were connected to a local network with a gateway

    def assigned(self, message: Assignments) -> None:
        """Remember the tasks' own DNS servers, and which tasks have a local network."""
        servers = {task.id: _own_dns(task) for task in message.tasks}
        message.apply_to(self._own_dns, servers)
        message.apply_to(self._local_tasks, {task.id: _has_local_network(task) for task in message.tasks})

    def resolvers(self, task: Task) -> list[str]:
        """The DNS servers of a task: this host's addresses on the task's networks, in order. Other hosts on the first
        network follow; they answer while this host's agent is down. They are omitted when the service has its own DNS
        servers, because only this host forwards to those."""
        ids = [one.network.id for one in task.networks_attachments if not one.network.spec.ingress]
        ids = [network_id for network_id in ids if network_id in self.own]
        own = [ip_of(self.own[network_id]) for network_id in ids]
        if _own_dns(task):
            return own
        gateways = {owner: peer.gateway for owner, peer in self.peers if peer.network_id in ids[:1]}
        return resolvers(own, gateways, self._node_id)

    def has_row(self, container_id: str) -> bool:
        """Whether the container is on a cluster network."""
        return any(row.container_id == container_id for row in self._rows.values())

    def dns_server(self, address: str) -> str:
        """This host's DNS on the cluster network of an address; "" for addresses of other networks."""
        if not is_ipv4(address):
            return ""
        own = (IPv4Interface(gateway) for gateway in self.own.values())
        return next((str(gateway.ip) for gateway in own if IPv4Address(address) in gateway.network), "")

    def forward_to_engine(self, address: str, pid: int) -> None:
        """Forward queries from `address` for names outside the cluster to the engine's resolver in the network
        namespace of process `pid`. With `pid` 0, use the host's resolvers again."""
        if self._inside.get(address, 0) != pid:
            self._inside[address] = pid
            if not pid:
                del self._inside[address]
            self._changed()

    def set_way_out(self, container_id: str, way_out: bool) -> None:
        """Record whether one of the engine's own networks gives the container a gateway."""
        if way_out != (container_id in self._with_gateway):
            self._with_gateway &= {row.container_id for row in self._rows.values()} - {container_id}
            self._with_gateway |= {container_id} if way_out else set()
            self._changed()

    def upstreams_of(self, address: str) -> CustomResolvers | None:
        """The upstream DNS servers of the local container at `address`; None for the host's resolvers."""
        pid = self._inside.get(address)
        if pid:
            return CustomResolvers((ENGINE_RESOLVER,), partial(socket_inside, pid), way_out=True)
        rows = (row for row in self._rows.values() if any(one.ip == address for one in row.addresses))
        if (row := next(rows, None)) is None:
            return None
        servers = self._own_dns.get(row.task_id, ())
        way_out = self._local_tasks.get(row.task_id, False) or row.container_id in self._with_gateway
        return CustomResolvers(servers, way_out=way_out) if servers or way_out else None


def _has_local_network(task: Task) -> bool:
    return any(not one.network.is_overlay for one in task.networks_attachments)


def _own_dns(task: Task) -> tuple[str, ...]:
    dns = task.spec.container.dns_config
    return tuple(filter(is_address, dns.nameservers)) if dns is not None else ()


def resolvers(own: Sequence[str], gateways: Mapping[str, str], node_id: str) -> list[str]:
    """This host's own addresses, then those of the next hosts by node id (gateways: node id → address), so that the
    hosts share the load."""
    others = sorted(node for node in gateways if node != node_id)
    after = [node for node in others if node > node_id] + [node for node in others if node < node_id]
    return [*own, *(gateways[node] for node in after)][: max(len(own), MOST_RESOLVERS)]


async def configure_task(task: Task, container: Container, names: ContainerNames) -> None:
    """Make a running task query this host's DNS first. The engine's resolver stays as the second server: it asks other
    hosts while this agent restarts. It is the only one if the container has a network that the task does not name."""
    overlays = [one for one in task.networks_attachments if one.network.is_overlay]
    given = container.host_config.dns
    if given and task.keeps_container:  # this host may have got another address since the container's creation
        given = names.resolvers(task)
    if container.state.running and given and not all(one.network.spec.ingress for one in overlays):
        servers = direct_servers(given, await _resolver_options(container))
        await write_resolvers(container, servers if len(container.endpoints) == len(overlays) else [])


async def _resolver_options(container: Container) -> list[str]:
    return container.host_config.dns_options or (await asyncio.to_thread(default_search))[1]


async def configure_container(
    container: Container, names: ContainerNames, internal: Collection[str] = (), *, is_redirected: bool = False
) -> None:
    """Point a running container at this host's DNS while it is on a cluster network, unless it was created with that
    DNS. Restore the engine's resolver when it leaves the network. `internal`: the internal networks' names.
    `is_redirected`: the servers that it was created with lead to this host's DNS; see given_dns.py."""
    addresses = {address for endpoint in container.endpoints for address in endpoint.addresses}
    servers = {address: server for address in sorted(addresses) if (server := names.dns_server(address))}
    given = container.host_config.dns or []
    if is_redirected:
        given = list(servers.values())[:1]
    was_given = not set(given).isdisjoint(servers.values())
    inside = container.state.pid if container.state.running and not was_given else 0
    local = [endpoint for endpoint in container.endpoints if servers.keys().isdisjoint(endpoint.addresses)]
    names.set_way_out(container.id, bool(servers) and any(endpoint.gateway for endpoint in local))
    for address in servers:
        names.forward_to_engine(address, inside)
    if container.state.running and container.resolv_conf_path:
        first = list(servers.values())[:1]
        options = await _resolver_options(container)
        is_shut_in = all(name in internal for name in container.network_settings.networks or ())
        if was_given and not local and (is_shut_in or sets_ndots(options)):  # worker/resolver_file.py has the reasons
            other_hosts = given[1:] if len(servers) == 1 else []  # they may not know a second network's names
            await write_resolvers(container, direct_servers([*first, *other_hosts], options))
        else:
            await write_resolvers(container, first if inside else [])


async def write_resolvers(container: Container, servers: Sequence[str]) -> None:
    """Write the DNS servers into the container's resolv.conf. An empty list restores the engine's resolver."""
    try:
        await asyncio.to_thread(_rewrite, Path(container.resolver_file), servers, container.host_config.dns or ())
    except OSError as error:
        log.warning("cannot set the DNS server of container %s: %s", container.name.removeprefix("/"), error)


def _rewrite(path: Path, servers: Sequence[str], given: Sequence[str]) -> None:
    """Write in place, because the container has this file mounted."""
    with path.open("r+b", buffering=0) as file:
        old = file.read(LARGEST_FILE)
        new = with_servers(old.decode(errors="surrogateescape"), servers, given).encode(errors="surrogateescape")
        if new != old and len(old) < LARGEST_FILE:
            file.seek(0)
            file.write(new.ljust(len(old), b"\n"))  # one write, so that nobody reads half of it
            file.truncate(len(new))


def with_servers(text: str, servers: Sequence[str], given: Sequence[str] = ()) -> str:
    """The resolv.conf text with these DNS servers; an empty list restores the engine's resolver. A file that names
    neither the engine's resolver nor the cluster's DNS belongs to the user and is not changed. Servers that the user
    has added to the agent's stay. `given`: the container's DNS servers, which the agent may have written second."""
    lines = text.splitlines()
    engine_line = f"nameserver {ENGINE_RESOLVER}"
    new = [MARK, *(f"nameserver {server}" for server in servers)] if servers else [engine_line]
    if MARK in lines:
        start = lines.index(MARK)
        after = lines[start + 1 :]
        if after and nameservers(after[0]):
            own_lines = {f"nameserver {server}" for server in (ENGINE_RESOLVER, *given, *servers)}
            after = after[2:] if own_lines.intersection(after[1:2]) else after[1:]
        return "\n".join([*lines[:start], *new, *after, ""])
    if not servers or nameservers(text) != [ENGINE_RESOLVER]:
        return text
    kept = [line for line in lines if line.split()[:1] != ["nameserver"]]
    return "\n".join([*kept, *new, ""])
