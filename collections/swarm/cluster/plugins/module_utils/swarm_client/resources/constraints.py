"""Tells which nodes meet placement constraints, by the rules of the agent's model/service/constraints.py."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from typing import Any

from .patch import read

_FIELDS = {
    "node.id": "ID",
    "node.hostname": "Description.Hostname",
    "node.role": "Spec.Role",
    "node.platform.os": "Description.Platform.OS",
    "node.platform.arch": "Description.Platform.Architecture",
}
_LABELS = {"node.labels.": "Spec.Labels", "engine.labels.": "Description.Engine.Labels"}


def meets(node: dict[str, Any], constraints: Iterable[str]) -> bool:
    """Whether a node, as the API returns it, meets all constraints. None meets a malformed one."""
    return all(_holds(node, constraint) for constraint in constraints)


def _holds(node: dict[str, Any], constraint: str) -> bool:
    operator = "==" if "==" in constraint else "!="
    key, found, value = (part.strip() for part in constraint.partition(operator))
    is_equal = _is_equal(node, key, value) if found else None
    return is_equal is (operator == "==")


def _is_equal(node: dict[str, Any], key: str, value: str) -> bool | None:
    """None for an unknown key or a malformed address."""
    if key.lower() == "node.ip":
        try:
            return ipaddress.ip_address(read(node, "Status.Addr")) in ipaddress.ip_network(value, strict=False)
        except ValueError:
            return None
    if key.lower() in _FIELDS:
        return str(read(node, _FIELDS[key.lower()]) or "").casefold() == value.casefold()
    for prefix, path in _LABELS.items():
        if key.lower().startswith(prefix):
            return str((read(node, path) or {}).get(key[len(prefix) :], "")).casefold() == value.casefold()
    return None
