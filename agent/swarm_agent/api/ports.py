"""POST /swarm-agent/v1/ports/TASK?port=NUMBER: a TCP connection to a port of a task on this host, for `swarm forward`.

A manager reaches this call on any node (remote.py). The connection begins in the task's network namespace, so the port
needs no publishing and the task no network.

Pitfall: servers trust clients on loopback. PostgreSQL's image asks them for no password. So the connection goes to the
task's own address, and to loopback only if the server listens nowhere else.
"""

from __future__ import annotations

import asyncio
import socket
from typing import Any

from swarm_agent.model.errors import BadRequest, Conflict, NotFound
from swarm_agent.system.netlink import socket_inside
from swarm_agent.worker import sockets

from .context import LocalContext
from .message import Upgrade

CONNECT_TIMEOUT = 5.0  # seconds
LOOPBACK = ("127.0.0.1", "::1")


async def connect(context: LocalContext) -> Upgrade:
    text = context.request.query.get("port", "")
    if not (text.isascii() and text.isdecimal() and len(text) <= 5 and 0 < int(text) < 2**16):
        raise BadRequest(f"invalid port {text!r}: write a number from 1 to 65535")
    port, worker = int(text), context.node.worker
    if worker is None or (task := worker.task(context.term)) is None:
        raise NotFound(f"this host has no task {context.term}")
    container = await context.get(f"/containers/{task.name}/json")
    pid = container["State"]["Pid"]
    if not pid:
        raise Conflict("the task does not run")
    own_namespace = pid if container["HostConfig"]["NetworkMode"] != "host" else None
    for address in _addresses(container):
        try:
            return Upgrade(await _connected(own_namespace, address, port))
        except TimeoutError:
            raise Conflict(f"the task does not accept a connection on port {port} in {CONNECT_TIMEOUT:g} s") from None
        except OSError:
            continue
    listening = ", ".join(map(str, sorted(sockets.listening(await sockets.snapshot(pid) or ()))))
    raise Conflict(f"nothing listens on TCP port {port}" + (f"; the task listens on {listening}" if listening else ""))


def _addresses(container: dict[str, Any]) -> list[str]:
    networks = container["NetworkSettings"]["Networks"] or {}
    return [*(network["IPAddress"] for network in networks.values() if network["IPAddress"]), *LOOPBACK]


async def _connected(pid: int | None, address: str, port: int) -> socket.socket:
    """Connect from the network namespace of a process, or else from the host's. Raises OSError."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    sock = await asyncio.to_thread(socket_inside, pid, family, socket.SOCK_STREAM) if pid else socket.socket(family)
    try:
        sock.setblocking(False)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        async with asyncio.timeout(CONNECT_TIMEOUT):
            await asyncio.get_running_loop().sock_connect(sock, (address, port))
    except BaseException:
        sock.close()
        raise
    return sock
