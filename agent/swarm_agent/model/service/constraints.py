"""Applies placement constraints to the agent's nodes. The client library has their rules."""

from __future__ import annotations

from collections.abc import Iterable

from swarm_agent.model.objects import Node
from swarm_client.rules.constraints import (
    ENGINE_LABEL,
    NODE_LABEL,
    Constraint,
    parse_cached_constraints,
    parse_constraints,
)


def matches(constraints: Iterable[Constraint] | None, node: Node) -> bool:
    """Whether the node satisfies all constraints. No node satisfies None (a malformed list, see `parsed`)."""
    return constraints is not None and all(it.accepts(_attribute(it.key, node)) for it in constraints)


def node_satisfies(expressions: Iterable[str], node: Node) -> bool:
    """Whether the node satisfies these constraints, given as text."""
    return matches(parse_cached_constraints(tuple(expressions)), node)


def actual(expression: str, node: Node) -> str:
    """The node's value for a constraint's key, formatted for display."""
    [constraint] = parse_constraints([expression])
    if constraint.key.lower() == "node.ip":
        return node.status.addr or "unknown"
    found = _attribute(constraint.key, node)
    return "undefined (unknown key)" if found is None else repr(found) if found else "not set"


def _attribute(written: str, node: Node) -> str | None:
    """The node's value for a key ("" when it has none), or None for a key that does not exist."""
    key, description = written.lower(), node.description
    match key:
        case "node.id":
            return node.id
        case "node.hostname":
            return description.hostname
        case "node.ip":
            return node.status.addr
        case "node.role":
            return node.spec.role
        case "node.platform.os":
            return description.platform.os
        case "node.platform.arch":
            return description.platform.architecture
    if key.startswith(NODE_LABEL) and len(key) > len(NODE_LABEL):
        return node.spec.labels.get(written[len(NODE_LABEL) :], "")
    if key.startswith(ENGINE_LABEL) and len(key) > len(ENGINE_LABEL):
        return description.engine.labels.get(written[len(ENGINE_LABEL) :], "")
    return None
