"""Applies placement constraints to nodes as the API returns them."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from ..rules.constraints import ENGINE_LABEL, NODE_LABEL, parse_cached_constraints
from .patch import read

_FIELDS = {
    "node.id": "ID",
    "node.hostname": "Description.Hostname",
    "node.ip": "Status.Addr",
    "node.role": "Spec.Role",
    "node.platform.os": "Description.Platform.OS",
    "node.platform.arch": "Description.Platform.Architecture",
}
_LABELS = {NODE_LABEL: "Spec.Labels", ENGINE_LABEL: "Description.Engine.Labels"}


def meets_constraints(node: dict[str, Any], constraints: Iterable[str]) -> bool:
    """Return whether a node of the API meets all constraints. No node meets a malformed constraint."""
    rules = parse_cached_constraints(tuple(constraints))
    return rules is not None and all(rule.accepts(_read_value(node, rule.key)) for rule in rules)


def _read_value(node: dict[str, Any], key: str) -> str | None:
    """Return the node's value for a key, or None for an unknown key."""
    if key.lower() in _FIELDS:
        return str(read(node, _FIELDS[key.lower()]) or "")
    for prefix, path in _LABELS.items():
        if key.lower().startswith(prefix) and len(key) > len(prefix):
            return str((read(node, path) or {}).get(key[len(prefix) :], ""))
    return None
