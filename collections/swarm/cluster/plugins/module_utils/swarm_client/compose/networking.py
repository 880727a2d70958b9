"""Translates a service's networks, aliases and ports."""

from __future__ import annotations

from typing import Any

from ..api.answers import Json
from ..resources.publications import ADDRESSES, BOUND_PORTS
from ..resources.routes import HOST_LABEL
from ..rules import ipv6_ports
from ..rules.route_labels import ROUTED_PORT
from ..rules.subnets import FIXED_ADDRESS, may_route
from .nodes import Node
from .objects import Objects
from .short_syntax import parse_port_range

_EVERYWHERE = (None, "0.0.0.0", "::")


_BY_NAME = (
    "put both services on one network, give each its own ports, and let them reach each other by name instead of "
    "localhost"
)
_IN_TUNNEL = (
    "without it, this service's traffic would bypass the other one's VPN or firewall. Run both programs in one "
    "container, or keep these services under Compose"
)


def translate_networks(name: str, service: Node, objects: Objects) -> list[Json]:
    """Return a service's networks. Its name is an alias on each."""
    mode = service["network_mode"]
    if mode and mode.value != "default":
        if mode.value not in ("host", "none", "bridge"):
            owner = objects.project.document["services"][mode.value.removeprefix("service:")]
            advice = _IN_TUNNEL if may_route(owner.get("cap_add"), owner.get("privileged")) else _BY_NAME
            raise mode.make_error(f"tasks cannot share a network namespace; {advice}")
        if service["networks"]:
            raise mode.make_error("a service cannot have both network_mode and networks; remove one")
        return [] if mode.value == "bridge" else [{"name": mode.value, "aliases": [], "driver_opts": None}]
    others = [] if objects.stack_file else _list_other_names(service)
    found = []
    for key, entry in service["networks"].items() or [("default", service["networks"])]:
        aliases = [*entry.get("aliases", []), name]
        aliases += [alias for alias in dict.fromkeys(others) if alias not in aliases]
        network = objects.add_network(key, entry)
        options = entry.get("driver_opts")
        if entry["ipv4_address"] and not objects.stack_file and not objects.project.preview:  # it has other subnets
            options = {**(options or {}), FIXED_ADDRESS: entry.get("ipv4_address")}
            objects.networks[key].setdefault("reserved", []).append(entry.get("ipv4_address"))
        found.append({"name": network, "aliases": aliases, "driver_opts": options})
    return sorted(found, key=lambda entry: entry["name"])


def _list_other_names(service: Node) -> list[str]:
    """Return the further names under which Compose's containers find this one."""
    return [name for name in (service.get("container_name"), service.get("hostname")) if name and "{{" not in name]


def make_route_port_label(service: Node, labels: dict[str, str], objects: Objects) -> dict[str, str]:
    """Return the label that sends a route's requests to the port under `expose`."""
    if HOST_LABEL not in labels or ROUTED_PORT in labels:
        return {}
    ports = {it.removesuffix("/tcp") for it in service.get("expose", []) if not it.endswith(("/udp", "/sctp"))}
    ports = {"443" if labels.get("swarm.http.protocol") == "https" else "80"} & ports or ports
    if len(ports) == 1 and min(ports).isdecimal() and not objects.stack_file:
        return {ROUTED_PORT: min(ports)}
    if ports:
        warning = f"the routers ignore expose here and use the port that the image exposes; set {ROUTED_PORT}"
        objects.findings.warn(service["expose"], warning)
    return {}


def translate_ports(service: Node, objects: Objects) -> tuple[list[Json], dict[str, str]]:
    """Return a service's published ports, and the label that limits them to some addresses."""
    if service.get("network_mode") in ("host", "none") and service["ports"]:
        objects.findings.warn(service["ports"], f"ignored: network_mode is {service.get('network_mode')}")
        return [], {}
    ports: dict[tuple[Any, ...], Json] = {}
    addresses: dict[tuple[Any, ...], set[str]] = {}
    for item in service["ports"]:
        address = _read_host_address(item, objects)
        for port in _expand_port_range(item):
            key = port["published_port"], port["target_port"], port["protocol"], port["mode"]
            ports[key] = port
            addresses.setdefault(key, set()).add(address)
    label = _make_addresses_label(service, addresses)
    return sorted(ports.values(), key=lambda port: (port["published_port"] or 0, port["target_port"])), label


def list_ipv4_ports(service: Node) -> list[str]:
    """Return the ports that the file publishes only on IPv4 addresses, such as 0.0.0.0."""
    ipv4: set[str] = set()
    ipv6: set[str] = set()
    for item in service["ports"] if service.get("network_mode") not in ("host", "none") else ():
        for port in _expand_port_range(item):
            name = ipv6_ports.format_port(port["published_port"], port["target_port"], port["protocol"])
            (ipv6 if item.get("host_ip") in (None, "::") else ipv4).add(name)
    return sorted(ipv4 - ipv6)


def list_opened_ports(service: Node) -> list[str]:
    """Return the ports for which the file writes an address that stands for all, such as 0.0.0.0."""
    opened = [item for item in service["ports"] if item["host_ip"] and item.get("host_ip") in _EVERYWHERE]
    ports = [port for item in opened for port in _expand_port_range(item)]
    return [ipv6_ports.format_port(it["published_port"], it["target_port"], it["protocol"]) for it in ports]


def _expand_port_range(item: Node) -> list[Json]:
    """Return an entry for each port of a published range. As with the docker CLI, they all have the same target."""
    if not 0 < item.get("target", 0) <= 65535:
        raise item.make_error("the entry needs a target port from 1 to 65535")
    common = {"protocol": item.get("protocol", "tcp"), "mode": item.get("mode", "ingress"), "name": item.get("name")}
    numbers = parse_port_range(item.get("published", "0"))
    return [{"target_port": item.get("target"), "published_port": number or None, **common} for number in numbers]


def _read_host_address(item: Node, objects: Objects) -> str:
    """Return the host address of a port, or "" for all addresses."""
    address = item.get("host_ip")
    if address in _EVERYWHERE:
        return ""
    if address == "::1":
        objects.findings.warn(item, "the port answers on 127.0.0.1 instead of ::1")
        return "127.0.0.1"
    return str(address)


def _make_addresses_label(service: Node, by_port: dict[tuple[Any, ...], set[str]]) -> dict[str, str]:
    addresses = list(by_port.values())
    limited = [item for item in service["ports"] if item.get("host_ip") not in _EVERYWHERE]
    if not limited or all("" in one for one in addresses):
        return {}
    if any(item.get("mode") == "host" for item in limited):
        raise limited[0].make_error("a port with mode: host is open on all addresses; remove the mode or the address")
    if any(":" in address for one in addresses for address in one):
        raise limited[0].make_error("a port can be limited only to IPv4 addresses; write one, or remove the address")
    if all(one == addresses[0] for one in addresses):
        return {ADDRESSES: ",".join(sorted(addresses[0]))}
    bound = {port: own for port, own in by_port.items() if "" not in own}
    entries = [
        f"{address}:{published or ''}:{target}/{protocol}"
        for (published, target, protocol, _mode), own in bound.items()
        for address in own
    ]
    return {BOUND_PORTS: ",".join(sorted(entries))}


def check_published_once(services: Node, objects: Objects) -> None:
    """Refuse a port that the project publishes twice."""
    first: dict[tuple[str, str], tuple[str, Node]] = {}
    for name, service in services.items():
        for item in service["ports"] if service.get("network_mode") not in ("host", "none") else ():
            if item.get("published", "0") == "0" or item.get("mode") == "host":
                continue
            owner, other = first.setdefault((item.get("published"), item.get("protocol", "tcp")), (name, item))
            if owner != name or other.get("target") != item.get("target"):
                hint = "write `ports: !override` to replace the list" if other.file != item.file else "change one"
                objects.findings.refuse(item, f"{other.place} publishes port {item.get('published')} too; {hint}")
