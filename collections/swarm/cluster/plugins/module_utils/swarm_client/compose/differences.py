"""Finds the rows of rules/compose_differences.py that a service's keys reveal, and that can hurt it."""

from __future__ import annotations

import stat

from .nodes import Node


def list_differences(service: Node) -> list[str]:
    """Return the names of the rows that the plan notes when it creates this service."""
    check = service["healthcheck"]
    addresses = [port.get("host_ip") for port in service["ports"]]
    revealed = {
        "unhealthy": check.get("test", ["NONE"]) != ["NONE"] and not check["disable"],
        "container-name": bool(service["container_name"]),
        "ipv6-only": "::" in addresses and "0.0.0.0" not in addresses,
        "stated-owner": any(map(_is_only_for_root, [*service["secrets"], *service["configs"]])),
    }
    return [name for name, applies in revealed.items() if applies]


def _is_only_for_root(reference: Node) -> bool:
    return not (reference.get("mode", 0o444) & stat.S_IROTH or reference["uid"] or reference["gid"])
