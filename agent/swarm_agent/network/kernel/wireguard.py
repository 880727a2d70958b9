"""Manages the WireGuard link of this network namespace: this host's key, and the other hosts' keys and addresses.

The kernel runs the link if it can, and else wireguard-go (wireguard_go.py). Both follow the same plan.

The first agent after boot generates the private key. The key is in memory and in a file under /run. Only a router
has it on disk, encrypted (router/sealed.py).

Layout: linux/wireguard.h. Blocking; runs in a worker thread.
"""

from __future__ import annotations

import base64
import errno
import functools
import secrets
import socket
import struct
import sys
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from swarm_agent.network.plan.diff import Change, Remove
from swarm_agent.network.plan.names import WIREGUARD_LINK
from swarm_agent.network.plan.state import KernelState, WireGuard
from swarm_agent.pki.files import write_private
from swarm_agent.system.netlink import Fields, GenericSocket, NetlinkSocket, ip_bytes

from . import links, wireguard_go

_GET_DEVICE, _SET_DEVICE = 0, 1
_IFNAME, _PRIVATE_KEY, _PUBLIC_KEY, _LISTEN_PORT, _PEERS = 2, 3, 4, 6, 8
_PEER_KEY, _PEER_FLAGS, _PEER_ENDPOINT, _PEER_KEEPALIVE, _PEER_HANDSHAKE, _PEER_ALLOWED = 1, 3, 4, 5, 6, 9
_ALLOWED_FAMILY, _ALLOWED_ADDRESS, _ALLOWED_LENGTH = 1, 2, 3
_REMOVE, _REPLACE_ALLOWED = 1, 2
_TEST_LINK = "swseal-try"
KEY_SIZE = 32
KERNEL, PROGRAM = "kernel", "wireguard-go"
KEEPALIVE = 25
"""Seconds between packets to an idle peer. They keep a session alive, so its absence shows a closed path."""
SESSION = 180  # seconds after a handshake until WireGuard refuses its keys


class WireGuardSocket(GenericSocket):
    """A generic netlink socket for WireGuard. Raises FileNotFoundError if the kernel has no WireGuard."""

    family = "wireguard"


def _text(key: bytes) -> str:
    return base64.b64encode(key).decode()


# --- this host's key --------------------------------------------------------------------------------------------------


def kept_key(path: Path) -> bytes:
    """The private key that this host has used since its boot, or b""."""
    with suppress(FileNotFoundError):
        kept = path.read_bytes()
        if len(kept) == KEY_SIZE:
            return kept
    return b""


def own_key(path: Path) -> bytes:
    """Read this host's private key from the file, or generate one and save it there."""
    if kept := kept_key(path):
        return kept
    fresh = secrets.token_bytes(KEY_SIZE)
    write_private(path, fresh)
    return fresh


def public_key(private: bytes) -> str:
    """The public key, in base64."""
    return _text(X25519PrivateKey.from_private_bytes(private).public_key().public_bytes_raw())


def available() -> str:
    """Why WireGuard is unusable, or "" if it works."""
    if (of_kernel := _kernel_lacks()) and (of_program := wireguard_go.lacking()):
        return f"{of_kernel}, and {of_program}"
    return ""


@functools.cache
def _kernel_lacks() -> str:
    """Why the kernel's WireGuard is unusable, or "". Tests this once by creating and removing a link."""
    if _driver() == KERNEL:
        return ""
    with NetlinkSocket() as kernel:
        try:
            links.add_link(kernel, _TEST_LINK, "wireguard")
        except OSError as error:
            if error.errno == errno.EOPNOTSUPP:
                return "this host's kernel has no WireGuard"
            if error.errno != errno.EEXIST:
                return f"WireGuard: {error.strerror}"
        if links.index_of(_TEST_LINK):
            links.remove_link(kernel, _TEST_LINK)
    return ""


def _driver() -> str:
    """What runs our link now; "" if there is none."""
    with suppress(OSError), NetlinkSocket() as kernel:
        if index := links.index_of(WIREGUARD_LINK):
            return {"wireguard": KERNEL, "tun": PROGRAM}.get(links.get_link(kernel, index).kind, "")
    return ""


# --- reading ----------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class WireGuardPeer:
    """`allowed`: the subnets from which it may send. `handshake`: the time of the last one, 0 before the first."""

    key: str
    allowed: Sequence[str]
    keepalive: int
    handshake: int

    @property
    def address(self) -> str:
        """Its host's address, or "" if the peer is not as we set it."""
        is_ours = len(self.allowed) == 1 and self.allowed[0].endswith("/32") and self.keepalive == KEEPALIVE
        return self.allowed[0].removesuffix("/32") if is_ours else ""


@dataclass(frozen=True, slots=True)
class WireGuardDevice:
    """Our link as it was read; empty if it cannot be read. `key` is public."""

    driver: str = ""
    key: str = ""
    port: int = 0
    peers: Sequence[WireGuardPeer] = ()

    @property
    def addresses(self) -> dict[tuple[str, str], str]:
        """The peers as in `KernelState.wireguard_peers`."""
        return {(WIREGUARD_LINK, peer.key): peer.address for peer in self.peers}

    def heard(self, now: float) -> set[str]:
        """The addresses of the hosts with which this one has a valid session. `now`: seconds since the epoch."""
        return {peer.address for peer in self.peers if now - peer.handshake < SESSION}


def read_device() -> WireGuardDevice:
    """Read our link from whatever runs it."""
    with suppress(OSError):
        if driver := _driver():
            return _read_kernel() if driver == KERNEL else _read_program()
    return WireGuardDevice()


def _read_kernel() -> WireGuardDevice:
    with WireGuardSocket() as kernel:
        replies = kernel.call(_GET_DEVICE, {_IFNAME: WIREGUARD_LINK}, dump=True)  # long peer lists are split
    peers: dict[str, WireGuardPeer] = {}
    for peer in (peer for reply in replies for peer in reply.array(_PEERS)):
        key = _text(peer[_PEER_KEY])
        allowed = [f"{one.ip(_ALLOWED_ADDRESS)}/{one.number(_ALLOWED_LENGTH)}" for one in peer.array(_PEER_ALLOWED)]
        if key in peers:  # the split fell inside this peer, and the second part has only addresses
            peers[key] = replace(peers[key], allowed=[*peers[key].allowed, *allowed])
        else:
            seconds = int.from_bytes(peer[_PEER_HANDSHAKE][:8], sys.byteorder)
            peers[key] = WireGuardPeer(key, allowed, peer.number(_PEER_KEEPALIVE), seconds)
    return WireGuardDevice(KERNEL, _text(replies[0][_PUBLIC_KEY]), replies[0].number(_LISTEN_PORT), [*peers.values()])


def _read_program() -> WireGuardDevice:
    sections: list[list[tuple[str, str]]] = [[]]
    for name, value in wireguard_go.read():
        if name == "public_key":
            sections.append([])
        sections[-1].append((name, value))
    peers = []
    for section in sections[1:]:
        values = dict(section)
        peer_key = _text(bytes.fromhex(values["public_key"]))
        allowed = [value for name, value in section if name == "allowed_ip"]
        keepalive = int(values.get("persistent_keepalive_interval", 0))
        handshake = int(values.get("last_handshake_time_sec", 0))
        peers.append(WireGuardPeer(key=peer_key, allowed=allowed, keepalive=keepalive, handshake=handshake))
    own = dict(sections[0])
    key = public_key(bytes.fromhex(own["private_key"])) if "private_key" in own else ""
    return WireGuardDevice(PROGRAM, key, int(own.get("listen_port", 0)), peers)


def observe(there: KernelState) -> None:
    """Add the key, port and peers, if `there` has our link."""
    if link := there.wireguards.get(WIREGUARD_LINK):
        device = read_device()
        there.wireguard_peers = device.addresses
        there.wireguards[WIREGUARD_LINK] = replace(link, key=device.key, port=device.port)


def undisturbed(known: KernelState) -> bool:
    """Whether keys and peers are as planned. The kernel notifies only of changes to the link itself (watch.py)."""
    link = known.wireguards.get(WIREGUARD_LINK)
    if link is None:
        return True
    device = read_device()
    return (device.key, device.port, device.addresses) == (link.key, link.port, known.wireguard_peers)


# --- writing ----------------------------------------------------------------------------------------------------------


def add(kernel: NetlinkSocket, wireguard: WireGuard, private: bytes) -> None:
    """Create our link with this host's private key. Raises OSError."""
    if _kernel_lacks():
        wireguard_go.start()
        index = socket.if_nametoindex(WIREGUARD_LINK)
        links.set_mtu(kernel, index, wireguard.mtu)
        links.start_tunnel(kernel, index, wireguard.address)  # first, or a port in use would cause no error
        wireguard_go.write([("private_key", private.hex()), ("listen_port", wireguard.port)])
    else:
        index = links.add_link(kernel, WIREGUARD_LINK, "wireguard", mtu=wireguard.mtu)
        _configure({_PRIVATE_KEY: private, _LISTEN_PORT: struct.pack("=H", wireguard.port)})
        links.start_tunnel(kernel, index, wireguard.address)


def change_peer(operation: Change) -> None:
    """Carry out an operation on `wireguard_peers`. Raises OSError."""
    driver = _driver()
    if driver == KERNEL:
        _configure(encoded(operation))
    elif driver == PROGRAM:
        wireguard_go.write(_settings(operation))
    else:
        raise OSError(errno.ENODEV, f"this host has no link {WIREGUARD_LINK}")


def _configure(fields: Fields) -> None:
    with WireGuardSocket() as kernel:
        kernel.call(_SET_DEVICE, {_IFNAME: WIREGUARD_LINK, **fields})


def _settings(operation: Change) -> list[wireguard_go.Setting]:
    """Like `encoded`, for wireguard-go."""
    peer = ("public_key", base64.b64decode(operation.key[1]).hex())
    if isinstance(operation, Remove):
        return [peer, ("remove", "true")]
    underlay, port = operation.value
    return [
        peer,
        ("endpoint", f"{underlay}:{port}"),
        ("replace_allowed_ips", "true"),
        ("allowed_ip", f"{underlay}/32"),
        ("persistent_keepalive_interval", KEEPALIVE),
    ]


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
        _PEER_KEEPALIVE: struct.pack("=H", KEEPALIVE),
        _PEER_ALLOWED: {0: {_ALLOWED_FAMILY: family, _ALLOWED_ADDRESS: address, _ALLOWED_LENGTH: bytes([32])}},
    }
    return {_PEERS: {0: peer}}
