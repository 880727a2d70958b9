"""Rows that nodes gossip. The data plane is derived from them and the cluster's networks.

Table "endpoint" (key: task id): where a task is reached. Table "peer" (key: network id): this host's attachment to a
cluster network. Only the owner writes its rows; those of a dead owner are hidden.
"""

from __future__ import annotations

import msgspec

ENDPOINTS = "endpoint"
PEERS = "peer"


class PortRow(msgspec.Struct, frozen=True, array_like=True):
    protocol: str  # tcp, udp, sctp
    target: int
    published: int  # 0: not published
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
