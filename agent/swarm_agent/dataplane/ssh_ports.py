"""Keeps this host's ssh server reachable if a service publishes its port, and reports the clash.

The managers never publish port 22 on all addresses. A server on another port can meet a published one in any order: the
host joins later, or the server moves. So each host looks for itself. While its server also listens on 22, the published
port wins, because an administrator may have allowed just that.
"""

from __future__ import annotations

import ipaddress
import re
import subprocess
import time
from collections.abc import Collection, Iterable

from swarm_agent.model.host.checks import SSH
from swarm_agent.model.host.survey import BoundPort
from swarm_agent.model.network.addresses import is_ipv4
from swarm_agent.model.network.rows import EndpointRow
from swarm_agent.model.objects import Fault
from swarm_agent.network.plan.tables import HeldPort
from swarm_agent.system.listeners import TABLES, SocketOwner, find_listeners, list_sockets
from swarm_agent.worker import sockets

USUAL_PORT = 22
MAX_AGE = 600.0  # seconds for which the owners of unchanged ports count
SYSTEMD_SECONDS = 5
_SERVERS = ("sshd", "dropbear")
_CONTAINER = re.compile(r"docker[-/][0-9a-f]{64}")


class SshPorts:
    """Finds the ports of the ssh server. It searches the processes only when the host's listening ports change."""

    def __init__(self) -> None:
        self._servers: set[tuple[int, str]] | None = None
        self._expires = 0.0
        self.found: list[BoundPort] = []

    def refresh(self) -> None:
        """Update `found`. It blocks. Raises OSError and subprocess.SubprocessError, and then keeps the last result."""
        servers = _list_servers()
        if servers == self._servers and time.monotonic() < self._expires:
            return
        owners = find_listeners({f"{number}/tcp" for number, _address in servers})
        activated = _list_activated_ports() if any(owner.name == "systemd" for owner in owners.values()) else set()
        self.found = select_ssh_ports(owners, activated)
        self._servers, self._expires = servers, time.monotonic() + MAX_AGE


def _list_servers() -> set[tuple[int, str]]:
    try:
        with sockets.Probe() as probe:
            return {(it.port, it.address) for it in probe.servers() if not it.loopback}
    except OSError:  # the kernel has no sock_diag
        return {(port.number, port.address) for _link, port in list_sockets("tcp", TABLES)}


def _list_activated_ports() -> set[int]:
    """Return the ports at which systemd listens for the ssh server, as on Ubuntu."""
    command = ["systemctl", "show", "--property=Listen", "ssh.socket", "sshd.socket"]
    shown = subprocess.run(command, capture_output=True, text=True, timeout=SYSTEMD_SECONDS, check=True).stdout
    return {int(number) for number in re.findall(r":(\d+) \(Stream\)", shown)}


def select_ssh_ports(owners: dict[BoundPort, SocketOwner], activated: Collection[int]) -> list[BoundPort]:
    """Return the ports at which other machines reach the host's own ssh server over IPv4."""
    found = []
    for port, owner in owners.items():
        is_server = owner.name in _SERVERS and not _CONTAINER.search(owner.cgroups)
        is_activated = owner.name == "systemd" and port.number in activated
        is_open = not port.address or (is_ipv4(port.address) and not ipaddress.ip_address(port.address).is_loopback)
        if (is_server or is_activated) and is_open:
            found.append(port)
    return sorted(found, key=lambda port: (port.number, port.address))


def hold_ssh_ports(ports: Collection[BoundPort]) -> tuple[HeldPort, ...]:
    """Return the ports that no published port may take, because the host would have no ssh."""
    if any(port.number == USUAL_PORT for port in ports):
        return ()
    return tuple(HeldPort("tcp", port.number, port.address, "the ssh server") for port in ports)


def find_clashes(ports: Collection[BoundPort], rows: Iterable[EndpointRow], own_address: str) -> list[Fault]:
    """Return a fault for each port of the ssh server that these tasks publish on this host.

    A port that is published only on further addresses of the host is meant to share its number."""
    numbers, is_held = {port.number for port in ports}, bool(hold_ssh_ports(ports))
    faults = {}
    for row in rows:
        rivals = (it for it in row.ports if it.published in numbers and it.mode != "host")
        for rival in (it for it in rivals if (it.protocol or "tcp") == "tcp"):
            for port in (it for it in ports if it.number == rival.published):
                if rival.addresses and not _is_within(port.address or own_address, rival.addresses):
                    continue
                stays = is_held and (port.address or not rival.addresses)
                winner = "ssh keeps it, so the service does not answer there" if stays else "it takes ssh's clients"
                detail = f"service {row.service_name} publishes it, and {winner}"
                faults[port.number] = Fault(check=SSH, subject=str(port.number), detail=detail)
    return list(faults.values())


def _is_within(address: str, subnets: Iterable[str]) -> bool:
    return any(ipaddress.ip_address(address) in ipaddress.ip_network(subnet) for subnet in subnets)
