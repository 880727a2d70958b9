"""Deduplicates equal parts of stored objects in memory.

The tasks of a service mostly hold the same template, labels and networks, but each task is decoded from its own bytes.
This module replaces its parts with equal ones from an earlier task, which more than halves the memory of many tasks.
Objects are immutable, so sharing is safe.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from msgspec.structs import replace

from swarm_agent.model.objects import Task


class SharedParts:
    """The most recent parts, by owner id and part name. When an object is removed, the caller must `forget` its
    `owners` that no longer exist."""

    __slots__ = ("_known",)

    def __init__(self) -> None:
        self._known: dict[str, dict[str, Any]] = {}

    def __len__(self) -> int:
        return len(self._known)

    def one(self, owner: str, what: str, part: Any) -> Any:
        """Return the cached part if it equals `part`. Otherwise cache and return `part`."""
        known = self._known.setdefault(owner, {})
        if what not in known or known[what] != part:
            known[what] = part
        return known[what]

    def forget(self, owner: str) -> None:
        self._known.pop(owner, None)

    def share(self, obj: Any) -> Any:
        """Return a task with its common parts deduplicated. Other objects are returned unchanged."""
        if not isinstance(obj, Task):
            return obj
        service = obj.service_id
        return replace(
            obj,
            service_id=self.one(service, "id", service),
            node_id=self.one(obj.node_id, "id", obj.node_id),
            spec=self.one(service, "spec", obj.spec),
            service_name=self.one(service, "name", obj.service_name),
            service_labels=self.one(service, "labels", obj.service_labels),
            endpoint=self.one(service, "endpoint", obj.endpoint),
            networks_attachments=[
                replace(each, network=self.one(each.network.id, "network", each.network))
                for each in obj.networks_attachments
            ],
        )


def owners(obj: Any) -> Iterable[str]:
    """The ids whose parts may be obsolete once `obj` is removed: its own, or a task's service, node and networks."""
    if not isinstance(obj, Task):
        return (obj.id,)
    return (obj.service_id, obj.node_id, *(each.network.id for each in obj.networks_attachments))
