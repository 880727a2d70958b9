"""What the agent does with TCP connections to tasks: it tests the routed port, and it aborts connections to dead hosts.

Layout: linux/inet_diag.h, linux/sock_diag.h.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import struct
from collections.abc import Iterable, Mapping, Sequence

from swarm_agent.model.routes import PORT
from swarm_agent.netlink import Message, NetlinkSocket

from .plan import Server

log = logging.getLogger(__name__)

CONNECT_TIMEOUT = 3.0  # seconds
TRIED = 3  # tasks of one service in each test

_BY_FAMILY, _DESTROY = 20, 21
_OPEN = 1 << 1 | 1 << 2  # ESTABLISHED, SYN_SENT
_REQUEST = struct.pack("=BBBBI", socket.AF_INET, socket.IPPROTO_TCP, 0, 0, _OPEN)
_SOCKET_ID = slice(4, 52)
_ENDS = struct.Struct("!6xH4s12x4s")  # remote port, local address, remote address


class _Diagnostics(NetlinkSocket):
    protocol = 4  # NETLINK_SOCK_DIAG, which Python does not name


def abort(servers: Iterable[Server]) -> None:
    """Abort this host's connections to the servers. Blocking.

    A dead host sends no reset, so requests would wait for minutes. HAProxy's own `shutdown sessions` would drop their
    clients too. After an abort by the kernel, HAProxy repeats the safe requests on another task.
    """
    ends = {(one.port, socket.inet_aton(one.source), socket.inet_aton(one.address)) for one in servers}
    try:
        with _Diagnostics() as link:
            found = [body for body in link.dump(_BY_FAMILY, _REQUEST + bytes(48)) if _ENDS.unpack_from(body) in ends]
            for error in link.send([Message(_DESTROY, 0, _REQUEST + body[_SOCKET_ID]) for body in found]):
                if error is not None and not isinstance(error, FileNotFoundError):
                    raise error
    except OSError as error:
        log.warning("cannot abort connections to a dead host, so its requests wait for a timeout: %s", error)


class PortTests:
    """Finds the services whose tasks accept no connection on the routed port. A service is tested until one of its
    present tasks has accepted one."""

    def __init__(self) -> None:
        self.problems: dict[str, str] = {}
        self._passed: set[Server] = set()

    async def run(self, services: Mapping[str, Sequence[Server]]) -> None:
        self._passed &= {server for servers in services.values() for server in servers}
        due = {id_: servers for id_, servers in services.items() if servers and self._passed.isdisjoint(servers)}
        results = await asyncio.gather(*(self._test(servers) for servers in due.values()))
        self.problems = {service_id: text for service_id, text in zip(due, results, strict=True) if text}

    async def _test(self, servers: Sequence[Server]) -> str:
        problem = ""
        for server in servers[:TRIED]:
            try:
                async with asyncio.timeout(CONNECT_TIMEOUT):
                    _, writer = await asyncio.open_connection(
                        server.address, server.port, local_addr=(server.source, 0)
                    )
            except ConnectionRefusedError:
                advice = f"make the server listen on 0.0.0.0, or name its port with the label {PORT}"
                problem = f"the tasks refuse connections on port {server.port}; {advice}"
            except OSError:
                problem = f"the router cannot reach the tasks on port {server.port}; run `swarmctl netcheck`"
            else:
                writer.close()
                self._passed.add(server)
                return ""
        return problem
