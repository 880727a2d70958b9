"""Rows that nodes gossip. The data plane is derived from them and the cluster's networks.

Table "endpoint" (key: task id): how to reach a task. Table "peer" (key: network id): this host's attachment to a
cluster network. Only the owner writes its rows. The rows of a dead owner are hidden.
"""

from __future__ import annotations

from typing import Annotated

import msgspec

from .addresses import ip_of, mac_of
from .extensions import publish_addresses, publish_nodes
from .objects import Network, Task
from .specs import NetworkAttachmentConfig

ENDPOINTS = "endpoint"
PEERS = "peer"

PortNumber = Annotated[int, msgspec.Meta(ge=0, le=65535)]  # checked when a row is decoded


class PortRow(msgspec.Struct, frozen=True, array_like=True):
    protocol: str  # tcp, udp, sctp
    target: PortNumber
    published: PortNumber  # 0: not published
    mode: str  # ingress or host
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


class PeerRow(msgspec.Struct, frozen=True, array_like=True):
    network_id: str
    gateway: str  # this host's own address on the network
    mac: str  # the MAC of the host's bridge
    key: str = ""  # the host's public WireGuard key, base64; empty where its kernel has no WireGuard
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
    addresses = [
        AddressRow(
            network_id=attachment.network.id,
            ip=ip_of(address),
            mac=mac_of(address),
            vip=vips.get(attachment.network.id, ""),
            aliases=tuple(
                sorted({alias for one in attachment_configs(task, attachment.network) for alias in one.aliases})
            ),
        )
        for attachment in task.networks_attachments
        for address in attachment.addresses
        if ":" not in address  # IPv6 addresses are derived from IPv4 addresses (dualstack.py)
    ]
    bound, nodes = publish_addresses(task.service_labels), publish_nodes(task.service_labels)
    ports = [
        PortRow(
            port.protocol or "tcp", port.target_port, port.published_port, port.publish_mode or "ingress", port.name,
            bound, nodes,
        )
        for port in (endpoint.ports if endpoint is not None else [])
        if port.publish_mode != "host"
    ]  # fmt: skip
    return EndpointRow(
        task_id=task.id,
        service_id=task.service_id,
        service_name=task.service_name,
        slot=task.slot,
        container_id="",
        addresses=tuple(addresses),
        ports=tuple(ports),
    )
