"""The ports at which this host's programs listen. A published port would take their traffic."""

from __future__ import annotations

import ipaddress
from collections.abc import Collection
from pathlib import Path

from swarm_agent.access.references import is_reserved
from swarm_agent.system.listeners import TABLES, list_sockets
from swarm_agent.worker import sockets

MAX_PORTS = 1000


def listening(tables: Path = TABLES) -> set[str]:
    """Each as NUMBER/PROTOCOL, except those on loopback. It blocks."""
    udp = _read(tables, "udp")
    return {f"{port}/tcp" for port in _tcp_ports(tables)} | {f"{port}/udp" for port in udp}


def _tcp_ports(tables: Path) -> set[int]:
    """Each TCP table walks the kernel's whole hash of connections, which takes milliseconds even if it is empty."""
    try:
        with sockets.Probe() as probe:
            return sockets.listening(probe.servers())
    except OSError:  # the kernel has no sock_diag
        return _read(tables, "tcp")


def _read(tables: Path, protocol: str) -> set[int]:
    bound = (port for _link, port in list_sockets(protocol, tables))
    return {port.number for port in bound if not ipaddress.ip_address(port.address or "::").is_loopback}


def reported(now: Collection[str], before: Collection[str], of_tasks: Collection[str]) -> list[str]:
    """`before` is the previous look. A UDP port must be in both, because a client's socket looks like a server's.
    The managers know the ports `of_tasks` and the reserved ones, and each change of the report is a write."""
    lasting = (it for it in now if it not in of_tasks and (it.endswith("/tcp") or it in before))
    news = (it for it in lasting if not is_reserved(_number(it)))
    return sorted(news, key=lambda it: (it.endswith("/udp"), _number(it)))[:MAX_PORTS]


def _number(port: str) -> int:
    return int(port.partition("/")[0])
