"""Chooses a node's advertise, listen and data path addresses with Swarm's rules and messages (moby listen_addr.go).

A host with one usable address needs no choice. With several, the user must say which one. `resolve` is pure.
`interfaces`, `is_here` and `source_address` ask the kernel.
"""

from __future__ import annotations

import contextlib
import ipaddress
import re
import socket
from collections.abc import Sequence
from dataclasses import dataclass

import msgspec

from swarm_agent.model.errors import BadRequest
from swarm_agent.model.network.addresses import DEFAULT_MANAGEMENT_PORT
from swarm_agent.network.kernel import links
from swarm_agent.system.netlink import NetlinkSocket
from swarm_client.rules.address_choice import is_address

Address = ipaddress.IPv4Address | ipaddress.IPv6Address
Subnet = ipaddress.IPv4Network | ipaddress.IPv6Network

DEFAULT_LISTEN = "0.0.0.0"
_BAD_ADVERTISE = "advertise address must be a non-zero IP address or network interface (with optional port number)"
_BAD_LISTEN = "listen address must be an IP address or network interface (with optional port number)"
_BAD_DATA_PATH = "data path address must be a non-zero IP address or network interface (without a port number)"
_MUST_LISTEN = (
    "must specify a listening address because the address to advertise is not recognized as a system address, "
    "and a system's IP address to use could not be uniquely identified"
)


@dataclass(frozen=True, slots=True)
class Interface:
    """A network interface that is up, with its addresses in the kernel's order."""

    name: str
    addresses: tuple[Address, ...]
    loopback: bool = False


class Resolved(msgspec.Struct, frozen=True):
    """A node's listen, advertise and data path addresses."""

    listen: str
    listen_port: int
    advertise: str
    advertise_port: int
    data_path: str

    @property
    def advertise_addr(self) -> str:
        """host:port as others dial it."""
        return join_host_port(self.advertise, self.advertise_port)


def resolve(
    listen: str,
    advertise: str,
    data_path: str,
    interfaces: Sequence[Interface],
    engine_subnets: Sequence[Subnet] = (),
    default_port: int = DEFAULT_MANAGEMENT_PORT,
) -> Resolved:
    """Apply Swarm's rules. Raises BadRequest with Swarm's messages.

    `engine_subnets` are the subnets of the engine's own networks. Their addresses are never candidates.
    """
    listen_host, listen_port = _split(listen or DEFAULT_LISTEN, default_port, _BAD_LISTEN)
    listen_ip = _lookup(listen_host, interfaces, _BAD_LISTEN)
    if advertise:
        host, port = _split(advertise, listen_port, _BAD_ADVERTISE)
        ip = _lookup(host, interfaces, _BAD_ADVERTISE)
        if ip.is_unspecified:
            raise BadRequest(_BAD_ADVERTISE)
        if listen_ip.is_unspecified and not any(ip in interface.addresses for interface in interfaces):
            # Behind NAT, the advertised address is not the host's. Without a listen address, the host must
            # have exactly one address.
            try:
                system_address(interfaces, engine_subnets)
            except BadRequest:
                raise BadRequest(_MUST_LISTEN) from None
    elif not listen_ip.is_unspecified:
        ip, port = listen_ip, listen_port
    else:
        ip, port = system_address(interfaces, engine_subnets), listen_port
    data_ip = ip
    if data_path:
        data_ip = _lookup(data_path, interfaces, _BAD_DATA_PATH)
        if data_ip.is_unspecified:
            raise BadRequest(_BAD_DATA_PATH)
    return Resolved(str(listen_ip), listen_port, str(ip), port, str(data_ip))


def system_address(interfaces: Sequence[Interface], engine_subnets: Sequence[Subnet]) -> Address:
    """The only address of this host, IPv4 before IPv6. Raises BadRequest when there is none, or more than one."""
    found: dict[int, tuple[str, Address]] = {}
    for interface in interfaces:
        if interface.loopback:
            continue
        for address in interface.addresses:
            if not _is_usable(address) or any(address in subnet for subnet in engine_subnets):
                continue
            if address.version in found:
                name, first = found[address.version]
                if name == interface.name:
                    where = f"on interface {name} ({first} and {address})"
                else:
                    where = f"on different interfaces ({first} on {name} and {address} on {interface.name})"
                raise BadRequest(
                    "could not choose an IP address to advertise since this system has multiple addresses " + where
                )
            found[address.version] = (interface.name, address)
    for version in (4, 6):
        if version in found:
            return found[version][1]
    raise BadRequest("could not find the system's IP address")


def _is_usable(address: Address) -> bool:
    return not (address.is_loopback or address.is_link_local or address.is_multicast or address.is_unspecified)


def _lookup(host: str, interfaces: Sequence[Interface], bad: str) -> Address:
    """The address itself, or the only address of the interface with that name."""
    with contextlib.suppress(ValueError):
        return ipaddress.ip_address(host)
    for interface in interfaces:
        if interface.name == host:
            return _interface_address(interface)
    raise BadRequest(bad)


def _interface_address(interface: Interface) -> Address:
    for version in (4, 6):
        usable = [address for address in interface.addresses if address.version == version and _is_usable(address)]
        if len(usable) > 1:
            raise BadRequest(
                f"interface {interface.name} has more than one IPv{version} address ({usable[0]} and {usable[1]})"
            )
        if usable:
            return usable[0]
    raise BadRequest(f"interface {interface.name} has no usable IPv4 or IPv6 addresses")


def _split(text: str, default_port: int, bad: str) -> tuple[str, int]:
    """Split host or host:port. A bare IPv6 address has no port."""
    if text.count(":") != 1 and not text.startswith("["):
        return text, default_port
    try:
        return split_host_port(text)
    except ValueError:
        raise BadRequest(bad) from None


def split_host_port(text: str) -> tuple[str, int]:
    """Split "10.0.0.1:2377" or "[fd00::1]:2377". Raises ValueError on anything else."""
    host, colon, port = text.rpartition(":")
    if not colon or not port.isascii() or not port.isdecimal() or not 0 < int(port) < 65536 or not host:
        raise ValueError(f"{text!r} is not HOST:PORT")
    return host.removeprefix("[").removesuffix("]"), int(port)


def with_port(text: str, default_port: int) -> str:
    """Normalize a manager's address to HOST:PORT, adding the default port if it is missing."""
    try:
        return join_host_port(*split_host_port(text))
    except ValueError:
        return join_host_port(text.strip("[]"), default_port)


def of_manager(text: str, default_port: int) -> str:
    """Like `with_port`, but raises BadRequest unless the text is an IP address or a host name with a valid port."""
    with contextlib.suppress(ValueError):
        host, port = split_host_port(with_port(text, default_port))
        if is_address(host) or re.fullmatch(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,252}", host):
            return join_host_port(host, port)
    raise BadRequest(f"{text!r} is not a manager's address; use HOST or HOST:PORT")


def join_host_port(host: str, port: int) -> str:
    """The opposite of `split_host_port`; IPv6 addresses get brackets."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def interfaces() -> list[Interface]:
    """The host's interfaces that are up, from the kernel. Blocking (a few ms): call it in a thread."""
    with NetlinkSocket() as kernel:
        up = [link for link in links.links(kernel) if link.up]
        found: dict[int, list[Address]] = {link.index: [] for link in up}
        for address in links.addresses(kernel):
            if address.link in found and not address.floats:
                found[address.link].append(ipaddress.ip_address(address.address))
    return [Interface(link.name, tuple(found[link.index]), link.loopback) for link in up]


def is_here(address: str) -> bool:
    """Whether an address belongs to this host, tested by binding a socket to it."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with socket.socket(family, socket.SOCK_DGRAM) as probe:
        try:
            probe.bind((address, 0))
        except OSError:
            return False
    return True


def source_address(remote: str) -> str:
    """The local source address of packets to `remote` (host:port); "" without a route or an own address."""
    host, port = split_host_port(remote)
    try:
        family, kind, _, _, target = socket.getaddrinfo(host, port, type=socket.SOCK_DGRAM)[0]
        with socket.socket(family, kind) as probe:
            probe.connect(target)
            source = str(probe.getsockname()[0])
        with NetlinkSocket() as kernel:
            return "" if source in {one.address for one in links.addresses(kernel) if one.floats} else source
    except OSError:
        return ""
