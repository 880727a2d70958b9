"""Finds the processes that listen on given ports of this host. Blocking.

The tables' layout: Documentation/networking/proc_net_tcp.rst of Linux. They name a socket's inode. Only a walk through
the open files of all processes leads from there to a process, so it is made only if a port is taken.
"""

from __future__ import annotations

import contextlib
import ipaddress
import struct
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from pathlib import Path

from swarm_agent.model.host.survey import BoundPort

PROC = Path("/proc")
TABLES = PROC / "self/net"
_SERVING = {"tcp": "0A", "udp": "07"}  # the states of a TCP server, and of an unconnected UDP socket


@dataclass(frozen=True, slots=True)
class SocketOwner:
    """It is empty for a socket of the kernel."""

    pid: int = 0
    name: str = ""
    cgroups: str = ""  # they name its systemd unit or its container's id


def find_listeners(ports: Collection[str]) -> dict[BoundPort, SocketOwner]:
    """Return who listens on these ports, which are written as 80/tcp."""
    sockets: dict[str, BoundPort] = {}
    for protocol in _SERVING.keys() & {port.partition("/")[2] for port in ports}:
        sockets |= {link: port for link, port in list_sockets(protocol, TABLES) if str(port) in ports}
    owners = _find_owners(sockets) if sockets else {}
    return {port: owners.get(link, SocketOwner()) for link, port in sockets.items()}


def normalize_address(text: str) -> str:
    """Return "" for an address that stands for all, and an IPv4 address in its own form."""
    address = ipaddress.ip_address(text or "::")
    address = getattr(address, "ipv4_mapped", None) or address
    return "" if address.is_unspecified else str(address)


def list_sockets(protocol: str, tables: Path) -> Iterator[tuple[str, BoundPort]]:
    """Yield each server's socket with the name that it has among a process's open files."""
    for table in filter(Path.exists, (tables / protocol, tables / f"{protocol}6")):  # a kernel may lack IPv6
        with table.open(encoding="ascii") as lines:
            for columns in map(str.split, lines):
                if columns[3] == _SERVING[protocol]:
                    address, _, number = columns[1].partition(":")
                    yield f"socket:[{columns[9]}]", BoundPort(int(number, 16), protocol, parse_address(address))


def parse_address(text: str) -> str:
    """The kernel prints each 4 bytes as a number in the host's byte order."""
    words = (struct.pack("=I", int(text[start : start + 8], 16)) for start in range(0, len(text), 8))
    return normalize_address(str(ipaddress.ip_address(b"".join(words))))


def _find_owners(links: Collection[str]) -> dict[str, SocketOwner]:
    owners: dict[str, SocketOwner] = {}
    for process in PROC.glob("[0-9]*"):
        with contextlib.suppress(OSError):  # the process has ended
            for link in _list_open_files(process):
                if link in links and link not in owners:
                    name, cgroups = ((process / file).read_text(errors="replace") for file in ("comm", "cgroup"))
                    owners[link] = SocketOwner(int(process.name), name.strip(), cgroups)
    return owners


def _list_open_files(process: Path) -> Iterator[str]:
    for descriptor in (process / "fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            yield str(descriptor.readlink())
