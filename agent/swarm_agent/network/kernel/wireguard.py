"""Manages the WireGuard link of this network namespace: this host's key, and the other hosts' keys and addresses.

The first agent after boot generates the private key. The key is in the kernel, in memory and in a file under /run,
never on disk. Layout: linux/wireguard.h. Blocking; runs in a worker thread.
"""

from __future__ import annotations

import base64
import errno
import functools
import secrets
import socket
import struct
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from swarm_agent.netlink import Fields, GenericSocket, NetlinkSocket, ip_bytes
from swarm_agent.network.plan.diff import Change, Remove
from swarm_agent.network.plan.names import WIREGUARD_LINK
from swarm_agent.network.plan.state import KernelState, WireGuard
from swarm_agent.pki.files import write_private

from . import links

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


def _text(key: bytes) -> str:
    return base64.b64encode(key).decode()


# --- this host's key --------------------------------------------------------------------------------------------------


def own_key(path: Path) -> bytes:
    """Read this host's private key from the file, or generate one and save it there."""
    with suppress(FileNotFoundError):
        kept = path.read_bytes()
        if len(kept) == KEY_SIZE:
            return kept
    fresh = secrets.token_bytes(KEY_SIZE)
    write_private(path, fresh)
    return fresh


def public_key(private: bytes) -> str:
    """The public key, in base64."""
    return _text(X25519PrivateKey.from_private_bytes(private).public_key().public_bytes_raw())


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


def read_device() -> tuple[str, int, dict[tuple[str, str], str]]:
    """Our link's public key, port and peers; all empty if it cannot be read.

    Peers map (link, public key) to the allowed address, or to "" unless there is exactly one.
    """
    try:
        with WireGuardSocket() as kernel:
            replies = kernel.call(_GET_DEVICE, {_IFNAME: WIREGUARD_LINK}, dump=True)  # long peer lists are split
    except OSError:
        return "", 0, {}
    peers = {}
    for peer in (peer for reply in replies for peer in reply.array(_PEERS)):
        allowed = peer.array(_PEER_ALLOWED)
        single = len(allowed) == 1 and allowed[0].number(_ALLOWED_LENGTH) == 32
        peers[WIREGUARD_LINK, _text(peer[_PEER_KEY])] = allowed[0].ip(_ALLOWED_ADDRESS) if single else ""
    return _text(replies[0][_PUBLIC_KEY]), replies[0].number(_LISTEN_PORT), peers


def observe(there: KernelState) -> None:
    """Add the key, port and peers, if `there` has our link."""
    if link := there.wireguards.get(WIREGUARD_LINK):
        key, port, there.wireguard_peers = read_device()
        there.wireguards[WIREGUARD_LINK] = replace(link, key=key, port=port)


def undisturbed(known: KernelState) -> bool:
    """Whether keys and peers are as planned. The kernel notifies only of changes to the link itself (watch.py)."""
    link = known.wireguards.get(WIREGUARD_LINK)
    return link is None or read_device() == (link.key, link.port, known.wireguard_peers)


def add(kernel: NetlinkSocket, wireguard: WireGuard, private: bytes) -> None:
    """Create our link with this host's private key. Raises OSError."""
    index = links.add_link(kernel, WIREGUARD_LINK, "wireguard", mtu=wireguard.mtu)
    configure({_PRIVATE_KEY: private, _LISTEN_PORT: struct.pack("=H", wireguard.port)})
    links.start_tunnel(kernel, index, wireguard.address)


def configure(fields: Fields) -> None:
    """Change our link. Raises OSError."""
    with WireGuardSocket() as kernel:
        kernel.call(_SET_DEVICE, {_IFNAME: WIREGUARD_LINK, **fields})


def encoded(operation: Change) -> Fields:
    """The attributes that carry out an operation on `wireguard_peers`."""
    key = base64.b64decode(operation.key[1])
    if isinstance(operation, Remove):
        return {_PEERS: {0: {_PEER_KEY: key, _PEER_FLAGS: _REMOVE}}}
    underlay, port = operation.value
    family, address = struct.pack("=H", socket.AF_INET), ip_bytes(underlay)
    peer: Fields = {
        _PEER_KEY: key,
        _PEER_FLAGS: _REPLACE_ALLOWED,
        _PEER_ENDPOINT: family + struct.pack(">H", port) + address + bytes(8),
        _PEER_ALLOWED: {0: {_ALLOWED_FAMILY: family, _ALLOWED_ADDRESS: address, _ALLOWED_LENGTH: bytes([32])}},
    }
    return {_PEERS: {0: peer}}
