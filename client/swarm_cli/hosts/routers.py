"""Asks the routers from this machine. A host cannot see that a provider's firewall keeps its visitors out."""

from __future__ import annotations

import contextlib
import http.client
import ipaddress
import socket
import subprocess
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from swarm_agent.model.routing.routes import HEALTH_PATH
from swarm_client.api.polling import poll_until
from swarm_client.rules.ssh_settings import has_ssh_proxy, read_ssh_settings

from .server import Server

HTTP, HTTPS = 80, 443
_PATIENCE = 8  # seconds for which a port is tried again
_TIMEOUT = 4  # seconds for one try
_STRANGER = "another server answers"


class Answers(NamedTuple):
    """`problems` name routers that this machine does not reach, and `notes` those that it cannot ask."""

    problems: list[str]
    notes: list[str]


def direct_address(server: Server) -> str:
    """The name or address to which ssh connects; "" if it goes through a bastion or a tunnel."""
    words = ["ssh", "-G", *server.ssh_arguments]
    listed = subprocess.run(words, capture_output=True, encoding="utf-8", errors="replace", stdin=subprocess.DEVNULL)
    settings = read_ssh_settings(listed.stdout)
    address = settings.get("hostname", [server.address])[0]
    is_local = address == "localhost"
    with contextlib.suppress(ValueError):
        is_local = ipaddress.ip_address(address).is_loopback
    return "" if is_local or has_ssh_proxy(settings) else address


def ask_once(address: str, port: int, speaks_http: bool) -> str:
    """Why the router does not answer on a port; "" if it does. A service may have its own TLS on the other port."""
    try:
        if not speaks_http:
            socket.create_connection((address, port), _TIMEOUT).close()
            return ""
        with contextlib.closing(http.client.HTTPConnection(address, port, timeout=_TIMEOUT)) as connection:
            connection.request("GET", HEALTH_PATH)
            return "" if b"The router is " in connection.getresponse().read(65536) else _STRANGER
    except TimeoutError:
        return "no answer"
    except OSError as error:
        return (error.strerror or str(error)).lower()
    except http.client.HTTPException:
        return _STRANGER


def _ask(address: str, port: int) -> str:
    return poll_until(lambda: ask_once(address, port, port == HTTP), lambda reason: not reason, _PATIENCE, 1)


def ask(servers: Sequence[Server]) -> Answers:
    """Ask all routers among the servers at once."""
    addresses = {server.name: direct_address(server) for server in servers if server.is_router}
    with ThreadPoolExecutor(64) as pool:
        asked = {
            name: {port: pool.submit(_ask, address, port) for port in (HTTP, HTTPS)}
            for name, address in addresses.items()
            if address
        }
    problems = []
    for name, results in asked.items():
        if reasons := {f"{port}/tcp": it.result() for port, it in results.items() if it.result()}:
            found = ", ".join(f"{port} ({reason})" for port, reason in reasons.items())
            problems.append(
                f"this machine does not reach the router of {name} at {addresses[name]}: {found}\n"
                f"    fix: allow {' and '.join(reasons)} to {name} from everywhere, in your provider's firewall or "
                "security group, and in the host's own rules for these ports"
            )
    hidden = ", ".join(name for name, address in addresses.items() if not address)
    note = f"ssh reaches {hidden} through a bastion or a tunnel, so the ports 80 and 443 are not tested from here"
    return Answers(problems, [note] if hidden else [])
