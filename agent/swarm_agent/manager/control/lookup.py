"""Finds the object that a client refers to: by id, then by name, then by id prefix."""

from __future__ import annotations

from typing import Any, TypeVar

from swarm_agent.manager.predicates import node_is_lost
from swarm_agent.model.errors import BadRequest, NotFound
from swarm_agent.model.objects import Config, Node, Secret, Stored, Task
from swarm_agent.store.view import Reader

T = TypeVar("T", bound=Stored)


def find(view: Reader, kind: type[T], term: str) -> T:
    """The one object that `term` names. Raises NotFound ("service x not found"), or BadRequest when it is ambiguous."""
    found = candidates(view, kind, term)
    if not found:
        raise NotFound(f"{kind.KIND} {term} not found")
    if len(found) > 1:
        raise BadRequest(f"{kind.KIND} {term} is ambiguous ({len(found)} matches found)")
    return found[0]


def find_node(view: Reader, term: str) -> Node:
    """The node of this id or hostname. A host that has joined again shares its name with its former node, which is
    down. Raises NotFound, BadRequest."""
    up = [node for node in candidates(view, Node, term) if not node_is_lost(node)]
    return up[0] if len(up) == 1 and up[0].description.hostname == term else find(view, Node, term)


def candidates(view: Reader, kind: type[T], term: str) -> list[T]:
    """All objects that match `term`, by the first rule (id, name, id prefix) that has a match."""
    exact = view.get(kind, term)
    if exact is not None:
        return [exact]
    if not term:
        return []
    # The name index ignores case, but a lookup must match the exact case. As in Swarm, only secrets and configs match
    # in any case.
    held = view.all(kind) if kind is Task else view.find(kind, name=term.lower())
    matches = [obj for obj in held if kind in (Secret, Config) or _name(obj) == term]
    return matches or view.by_prefix(kind, term)


def _name(obj: Any) -> str:
    """The object's name. A task uses its container's name, a node its hostname."""
    if isinstance(obj, Task):
        return obj.name
    return str(obj.description.hostname if isinstance(obj, Node) else obj.spec.name)
