"""Manages the WireGuard link of this network namespace: this host's key, and the other hosts' keys and addresses.

The first agent after boot generates the private key. The key is in the kernel, in memory and in a file under /run,
never on disk. Layout: linux/wireguard.h. Blocking; runs in a worker thread.
"""

from __future__ import annotations

import base64
import errno
import functools
import ipaddress
import secrets
import socket
import struct
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from swarm_agent.netlink import GenericSocket, NetlinkSocket, attribute, attribute_map, attributes, integer, nested, u32
from swarm_agent.network.plan import operations as op
from swarm_agent.network.plan.names import WIREGUARD_LINK
from swarm_agent.network.plan.state import KernelState, WireGuard
from swarm_agent.pki.files import write_private

from . import links
from .netlink import Failure, is_failure

_GET_DEVICE, _SET_DEVICE = 0, 1
_IFNAME, _PRIVATE_KEY, _PUBLIC_KEY, _LISTEN_PORT, _PEERS = 2, 3, 4, 6, 8
_PEER_KEY, _PEER_FLAGS, _PEER_ENDPOINT, _PEER_ALLOWED = 1, 3, 4, 9
_ALLOWED_FAMILY, _ALLOWED_ADDRESS, _ALLOWED_LENGTH = 1, 2, 3
_REMOVE, _REPLACE_ALLOWED = 1, 2
_TRIAL_LINK = "swseal-try"
KEY_SIZE = 32


class WireGuardSocket(GenericSocket):
    """A generic netlink socket for WireGuard. Raises FileNotFoundError if the kernel has no WireGuard."""

    family = "wireguard"

    def set(self, link: str, body: bytes) -> None:
        """Raises OSError."""
        self.ask(self.message(_SET_DEVICE, _name(link) + body))

    def get(self, link: str) -> tuple[str, int, dict[tuple[str, str], str]]:
        """A link's public key, port and peers. Peers map (link, public key) to the allowed address, or to "" unless
        there is exactly one. Raises OSError."""
        key, port = b"", 0
        peers: dict[tuple[str, str], str] = {}
        for found in self.query(_GET_DEVICE, _name(link)):  # long peer lists are split
            key = found.get(_PUBLIC_KEY, key)
            port = integer(found[_LISTEN_PORT]) if _LISTEN_PORT in found else port
            for _, peer in attributes(found.get(_PEERS, b""), 0):
                parts = attribute_map(peer)
                allowed = [attribute_map(item) for _, item in attributes(parts.get(_PEER_ALLOWED, b""), 0)]
                only = allowed[0] if len(allowed) == 1 and allowed[0][_ALLOWED_LENGTH] == b"\x20" else None
                peers[link, _text(parts[_PEER_KEY])] = socket.inet_ntoa(only[_ALLOWED_ADDRESS][:4]) if only else ""
        return _text(key), port, peers


def _name(link: str) -> bytes:
    return attribute(_IFNAME, link.encode() + b"\0")


def _text(key: bytes) -> str:
    return base64.b64encode(key).decode()


# --- this host's key --------------------------------------------------------------------------------------------------


def own_key(path: Path | None) -> bytes:
    """Read this host's private key from the file, or generate one and save it there."""
    if path is not None:
        with suppress(FileNotFoundError):
            kept = path.read_bytes()
            if len(kept) == KEY_SIZE:
                return kept
    fresh = secrets.token_bytes(KEY_SIZE)
    if path is not None:
        write_private(path, fresh)
    return fresh


def public_key(private: bytes) -> str:
    """The public key, in base64."""
    public = X25519PrivateKey.from_private_bytes(private).public_key()
    return _text(public.public_bytes(Encoding.Raw, PublicFormat.Raw))


@functools.cache
def available() -> str:
    """Why WireGuard is unusable, or "" if it works. Tests this once by creating and removing a link."""
    if links.index_of(WIREGUARD_LINK):
        return ""
    with NetlinkSocket() as kernel:
        try:
            links.add_link(kernel, _TRIAL_LINK, "wireguard")
        except OSError as error:
            if error.errno == errno.EOPNOTSUPP:
                return "this host's kernel has no WireGuard"
            if error.errno != errno.EEXIST:
                return f"WireGuard: {error.strerror}"
        if links.index_of(_TRIAL_LINK):
            links.remove_link(kernel, _TRIAL_LINK)
    return ""


# --- reading and writing ----------------------------------------------------------------------------------------------


def observe() -> KernelState:
    """Our WireGuard link and its peers. A link that is down or cannot be read has no key."""
    index = links.index_of(WIREGUARD_LINK)
    if not index:
        return KernelState()
    with NetlinkSocket() as kernel:
        link = links.link(kernel, index)
        addresses = [found.cidr for found in links.addresses(kernel, socket.AF_INET) if found.link == index]
    try:
        with WireGuardSocket() as wireguard:
            key, port, peers = wireguard.get(WIREGUARD_LINK)
    except OSError:
        key, port, peers = "", 0, {}
    found = WireGuard(key if link.up else "", port, link.mtu, next(iter(addresses), ""))
    return KernelState(wireguards={WIREGUARD_LINK: found}, wireguard_peers=peers)


def undisturbed(wanted: KernelState) -> bool:
    """Whether keys and peers are as planned. The kernel notifies only of changes to the link itself (watch.py)."""
    try:
        for link, planned in wanted.wireguards.items():
            with WireGuardSocket() as wireguard:
                if wireguard.get(link) != (planned.key, planned.port, wanted.wireguard_peers):
                    return False
    except OSError:
        return False
    return True


def encoded(operation: op.Change) -> bytes:
    """The attributes that carry out an operation on `wireguard_peers`."""
    peer = attribute(_PEER_KEY, base64.b64decode(operation.key[1]))
    if isinstance(operation, op.Remove):
        peer += u32(_PEER_FLAGS, _REMOVE)
    else:
        underlay, port = operation.value
        address = ipaddress.IPv4Address(underlay).packed
        allowed = (
            attribute(_ALLOWED_FAMILY, struct.pack("=H", socket.AF_INET))
            + attribute(_ALLOWED_ADDRESS, address)
            + attribute(_ALLOWED_LENGTH, b"\x20")
        )
        endpoint = struct.pack("=H", socket.AF_INET) + struct.pack(">H", port) + address + bytes(8)
        peer += u32(_PEER_FLAGS, _REPLACE_ALLOWED)
        peer += attribute(_PEER_ENDPOINT, endpoint)
        peer += nested(_PEER_ALLOWED, nested(0, allowed))
    return nested(_PEERS, nested(0, peer))


def execute(operations: Iterable[op.Change], private: bytes) -> list[Failure]:
    """Carry out operations in order; returns those that failed. `private`: this host's key."""
    failures: list[Failure] = []
    for operation in operations:
        try:
            if isinstance(operation, op.Set) and operation.table == "wireguards":
                _add(operation.key, operation.value, private)
                continue
            with WireGuardSocket() as wireguards:
                wireguards.set(operation.key[0], encoded(operation))
        except OSError as error:
            if is_failure(operation, error.errno):
                failures.append(Failure(operation, f"WireGuard: {error}"))
    return failures


def _add(name: str, wireguard: WireGuard, private: bytes) -> None:
    with NetlinkSocket() as kernel:
        index = links.add_link(kernel, name, "wireguard", mtu=wireguard.mtu)
        with WireGuardSocket() as link:
            port = attribute(_LISTEN_PORT, struct.pack("=H", wireguard.port))
            link.set(name, attribute(_PRIVATE_KEY, private) + port)
        links.set_address(kernel, index, wireguard.address, scope=links.SCOPE_LINK)
        links.set_link_up(kernel, index)
