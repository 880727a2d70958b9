"""Sends the probes and collects what has arrived. Nothing here blocks, and no arrival wakes the agent.

The peer's kernel answers each probe, so a slow or stopped agent there makes no difference.

    the mesh    a padded ARP probe (RFC 5227) for the address that each host has on that link. iptables does not see
                ARP, and without a sender address it leaves no neighbour entry. The answer is small.
    a network   a ping to the peer's address there. These links answer ARP themselves, so ARP would test nothing.
    a knock     a TCP connection to the peer's gossip port. A refusal proves the link as well.
"""

from __future__ import annotations

import array
import contextlib
import errno
import secrets
import socket
import struct
from collections.abc import Iterator, Mapping, Sequence

from swarm_agent.model.network.addresses import ip_of
from swarm_agent.network.plan.names import MESH_ADDRESS, MESH_LINK, mesh_mac
from swarm_agent.system.netlink import mac_bytes

from .rows import PathKind
from .targets import SMALL, PathTarget
from .watch import PathKey, PathProbe, ProbeResults

DRAIN = 256  # packets that one round reads from a socket

_ARP, _REQUEST, _REPLY = 0x0806, 1, 2
_ARP_PACKET = struct.Struct("!HHBBH6s4s6s4s")
_OPERATION = 6  # its offset
_ECHO, _ECHO_REPLY, _IP_HEADER = 8, 0, 20
_ECHO_HEADER = struct.Struct("!BBHHH")
_ECHO_ID, _ECHO_SEQUENCE = _IP_HEADER + 4, _IP_HEADER + 6
_OUR_SEQUENCE = 0x7377  # tells the other hosts' probes from users' pings
_ATTACH_FILTER = 26
_LOAD_16_BITS, _JUMP_IF_EQUAL, _RETURN = 0x28, 0x15, 0x06  # linux/bpf_common.h


class ProbeSockets:
    """The sockets of one host. `underlay` is its address on the data path."""

    def __init__(self, underlay: str, knock_port: int) -> None:
        self._knock_port = knock_port
        mesh_ip = socket.inet_aton(ip_of(MESH_ADDRESS))
        self._request = _ARP_PACKET.pack(1, 0x0800, 6, 4, _REQUEST, mac_bytes(mesh_mac(underlay)), b"", b"", mesh_ip)
        self._echo_id = secrets.randbits(16)
        self._targets: Mapping[PathKey, PathTarget] = {}
        self._by_source: dict[str, PathKey] = {}  # by the peer's MAC on the mesh, or its address on a network
        self._sockets: dict[PathKind, socket.socket] = {}
        self._mesh_index = 0
        self._listens = False
        self._knocks: dict[PathKey, socket.socket] = {}

    def aim(self, targets: Mapping[PathKey, PathTarget]) -> None:
        self._targets = targets
        self._by_source = {target.gateway or mesh_mac(target.underlay): path for path, target in targets.items()}

    def close(self) -> None:
        for opened in (self._sockets, self._knocks):
            while opened:
                opened.popitem()[1].close()

    def send(self, probes: Sequence[PathProbe], *, listen: bool) -> None:
        """Raises OSError if a socket cannot be opened. A packet that the kernel refuses counts as lost.

        `listen`: also receive the peers' probes. Otherwise the kernel keeps them from the agent, however many come."""
        self._open({probe.path.tunnel for probe in probes}, listen=listen)
        for path, full, knock in probes:
            target = self._targets[path]
            size = target.size if full else SMALL
            with contextlib.suppress(OSError):
                if path.tunnel is PathKind.MESH:
                    to = (MESH_LINK, _ARP, 0, 0, mac_bytes(mesh_mac(target.underlay)))
                    self._sockets[path.tunnel].sendto(self._request.ljust(size, b"\0"), to)
                else:
                    self._sockets[path.tunnel].sendto(self._echo(size), (target.gateway, 0))
            if knock:
                self._knocks[path] = socket.socket(socket.AF_INET, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
                self._knocks[path].connect_ex((target.underlay, self._knock_port))

    def receive(self) -> ProbeResults:
        answered, heard = set(), dict[PathKey, bool]()
        for source, is_answer, size in (*self._from_mesh(), *self._from_networks()):
            if (path := self._by_source.get(source)) is None:
                continue
            if is_answer:
                answered.add(path)
            else:
                heard[path] = heard.get(path, False) or size > SMALL
        knocks, self._knocks = self._knocks, {}
        return ProbeResults(answered, [path for path, knock in knocks.items() if _ends_answered(knock)], heard)

    def _from_mesh(self) -> Iterator[tuple[str, bool, int]]:
        for packet, _ in self._read(PathKind.MESH):
            if len(packet) >= _ARP_PACKET.size:
                *_, operation, sender, _, _, _ = _ARP_PACKET.unpack_from(packet)
                yield sender.hex(":"), operation == _REPLY, len(packet)

    def _from_networks(self) -> Iterator[tuple[str, bool, int]]:
        for packet, source in self._read(PathKind.NETWORK):
            kind, _, _, echo_id, _ = _ECHO_HEADER.unpack_from(packet, _IP_HEADER)  # the filter has read that far
            if kind == _ECHO or (kind, echo_id) == (_ECHO_REPLY, self._echo_id):
                yield source, kind == _ECHO_REPLY, len(packet)

    def _read(self, tunnel: PathKind) -> Iterator[tuple[bytes, str]]:
        for _ in range(DRAIN if tunnel in self._sockets else 0):
            try:
                packet, sender = self._sockets[tunnel].recvfrom(2 * SMALL)  # enough to tell the two sizes apart
            except BlockingIOError:
                return
            except OSError:  # the link was down; the next read works
                continue
            yield packet, sender[0]

    def _echo(self, size: int) -> bytes:
        total = (_ECHO << 8) + self._echo_id + _OUR_SEQUENCE  # the padding adds nothing to the checksum
        checksum = 0xFFFF - total % 0xFFFF
        return _ECHO_HEADER.pack(_ECHO, 0, checksum, self._echo_id, _OUR_SEQUENCE).ljust(size - _IP_HEADER, b"\0")

    def _open(self, tunnels: set[PathKind], *, listen: bool) -> None:
        new = tunnels - self._sockets.keys()
        if PathKind.MESH in new:
            self._sockets[PathKind.MESH] = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
            self._mesh_index = 0
        if PathKind.NETWORK in new:
            kind = socket.SOCK_RAW | socket.SOCK_NONBLOCK
            self._sockets[PathKind.NETWORK] = socket.socket(socket.AF_INET, kind, socket.IPPROTO_ICMP)
        if new or listen != self._listens:
            self._listens = listen
            answers = {PathKind.MESH: (_OPERATION, _REPLY), PathKind.NETWORK: (_ECHO_ID, self._echo_id)}
            probes = {PathKind.MESH: (_OPERATION, _REQUEST), PathKind.NETWORK: (_ECHO_SEQUENCE, _OUR_SEQUENCE)}
            for tunnel, opened in self._sockets.items():
                _accept_only(opened, [answers[tunnel], probes[tunnel]] if listen else [answers[tunnel]])
        if PathKind.MESH in tunnels:
            with contextlib.suppress(OSError):  # the reconciler restores the link, with another index
                if (index := socket.if_nametoindex(MESH_LINK)) != self._mesh_index:
                    self._sockets[PathKind.MESH].bind((MESH_LINK, _ARP))
                    self._mesh_index = index


def _ends_answered(knock: socket.socket) -> bool:
    """Close the connection. Returns whether the peer has accepted or refused it."""
    with knock:
        if knock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) in (errno.ECONNREFUSED, errno.ECONNRESET):
            return True
        try:
            knock.getpeername()
        except OSError:
            return False
        return True


def _accept_only(opened: socket.socket, matches: Sequence[tuple[int, int]]) -> None:
    """Let the kernel drop each packet that has none of these 16-bit values at its offset."""
    program = []
    for offset, value in matches:
        program += [(_LOAD_16_BITS, 0, 0, offset), (_JUMP_IF_EQUAL, 0, 1, value), (_RETURN, 0, 0, 0xFFFF)]
    program.append((_RETURN, 0, 0, 0))
    code = array.array("B", b"".join(struct.pack("HBBI", *instruction) for instruction in program))
    opened.setsockopt(socket.SOL_SOCKET, _ATTACH_FILTER, struct.pack("HP", len(program), code.buffer_info()[0]))
