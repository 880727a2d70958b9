"""What the agent does with TCP connections to tasks: it tests the routed port, and it aborts connections to dead hosts.

Layout: linux/inet_diag.h, linux/sock_diag.h.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import ssl
import struct
from collections.abc import Callable, Iterable, Mapping, Sequence

from swarm_agent.model.routing.routes import PORT, PROTOCOL
from swarm_agent.system.netlink import Message, NetlinkSocket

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
    """Finds the listeners whose tasks accept no connection, or want TLS. A listener is tested until one of its present
    tasks has accepted a connection. Only a task that refuses all requests gets a TLS handshake, once."""

    def __init__(self) -> None:
        self.problems: dict[str, str] = {}
        self._passed: set[Server] = set()
        self._wants_tls: dict[Server, bool] = {}

    async def run(self, listeners: Mapping[str, Sequence[Server]], is_suspect: Callable[[Server], bool]) -> None:
        present = {server: key for key, servers in listeners.items() for server in servers}
        self._passed &= present.keys()
        due = {key: servers for key, servers in listeners.items() if servers and self._passed.isdisjoint(servers)}
        results = await asyncio.gather(*(self._test(servers) for servers in due.values()))
        suspects = [one for one in present if one.protocol in ("http", "h2c") and is_suspect(one)]
        self._wants_tls = dict(zip(suspects, await asyncio.gather(*map(self._test_tls, suspects)), strict=True))
        self.problems = {key: text for key, text in zip(due, results, strict=True) if text}
        for one in filter(self._wants_tls.get, suspects):
            self.problems[present[one]] = f"the tasks expect TLS on port {one.port}; set {PROTOCOL}=https"

    async def _test_tls(self, server: Server) -> bool:
        if server in self._wants_tls:
            return self._wants_tls[server]
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        try:
            await _connect(server, context)
        except OSError as error:
            return isinstance(error, ssl.SSLError) and "ALERT" in str(error)  # such as for the missing name
        return True

    async def _test(self, servers: Sequence[Server]) -> str:
        problem = ""
        for server in servers[:TRIED]:
            try:
                await _connect(server)
            except ConnectionRefusedError:
                advice = f"make the server listen on 0.0.0.0, or name its port with the label {PORT}"
                problem = f"the tasks refuse connections on port {server.port}; {advice}"
            except OSError:
                problem = f"the router cannot reach the tasks on port {server.port}; run the playbook netcheck.yml"
            else:
                self._passed.add(server)
                return ""
        return problem


async def _connect(server: Server, tls: ssl.SSLContext | None = None) -> None:
    async with asyncio.timeout(CONNECT_TIMEOUT):
        _, writer = await asyncio.open_connection(server.address, server.port, local_addr=(server.source, 0), ssl=tls)
    writer.transport.abort()
