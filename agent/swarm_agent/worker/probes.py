"""Asks a port whether it answers, as a client in a container or on this host would. A move from Compose compares that.

A probe opens a connection. It sends a request only if it is told that the port speaks HTTP or DNS.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Literal

import msgspec
from dnslib import QTYPE, RCODE, DNSError, DNSRecord

from swarm_agent.model.network.addresses import is_ipv4
from swarm_agent.system import resolvers
from swarm_agent.system.netlink import socket_inside

from .engine_calls import Container

SILENT, OPEN = 0, 1  # the results beside an HTTP status
CONNECT_SECONDS, ANSWER_SECONDS = 2.0, 10.0
CLOSE_SECONDS = 0.3  # within which the engine's proxy closes a connection that it cannot pass on
UNKNOWN_NAME = "swarm-move-check.invalid"  # a forwarder passes it on, and a resolver denies it without asking others

_Opener = Callable[[int, int], socket.socket]
"""Creates a socket of a family and a type, in some network namespace."""


class PortProbe(msgspec.Struct, frozen=True, rename="pascal"):
    """`source` is the container that asks; "" for this host. `name` is also the Host header."""

    name: str
    port: int
    protocol: Literal["tcp", "http", "dns"]
    source: str = ""


async def probe_inside(probe: PortProbe, container: Container) -> int:
    """Return the result for a client in a running container, which resolves the name as its programs do."""
    opener = partial(socket_inside, container.state.pid)
    servers = await asyncio.to_thread(resolvers.of_file, Path(container.resolver_file))
    try:
        address = probe.name if is_ipv4(probe.name) else await _resolve(opener, servers, probe.name)
        return await _ask(opener, probe, address) if address else SILENT
    except (OSError, DNSError, UnicodeError):
        return SILENT


async def probe_published(probe: PortProbe, addresses: Sequence[str]) -> int:
    """Return the result at the first of this host's addresses that answers."""
    for address in filter(is_ipv4, addresses):
        try:
            if result := await _ask(socket.socket, probe, address):
                return result
        except (OSError, DNSError):
            continue
    return SILENT


async def _connect(opener: _Opener, kind: int, address: str, port: int) -> socket.socket:
    link = await asyncio.to_thread(opener, socket.AF_INET, kind)
    try:
        link.setblocking(False)
        async with asyncio.timeout(CONNECT_SECONDS):
            await asyncio.get_running_loop().sock_connect(link, (address, port))
    except BaseException:
        link.close()
        raise
    return link


async def _exchange(link: socket.socket, request: bytes, seconds: float) -> bytes | None:
    """Return the first bytes of the answer; None if there are none in time."""
    loop = asyncio.get_running_loop()
    if request:
        await loop.sock_sendall(link, request)
    try:
        async with asyncio.timeout(seconds):
            return await loop.sock_recv(link, 4096)
    except TimeoutError:
        return None


async def _query(opener: _Opener, address: str, port: int, name: str) -> DNSRecord | None:
    with await _connect(opener, socket.SOCK_DGRAM, address, port) as link:
        answer = await _exchange(link, bytes(DNSRecord.question(name).pack()), CONNECT_SECONDS)
    return DNSRecord.parse(answer) if answer else None


async def _resolve(opener: _Opener, servers: Sequence[str], name: str) -> str:
    answer = await _query(opener, servers[0], 53, name) if servers else None
    return next((str(record.rdata) for record in (answer.rr if answer else ()) if record.rtype == QTYPE.A), "")


async def _ask(opener: _Opener, probe: PortProbe, address: str) -> int:
    if probe.protocol == "dns":
        answer = await _query(opener, address, probe.port, UNKNOWN_NAME)
        return OPEN if answer is not None and answer.header.rcode in (RCODE.NOERROR, RCODE.NXDOMAIN) else SILENT
    with await _connect(opener, socket.SOCK_STREAM, address, probe.port) as link:
        greeting = await _exchange(link, b"", CLOSE_SECONDS)
        if greeting == b"" and address.startswith("127."):
            return SILENT
        if probe.protocol == "tcp" or greeting is not None:  # an HTTP server never speaks first
            return OPEN
        request = f"GET / HTTP/1.1\r\nHost: {probe.name}:{probe.port}\r\nUser-Agent: swarm-move-check\r\n"
        reply = await _exchange(link, f"{request}Connection: close\r\n\r\n".encode(), ANSWER_SECONDS) or b""
    status = reply[9:12]
    return int(status) if reply.startswith(b"HTTP/1.") and status.isdigit() else OPEN
