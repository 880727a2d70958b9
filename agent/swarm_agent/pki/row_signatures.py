"""The leader's signatures on rows that nodes gossip, so that nobody can claim addresses, VIPs or ports of others.

All hosts share the key that encrypts gossip, so that key does not prove who wrote a row. The leader signs what it has
assigned to a node: a task's names, addresses, VIPs and published ports, and the node's address on each network, its
address on the data path and its WireGuard key. The node sends the signature with the row. Other hosts get the public
key in their session with the leader.

Fields that change while a task runs are not signed, such as its MAC address and whether it accepts new connections.
"""

from __future__ import annotations

import base64
from functools import lru_cache

import msgspec
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from msgspec.structs import replace

from swarm_agent.model.network.rows import EndpointRow, PeerRow
from swarm_agent.model.transfers import Ticket

_encode = msgspec.msgpack.Encoder().encode


def new_key() -> str:
    """A private key, base64."""
    return base64.b64encode(Ed25519PrivateKey.generate().private_bytes_raw()).decode()


@lru_cache(maxsize=4)
def _private(key: str) -> Ed25519PrivateKey:
    return Ed25519PrivateKey.from_private_bytes(base64.b64decode(key))


@lru_cache(maxsize=4)
def _public(key: str) -> Ed25519PublicKey:
    return Ed25519PublicKey.from_public_bytes(base64.b64decode(key))


@lru_cache(maxsize=4)
def public_key(key: str) -> str:
    """The public half of a private key, base64."""
    return base64.b64encode(_private(key).public_key().public_bytes_raw()).decode()


def sign(key: str, owner: str, row: EndpointRow | PeerRow) -> bytes:
    """The signature that lets the node `owner` announce the row. `key`: the private one."""
    return _private(key).sign(_signed_part(owner, row))


def is_signed(key: str, owner: str, row: EndpointRow | PeerRow) -> bool:
    """Whether the leader let the node `owner` announce the row. `key`: the public one. A task without addresses claims
    nothing and needs no signature."""
    if isinstance(row, EndpointRow) and not row.addresses:
        return True
    return _verify(key, row.signature, _signed_part(owner, row))


def sign_member(key: str, node_id: str, address: str) -> bytes:
    """The signature that lets a node take part in gossip from this address."""
    return _private(key).sign(_encode(("member", node_id, address)))


@lru_cache(maxsize=1 << 14)  # gossip mentions the same members again and again
def is_member(key: str, node_id: str, address: str, signature: bytes) -> bool:
    """Whether the leader let the node take part in gossip from this address. `key`: the public one."""
    return _verify(key, signature, _encode(("member", node_id, address)))


def sign_ticket(key: str, ticket: Ticket) -> Ticket:
    """The ticket with the leader's signature. `key`: the private one."""
    return replace(ticket, signature=_private(key).sign(_ticket_part(ticket)))


def is_ticket(key: str, ticket: Ticket) -> bool:
    """Whether the leader signed the ticket. `key`: the public one."""
    return _verify(key, ticket.signature, _ticket_part(ticket))


def _ticket_part(ticket: Ticket) -> bytes:
    return _encode((ticket.kind, ticket.node_id, ticket.subject, ticket.expires))


def _verify(key: str, signature: bytes, data: bytes) -> bool:
    try:
        _public(key).verify(signature, data)
    except InvalidSignature:
        return False
    return True


def _signed_part(owner: str, row: EndpointRow | PeerRow) -> bytes:
    if isinstance(row, PeerRow):
        return _encode(("peer", owner, row.network_id, row.gateway, row.mac, row.key, row.underlay, row.source))
    service = bool(row.service_id)  # a plain container chooses its own names, so they are not signed
    addresses = [(one.network_id, one.ip, one.vip, one.aliases if service else ()) for one in row.addresses]
    ports = [port for port in row.ports if port.mode != "host"]
    return _encode(("endpoint", owner, row.task_id, row.service_id, row.service_name, row.slot, addresses, ports))
