"""Finds the rows of rules/compose_differences.py that can hurt a service, and the ignored keys that it depends on."""

from __future__ import annotations

import contextlib
import stat
from collections.abc import Iterator
from ipaddress import ip_network

from .mentions import Mentions
from .nodes import Findings, Node


def list_differences(name: str, document: Node, mentions: Mentions) -> list[str]:
    """Return the names of the rows that the plan names when it creates this service."""
    service = document["services"][name]
    check = service["healthcheck"]
    ports = [(port.get("host_ip") or "0.0.0.0", port.get("published")) for port in service["ports"]]
    revealed = {
        "unhealthy": check.get("test", ["NONE"]) != ["NONE"] and not check["disable"],
        "container-name": bool(service["container_name"]),
        "ipv6-only": any(address == "::" and ("0.0.0.0", number) not in ports for address, number in ports),
        "stated-owner": any(map(_is_only_for_root, [*service["secrets"], *service["configs"]])),
        "virtual-address": _is_discovered(name, service, mentions),
        "peer-address": _trusts_fixed_address(name, document["services"], mentions),
        "gateway": any(it.service == name for gateway in _list_gateways(document) for it in mentions.find(gateway)),
    }
    return [row for row, applies in revealed.items() if applies]


def _has_virtual_address(service: Node) -> bool:
    return bool(service["deploy"].get("endpoint_mode") != "dnsrr")


def _is_discovered(name: str, service: Node, mentions: Mentions) -> bool:
    """Return whether Prometheus looks up the service's name to find its replicas."""
    has_replicas = (service.get("scale") or service["deploy"].get("replicas") or 1) > 1
    if not has_replicas or not _has_virtual_address(service):
        return False
    return any(it.mentions(name) and not it.mentions(f"tasks.{name}") for it in mentions.find("dns_sd_configs"))


def _trusts_fixed_address(name: str, services: Node, mentions: Mentions) -> bool:
    """Return whether the service names the fixed address of another one, which calls it by its name."""
    for client, other in services.items() if _has_virtual_address(services[name]) else ():
        addresses = filter(None, (entry.get("ipv4_address") for _key, entry in other["networks"].items()))
        is_named = client != name and any(it.service == name for one in addresses for it in mentions.find(one))
        if is_named and any(it.service == client for it in mentions.find(name)):
            return True
    return False


def _list_gateways(document: Node) -> Iterator[str]:
    for pool in (pool for _key, network in document["networks"].items() for pool in network["ipam"]["config"]):
        with contextlib.suppress(ValueError, IndexError):  # the cluster's check names an invalid subnet
            yield pool.get("gateway") or str(ip_network(pool.get("subnet", ""), strict=False)[1])


def refuse_needed_key(node: Node, reason: str, mentions: Mentions, findings: Findings) -> None:
    """Refuse an ignored key that gives a name or an address which a setting of the project has."""
    key, values = node.key.rpartition(".")[2], [it.value for it in node] or [node.value]
    if key == "external_links":
        values = [link.rpartition(":")[2] for link in values]
    elif key not in ("ipv6_address", "link_local_ips", "mac_address", "interface_name") or node.value == "eth0":
        return
    for setting in [setting for value in values for setting in mentions.find(value)][:1]:
        fact = f"{setting.place} depends on this key, which the cluster would ignore: {reason}"
        findings.refuse(node, f"{fact}. If it does not, remove the key")


def _is_only_for_root(reference: Node) -> bool:
    return not (reference.get("mode", 0o444) & stat.S_IROTH or reference["uid"] or reference["gid"])
