"""Applies placement constraints to nodes as the API returns them."""

from __future__ import annotations

from collections.abc import Iterable

from ..api.schema import Node
from ..rules.constraints import ENGINE_LABEL, NODE_LABEL, parse_cached_constraints


def meets_constraints(node: Node, constraints: Iterable[str]) -> bool:
    """Return whether a node of the API meets all constraints. No node meets a malformed constraint."""
    rules = parse_cached_constraints(tuple(constraints))
    return rules is not None and all(rule.accepts(_read_value(node, rule.key)) for rule in rules)


def _read_value(node: Node, key: str) -> str | None:
    """Return the node's value for a key, or None for an unknown key."""
    description, spec = node.get("Description", {}), node.get("Spec", {})
    platform, engine = description.get("Platform") or {}, description.get("Engine") or {}
    fields = {
        "node.id": node.get("ID"),
        "node.hostname": description.get("Hostname"),
        "node.ip": node.get("Status", {}).get("Addr"),
        "node.role": spec.get("Role"),
        "node.platform.os": platform.get("OS"),
        "node.platform.arch": platform.get("Architecture"),
    }
    if key.lower() in fields:
        return fields[key.lower()] or ""
    for prefix, labels in ((NODE_LABEL, spec.get("Labels")), (ENGINE_LABEL, engine.get("Labels"))):
        if key.lower().startswith(prefix) and len(key) > len(prefix):
            return (labels or {}).get(key[len(prefix) :], "")
    return None
