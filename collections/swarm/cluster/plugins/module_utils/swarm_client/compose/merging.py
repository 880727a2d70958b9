"""Merges a checked file or service over an earlier one, by the rules in the table of keys."""

from __future__ import annotations

from dataclasses import replace

from .nodes import OVERRIDE, RESET, Node
from .shapes import Fields, Items, Names, Scalar, Shape


def merge_nodes(old: Node, new: Node, shape: Shape) -> Node:
    """Return `new` merged over `old`. Tags stay in the result, because it may be merged over another file."""
    if new.tag:
        return new
    if new.value is None:
        return new if isinstance(shape, Items) and shape.whole else old
    if old.value is None:
        return replace(new, tag=OVERRIDE) if old.tag else new
    if isinstance(shape, Items) and not shape.whole:
        return old.replace_value(shape.drop_replaced([*old, *new]))
    if isinstance(shape, Names) and isinstance(shape.item, Scalar):  # here, a name without a value has a meaning
        return old.replace_value({**old.value, **new.value})
    if isinstance(shape, Names) or (isinstance(shape, Fields) and not (shape.replaced and shape.replaced(old, new))):
        entries = dict(old.value)
        for name, part in new.items():
            below = shape.item if isinstance(shape, Names) else shape.keys[name].shape
            entries[name] = merge_nodes(entries[name], part, below) if name in entries else part
        return old.replace_value(entries)
    return new


def resolve_tags(node: Node) -> Node:
    """Remove the tags, and the keys that `!reset` marks."""
    if isinstance(node.value, dict):
        node = node.replace_value({name: resolve_tags(part) for name, part in node.items() if part.tag != RESET})
    return replace(node, tag="") if node.tag else node


def drop_overridden_ports(service: Node) -> Node:
    """Apply the rule of `docker stack deploy`: a later file's port replaces one with the same published port."""
    ports = list(service["ports"])
    last = {(port.get("published"), port.get("protocol", "tcp")): port.file for port in ports}
    kept = [
        port
        for port in ports
        if port.get("published", "0") == "0" or port.file == last[port.get("published"), port.get("protocol", "tcp")]
    ]
    return service.replace_entry("ports", kept) if ports else service
