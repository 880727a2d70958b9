"""Rows that nodes gossip. The data plane is derived from them and the cluster's networks.

Table "endpoint" (key: task id): how to reach a task. Table "peer" (key: network id): this host's attachment to a
cluster network. Only the owner writes its rows. The rows of a dead owner are hidden.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Annotated

import msgspec

from swarm_agent.model.objects import Network, Task
from swarm_agent.model.routing.routes import routing
from swarm_agent.model.service.extensions import (
    answers_over_ipv6,
    follows_compose,
    links,
    port_addresses,
    publish_nodes,
)
from swarm_agent.model.specs import NetworkAttachmentConfig

from .addresses import ip_of, mac_of

ENDPOINTS = "endpoint"
PEERS = "peer"

MAX_EXPOSED = 8  # ports in a row; an image may expose a range of thousands
HTTP_PORT, HTTPS_PORT = 80, 443
ROUTER_PORTS = (HTTP_PORT, HTTPS_PORT)  # TCP, on all addresses of a router

INGRESS_WITH_IPV6 = "ingress+ipv6"
"""The mode of a port that also answers over IPv6. A new field would change the signed bytes of every port, and hosts of
two releases would reject each other's rows."""

PortNumber = Annotated[int, msgspec.Meta(ge=0, le=65535)]  # checked when a row is decoded


class PortRow(msgspec.Struct, frozen=True, array_like=True):
    protocol: str  # tcp, udp, sctp
    target: PortNumber
    published: PortNumber  # 0: not published
    mode: str  # ingress, INGRESS_WITH_IPV6 or host
    name: str = ""
    addresses: tuple[str, ...] = ()  # subnets of the host addresses on which the port is open; empty: all
    nodes: tuple[str, ...] = ()  # constraints for the hosts on which the port is open; empty: all


class AddressRow(msgspec.Struct, frozen=True, array_like=True):
    network_id: str
    ip: str  # without prefix length
    mac: str
    vip: str = ""  # the service's VIP on this network, without prefix length; empty for dnsrr
    aliases: tuple[str, ...] = ()


class EndpointRow(msgspec.Struct, frozen=True, array_like=True):
    task_id: str
    service_id: str
    service_name: str
    slot: int
    container_id: str
    addresses: tuple[AddressRow, ...] = ()
    ports: tuple[PortRow, ...] = ()
    # Whether VIPs and published ports may route to the task. An inactive task is still reachable on its networks.
    active: bool = True
    hostname: str = ""  # the container's hostname, for DNS
    # The address on the default route's network. UDP servers reply from it, so published ports lead there. Empty: the
    # address on the ingress network.
    answers_from: str = ""
    signature: bytes = b""  # the leader's signature; see pki.row_signatures
    # For routers: TCP ports that the image exposes, and the labels' port and protocol when the task was created.
    exposed: tuple[PortNumber, ...] = ()
    web_port: PortNumber = 0
    web_protocol: str = ""  # "": the service had no route then
    # The task runs but is not healthy yet. Its service's names lead to it while the service has no active task.
    early: bool = False
    # These change only the answers to the task's own DNS queries, so they need no signature.
    own_name: bool = False  # its service's names mean the task itself
    links: tuple[tuple[str, str], ...] = ()  # (alias, name)
    web_listeners: tuple[tuple[str, PortNumber, str], ...] = ()  # name, port and protocol for further routes


class PeerRow(msgspec.Struct, frozen=True, array_like=True):
    network_id: str
    gateway: str  # this host's own address on the network
    mac: str  # the MAC of the host's bridge
    key: str = ""  # the host's public WireGuard key, base64; empty if it has no WireGuard
    underlay: str = ""  # the host's address on the data path
    source: str = ""  # the source address that its packets may have behind NAT
    signature: bytes = b""


encode_row = msgspec.msgpack.Encoder().encode

# These raise msgspec.ValidationError on anything else.
decode_endpoint = msgspec.msgpack.Decoder(EndpointRow).decode
decode_peer = msgspec.msgpack.Decoder(PeerRow).decode


def attachment_configs(task: Task, network: Network) -> list[NetworkAttachmentConfig]:
    """The attachment configs in the task's spec that refer to this network, by id or by name."""
    return [config for config in task.spec.networks if config.target in (network.id, network.spec.name)]


def row_of_task(task: Task) -> EndpointRow:
    """A task's row: names, addresses, VIPs and ingress ports. The MACs are those requested from the engine.

    The leader signs this part of the row (pki.row_signatures), so the task's host must compute the same value.
    """
    endpoint = task.endpoint
    shared = endpoint.virtual_ips if endpoint is not None else []
    vips = {one.network_id: ip_of(one.addr) for one in shared if ":" not in one.addr}
    addresses = []
    for attachment in task.networks_attachments:
        network = attachment.network
        aliases = tuple(sorted({alias for one in attachment_configs(task, network) for alias in one.aliases}))
        vip = vips.get(network.id, "")
        addresses += [
            AddressRow(network_id=network.id, ip=ip_of(address), mac=mac_of(address), vip=vip, aliases=aliases)
            for address in attachment.addresses
            if ":" not in address  # IPv6 addresses are derived from IPv4 addresses (dualstack.py)
        ]
    declared, nodes = endpoint.spec if endpoint is not None else None, publish_nodes(task.service_labels)
    ports = [
        PortRow(
            port.protocol or "tcp", port.target_port, port.published_port,
            INGRESS_WITH_IPV6 if answers_over_ipv6(task.service_labels, declared, port) else "ingress",
            port.name, port_addresses(task.service_labels, declared, port), nodes,
        )
        for port in (endpoint.ports if endpoint is not None else [])
        if port.publish_mode != "host"
    ]  # fmt: skip
    routed = routing(task.service_labels)
    listeners = routed.listeners if routed else {}
    first = listeners.pop("", (0, ""))
    return EndpointRow(
        task_id=task.id,
        service_id=task.service_id,
        service_name=task.service_name,
        slot=task.slot,
        container_id="",
        addresses=tuple(addresses),
        ports=tuple(ports),
        web_port=first[0],
        web_protocol=first[1],
        web_listeners=tuple((name, *target) for name, target in listeners.items()),
        own_name=follows_compose(task.service_labels),
        links=links(task.service_labels),
    )


def with_stand_ins(rows: Sequence[EndpointRow]) -> Sequence[EndpointRow]:
    """One service's rows as its names and VIPs use them: without an active task, the early ones count as active."""
    if any(row.active for row in rows):
        return rows
    return [msgspec.structs.replace(row, active=True) if row.early else row for row in rows]


def exposed_ports(ports: Iterable[int]) -> tuple[int, ...]:
    """The value for `EndpointRow.exposed`."""
    valid = (port for port in ports if 0 < port < 65536)
    return tuple(sorted(valid, key=lambda port: (port not in ROUTER_PORTS, port))[:MAX_EXPOSED])


def listeners_of(row: EndpointRow) -> dict[str, tuple[int, str]]:
    """`Routing.listeners` as of the task's creation. It is empty for a task that is older than its service's routes."""
    first = {"": (row.web_port, row.web_protocol)} if row.web_protocol else {}
    return first | {name: (port, protocol) for name, port, protocol in row.web_listeners}


def default_port(row: EndpointRow, protocol: str) -> int:
    """The port to which routers connect if no label names one; 0 if the choice is open."""
    usual = HTTPS_PORT if protocol == "https" else HTTP_PORT
    ports = set(row.exposed) or {port.target for port in row.ports if port.protocol == "tcp"}
    if not ports or usual in ports:
        return usual
    return ports.pop() if len(ports) == 1 else 0


def web_ports(row: EndpointRow) -> set[int]:
    """The ports of all `listeners_of` the task."""
    return {port or default_port(row, protocol) for port, protocol in listeners_of(row).values()} - {0}
