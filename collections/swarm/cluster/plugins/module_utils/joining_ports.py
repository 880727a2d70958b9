# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Keeps a host out of a cluster whose published ports would take the clients of its programs.

A deployment checks its new ports against the hosts. This is the same guard for the other order of steps. A host cannot
ask a cluster before it joins, so the ports travel beside the join token.
"""

from __future__ import annotations

import base64
import ipaddress
import json
import os
import platform
import re
import socket
import struct
from collections.abc import Collection, Iterable
from dataclasses import astuple, dataclass, replace

from . import hostfacts
from .swarm_client.api.client import Client
from .swarm_client.api.errors import ClientError
from .swarm_client.api.schema import Node, NodeDescription, Platform, Service
from .swarm_client.resources.publications import Publication, list_ingress_ports
from .swarm_client.resources.survey import Port

_OF_THE_CLUSTER = ("swarm-agent", hostfacts.ROUTER)  # the data plane leaves their ports alone
_CONSENT = re.compile(r"port:\d+(/tcp|/udp)?")


@dataclass(frozen=True)
class Clash:
    """A port of this host that a service publishes. `is_login`: the present ssh login came in there."""

    service: str
    port: Port
    is_login: bool = False

    @property
    def subject(self) -> str:
        return f"{self.port.number}/{self.port.protocol}".removesuffix("/tcp")


def encode_ports(services: Iterable[Service], role: str) -> str:
    """Return the services' ports as one word, or "". Ansible would mask each part of a structure beside a token."""
    ports = [(service["Spec"]["Name"], astuple(it)) for service in services for it in list_ingress_ports(service)]
    return base64.b64encode(json.dumps([role, ports]).encode()).decode() if ports else ""


def _decode_ports(text: str) -> tuple[str, list[tuple[str, Publication]]]:
    try:
        role, ports = json.loads(base64.b64decode(text, validate=True))
        return role, [(service, Publication(*fields)) for service, fields in ports]
    except (ValueError, TypeError):
        raise ClientError("published_ports is not a value that swarm_join_token_info has returned") from None


def check_host(published_ports: str, address: str, allowed: Collection[str], *, only_login: bool = False) -> None:
    """Raise ClientError if this host, whose address in the cluster is `address`, must not join."""
    if wrong := [it for it in allowed if not _CONSENT.fullmatch(it)]:
        raise ClientError(f"cannot allow {wrong[0]!r}", remedy="write it like port:8080 or port:53/udp")
    role, published = _decode_ports(published_ports)
    clashes = find_clashes(published, _describe_node(role, address), list_listeners(), find_login())
    accepted = {it.removeprefix("port:").removesuffix("/tcp") for it in allowed}
    refused = [it for it in clashes if it.is_login or not (only_login or it.subject in accepted)]
    holders = _name_holders([it.port for it in refused]) if refused else {}
    lines = []
    for clash in refused:
        holder = holders.get(f"{clash.port.number}/{clash.port.protocol}", "a program")
        if clash.is_login or holder not in _OF_THE_CLUSTER:
            lines.append(describe_clash(clash, holder))
    if lines:
        raise ClientError("\n".join([f"{socket.gethostname()} has not joined the cluster:", *lines]))


def find_clashes(
    published: Iterable[tuple[str, Publication]], node: Node, listeners: Collection[Port], login: Port | None
) -> list[Clash]:
    """Return the listeners whose traffic the services would get. Each listener has one address."""
    found = []
    for service, publication in published:
        if login is not None and publication.covers(node, login):
            found.append(Clash(service, login, is_login=True))
        elif taken := [port for port in listeners if publication.covers(node, port)]:
            found.append(Clash(service, taken[0]))
    return found


def describe_clash(clash: Clash, holder: str) -> str:
    """Return the fact and the remedy."""
    fact = f"service {clash.service} publishes port {clash.subject}"
    if clash.is_login:
        return f"{fact}, at which you log in to this host. Publish another port, or move the host's ssh server first."
    return (
        f"{fact}, and would take the clients of {holder} on this host. Publish another port, or free this one first. "
        f"To accept it, add port:{clash.subject} to swarm_preflight_accept in the inventory (a module's option allow)."
    )


def _describe_node(role: str, address: str) -> Node:
    """Return the node that this host would be. It gets its labels only after it has joined."""
    system: Platform = {"OS": "linux", "Architecture": platform.machine()}
    description: NodeDescription = {"Hostname": socket.gethostname(), "Platform": system}
    return {"Spec": {"Role": role}, "Description": description, "Status": {"Addr": address}}


def _name_holders(ports: Iterable[Port]) -> dict[str, str]:
    programs = hostfacts.listening([(port.protocol, port.number) for port in ports])
    return {**programs, **hostfacts.engine_facts(Client)["container_ports"]}


def list_listeners() -> list[Port]:
    """Return the servers that IPv4 clients reach. One on all addresses is listed for each address of the host."""
    links = hostfacts.ip_list("address")
    own = [entry["local"] for link in links for entry in link.get("addr_info", []) if "local" in entry]
    found = []
    for protocol, state in hostfacts.LISTENING.items():
        for table in (protocol, f"{protocol}6"):
            rows = map(str.split, hostfacts.contents(f"/proc/net/{table}").splitlines()[1:])
            for port in (_parse_port(row[1], protocol) for row in rows if row[3] == state):
                if ":" not in port.address:
                    found += [port] if port.address or not own else [replace(port, address=it) for it in own]
    return found


def _parse_port(text: str, protocol: str) -> Port:
    """The kernel prints each 4 bytes of an address as a number in the host's byte order."""
    digits, _colon, number = text.partition(":")
    packed = b"".join(struct.pack("=I", int(digits[start : start + 8], 16)) for start in range(0, len(digits), 8))
    address = ipaddress.ip_address(packed)
    address = getattr(address, "ipv4_mapped", None) or address
    return Port(int(number, 16), protocol, "" if address.is_unspecified else str(address))


def find_login() -> Port | None:
    """Return where the ssh login of this process came in. sudo drops the variable, so an ancestor may have it."""
    pid = os.getpid()
    while pid > 1:
        environment = hostfacts.contents(f"/proc/{pid}/environ")
        if found := re.search(r"(?:^|\0)SSH_CONNECTION=\S+ \d+ (\S+) (\d+)", environment):
            return Port(int(found[2]), "tcp", found[1].removeprefix("::ffff:"))
        parent = re.search(r"^PPid:\s+(\d+)", hostfacts.contents(f"/proc/{pid}/status"), re.MULTILINE)
        pid = int(parent[1]) if parent else 0
    return None
