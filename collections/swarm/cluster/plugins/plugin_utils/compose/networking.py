# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Translates a service's networks, aliases and ports."""

from __future__ import annotations

from typing import Any

from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.nodes import Node
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.objects import Objects

ADDRESSES = "swarm.publish.addresses"
_EVERYWHERE = (None, "0.0.0.0", "::")
Entry = dict[str, Any]


def networks_of(name: str, service: Node, objects: Objects) -> list[Entry]:
    """Return a service's networks. Its name is an alias on each."""
    mode = service["network_mode"]
    if mode and mode.value != "default":
        if mode.value not in ("host", "none", "bridge"):
            raise mode.error(
                "tasks cannot share a network namespace; put both services on one network, where they reach each "
                "other by name"
            )
        if service["networks"]:
            raise mode.error("a service cannot have both network_mode and networks; remove one")
        return [] if mode.value == "bridge" else [{"name": mode.value, "aliases": [], "driver_opts": None}]
    others = [] if objects.stack_file else _other_names(name, service, objects)
    found = []
    for key, entry in service["networks"].items() or [("default", service["networks"])]:
        aliases = [*entry.get("aliases", []), name]
        aliases += [alias for alias in dict.fromkeys(others) if alias not in aliases]
        found.append({"name": objects.network(key, entry), "aliases": aliases, "driver_opts": entry.get("driver_opts")})
    return sorted(found, key=lambda entry: entry["name"])


def _other_names(name: str, service: Node, objects: Objects) -> list[str]:
    """Return the further names under which Compose's containers find this one."""
    links = [
        link.value.split(":")
        for _name, other in objects.project.document["services"].items()
        for link in other["links"]
    ]
    names = [service.get("container_name"), service.get("hostname"), *(link[-1] for link in links if link[0] == name)]
    return [name for name in names if name and "{{" not in name]


def ports_of(service: Node, objects: Objects) -> tuple[list[Entry], dict[str, str]]:
    """Return a service's published ports, and the label that limits them to some addresses."""
    if service.get("network_mode") in ("host", "none") and service["ports"]:
        objects.findings.warn(service["ports"], f"ignored: network_mode is {service.get('network_mode')}")
        return [], {}
    ports: dict[tuple[Any, ...], Entry] = {}
    addresses: dict[tuple[Any, ...], set[str]] = {}
    for item in service["ports"]:
        port = _port(item, objects)
        key = port["published_port"], port["target_port"], port["protocol"], port["mode"]
        ports[key] = port
        addresses.setdefault(key, set()).add(_address(item, objects))
    label = _addresses_label(service, list(addresses.values()), objects)
    return sorted(ports.values(), key=lambda port: (port["published_port"] or 0, port["target_port"])), label


def _port(item: Node, objects: Objects) -> Entry:
    if not 0 < item.get("target", 0) <= 65535:
        raise item.error("the entry needs a target port from 1 to 65535")
    first, dash, _last = item.get("published", "0").partition("-")
    if dash:
        objects.findings.warn(item, f"all tasks share one published port, so the range becomes {first}")
    return {
        "target_port": item.get("target"),
        "published_port": int(first) or None,
        "protocol": item.get("protocol", "tcp"),
        "mode": item.get("mode", "ingress"),
        "name": item.get("name"),
    }


def _address(item: Node, objects: Objects) -> str:
    """Return the host address of a port, or "" for all addresses."""
    address = item.get("host_ip")
    if address in _EVERYWHERE:
        return ""
    if address == "::1":
        objects.findings.warn(item, "the port answers on 127.0.0.1 instead of ::1")
        return "127.0.0.1"
    return str(address)


def _addresses_label(service: Node, addresses: list[set[str]], objects: Objects) -> dict[str, str]:
    limited = [item for item in service["ports"] if item.get("host_ip") not in _EVERYWHERE]
    if not limited or all("" in one for one in addresses):
        return {}
    if any(item.get("mode") == "host" for item in limited):
        problem = "a port with mode: host is open on all addresses; remove the mode or the address"
    elif any(":" in address for one in addresses for address in one):
        problem = "a port can be limited only to IPv4 addresses; write one, or remove the address"
    elif any(one != addresses[0] for one in addresses):
        problem = (
            "all ports of a service are open on the same addresses; give them all this address, or remove this port, "
            "which other services reach without it"
        )
    else:
        return {ADDRESSES: ",".join(sorted(addresses[0]))}
    if objects.stack_file and not any(item.text for item in limited):  # as docker stack deploy accepts it
        objects.findings.warn(limited[0], f"host_ip has no effect, and the port is open on ALL addresses: {problem}")
        return {}
    raise limited[0].error(problem)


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
