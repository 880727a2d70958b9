"""A host's DNS service: one listener on its address on each network, and one on loopback for the host itself.

A network's listener refuses clients outside the network's subnet. Nothing listens before `open`, so an agent that
starts with empty tables never returns NXDOMAIN for an existing name. If an address is in use, the bind is retried.

Queries are forwarded from the host's namespace. So a client that is on internal networks only gets no outside names:
it could send data out in them.
"""

from __future__ import annotations

import asyncio
import ipaddress
import logging
import socket
import weakref
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from swarm_agent.model.network.addresses import ip_of
from swarm_agent.model.network.rows import EndpointRow
from swarm_agent.model.objects import Network
from swarm_agent.system import activation, resolvers
from swarm_agent.system.background import end, is_set_within

from .answers import ZoneView
from .forward import PORT, Forwarder, OpenSocket, host_resolvers
from .server import KEPT, Listener, Responder
from .zones import Directory, Zone, build

log = logging.getLogger("swarm.dns")

LOOPBACK = "127.0.0.1"
LOOPBACK_PORT = 7953  # next to gossip's 7946; 5353 is mDNS
RETRY = 2.0  # seconds between attempts to bind an address that is in use


@dataclass(frozen=True, slots=True)
class CustomResolvers:
    """The DNS servers of one client (none: the host's), and a function that opens sockets to them. `way_out`: the
    client also has a network that does not belong to the cluster."""

    servers: tuple[str, ...]
    open_socket: OpenSocket = socket.socket
    way_out: bool = False


class DnsService:
    """`port`, the resolvers', is 53 except in tests. `listen_port` is ours on the networks, if it is another one.
    `loopback_port` 0 disables the loopback listener.

    `others(address)` returns the DNS servers of the client at that address, or None to use the host's resolvers.
    """

    def __init__(
        self,
        *,
        loopback_port: int = LOOPBACK_PORT,
        port: int = PORT,
        listen_port: int = 0,
        resolv_conf: Path = resolvers.RESOLV_CONF,
        engine_resolvers: Callable[[], Sequence[str]] = resolvers.of_engine,
        others: Callable[[str], CustomResolvers | None] = lambda address: None,
    ) -> None:
        self._port = port
        self._listen_port = listen_port or port
        self._loopback_port = loopback_port
        self._forwarder = Forwarder(lambda: host_resolvers(resolv_conf, self._own.values(), engine_resolvers()), port)
        self._others = others
        self._own_forwarders: weakref.WeakSet[Forwarder] = weakref.WeakSet()  # for clients with custom resolvers
        self._directory = Directory()
        self._internal: dict[str, bool] = {}  # by network id
        self._internal_rows: dict[tuple[str, str], EndpointRow] = {}  # by internal network and address there
        self._own: dict[str, str] = {}  # network id → this host's address there
        self._responders: dict[tuple[Zone, ...], Responder] = {}
        self._refusing = Responder(ZoneView(()))
        self._listeners: dict[tuple[str, str], Listener] = {}  # (network id, address); loopback has no network
        self._wake = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._bind_errors: dict[tuple[str, str], str] = {}

    def update(
        self,
        networks: Iterable[Network],
        own: Mapping[str, str],
        endpoints: Iterable[tuple[str, EndpointRow]],
        unreached: Container[str] = (),
        *,
        vips6: bool = True,
    ) -> None:
        """Set new tables. `own`: network id → this host's address on it, "10.0.1.2/24". `vips6`: whether this host
        balances IPv6 VIPs; must not change between calls. `unreached`: as in `NetworkTables`."""
        networks, endpoints = list(networks), list(endpoints)
        self._internal = {network.id: network.spec.internal for network in networks}
        internal_ids = {id_ for id_, is_internal in self._internal.items() if is_internal}
        rows = [row for _, row in endpoints] if internal_ids else []
        internal = ((address, row) for row in rows for address in row.addresses if address.network_id in internal_ids)
        self._internal_rows = {(address.network_id, address.ip): row for address, row in internal}
        self._directory = build(networks, endpoints, self._directory, vips6=vips6, unreached=unreached)
        zones = self._directory.zones
        self._responders = {
            visible: responder
            for visible, responder in self._responders.items()
            if all(zones.get(zone.network_id) is zone for zone in visible)
        }
        own = {network_id: ip_of(address) for network_id, address in own.items() if network_id in zones}
        for listener in self._listeners.values():
            listener.forget()
        if own != self._own:
            self._own = own
            self._wake.set()

    async def open(self) -> None:
        """Start the listeners, and keep them in sync with this host's addresses."""
        if self._task is None:
            await self._reconcile()
            activation.drop_untaken(KEPT)
            self._task = asyncio.create_task(self._run(), name="dns")

    async def close(self, *, leave: bool = False) -> None:
        """Stop answering. Without `leave`, queries wait for the agent's next process."""
        await end(self._task)
        self._task = None
        for listener in self._listeners.values():
            await (listener.give_up() if leave else listener.stop())
        self._listeners.clear()
        await asyncio.gather(*(forwarder.close() for forwarder in (self._forwarder, *self._own_forwarders)))

    # --- listeners ---------------------------------------------------------------------------------------------------

    async def _run(self) -> None:
        while True:
            await is_set_within(self._wake, RETRY if self._bind_errors else float("inf"))
            await self._reconcile()

    async def _reconcile(self) -> None:
        self._wake.clear()
        wanted = set(self._own.items())
        if self._loopback_port:
            wanted.add(("", LOOPBACK))
        for key in self._listeners.keys() - wanted:
            await self._listeners.pop(key).give_up()
        self._bind_errors = {key: text for key, text in self._bind_errors.items() if key in wanted}
        for key in sorted(wanted - self._listeners.keys()):
            network_id, address = key
            port = self._listen_port if network_id else self._loopback_port
            responder_for = partial(self._responder, network_id)
            self._listeners[key] = Listener(address, port, responder_for, lasting=bool(network_id))
            try:
                await self._listeners[key].start()
                self._bind_errors.pop(key, None)
            except OSError as error:
                del self._listeners[key]
                if self._bind_errors.get(key) != str(error):
                    log.error("cannot serve DNS on %s; retrying", error)
                self._bind_errors[key] = str(error)

    def _responder(self, network_id: str, source: str) -> Responder:
        """The responder for `source` on a network's listener, or on the loopback listener (network_id "")."""
        if not network_id:  # all networks, qualified names only; the host resolves other names itself
            return Responder(ZoneView(tuple(self._directory.zones.values()), qualified=True))
        zone = self._directory.zones.get(network_id)
        if zone is None or not zone.contains(ipaddress.ip_address(source).packed):
            return self._refusing
        visible = self._directory.visible(network_id, source)
        others = self._others(source) or CustomResolvers(())
        asker = self._directory.askers.get((network_id, source))
        view = ZoneView(visible, asker=asker)
        if not others.way_out and self._is_shut_in(source, visible):
            if any(one not in self._internal for one in self._network_ids(source, visible)):
                return Responder(view)  # only the client's own host can tell; it must ask there
            return self._custom(view, lambda: _within(others.servers or self._forwarder.resolvers(), visible))
        if others.servers:
            return self._custom(view, lambda: others.servers, others.open_socket)
        if asker is not None:
            return Responder(view, self._forwarder)
        if visible not in self._responders:
            self._responders[visible] = Responder(view, self._forwarder)
        return self._responders[visible]

    def _custom(
        self, view: ZoneView, servers: Callable[[], Sequence[str]], open_socket: OpenSocket = socket.socket
    ) -> Responder:
        """A responder with a forwarder of its own. That has no cache: the engine's names change with each container."""
        forwarder = Forwarder(servers, self._port, open_socket=open_socket, caching=False)
        self._own_forwarders.add(forwarder)
        return Responder(view, forwarder)

    def _is_shut_in(self, source: str, visible: tuple[Zone, ...]) -> bool:
        """Whether none of the client's networks is known to lead outside."""
        return all(self._internal.get(one, True) for one in self._network_ids(source, visible))

    def _network_ids(self, source: str, visible: tuple[Zone, ...]) -> list[str]:
        """A client's networks. Its row adds those without a zone here, such as ingress."""
        row = self._internal_rows.get((visible[0].network_id, source))
        return [zone.network_id for zone in visible] + [one.network_id for one in (row.addresses if row else ())]


def _within(servers: Sequence[str], zones: Sequence[Zone]) -> list[str]:
    """The DNS servers that are on one of these networks."""
    return [server for server in servers if any(zone.contains(ipaddress.ip_address(server).packed) for zone in zones)]
