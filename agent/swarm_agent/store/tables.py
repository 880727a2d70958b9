"""The table of one kind of object with its indexes. model/kinds.py lists the kinds."""

from __future__ import annotations

from typing import Any, TypeVar

import msgspec
from msgspec.structs import replace

from swarm_agent.model import levels
from swarm_agent.model.kinds import BY_NAME, KINDS, Kind
from swarm_agent.model.objects import FeatureLevel, Stored, Task

T = TypeVar("T", bound=Stored)


class TooNew(Exception):
    """A newer agent wrote this log entry or snapshot. Going on would drop what this agent does not know."""


def kind_named(name: str) -> Kind:
    """The kind of this name. Raises TooNew."""
    if name not in BY_NAME:
        raise TooNew(f"unknown kind {name!r}, made by a newer version: {levels.UPGRADE}")
    return BY_NAME[name]


def decode_stored(kind: Kind, data: msgspec.Raw) -> Any:
    """Decode a stored object. Raises TooNew for a feature level above this agent's."""
    obj = msgspec.json.decode(data, type=kind)
    if kind is FeatureLevel and (reason := levels.too_old(levels.CURRENT, obj.level)):
        raise TooNew(reason)
    return obj


class Table:
    """The live objects of one kind."""

    def __init__(self, kind: Kind) -> None:
        self._keys = KINDS[kind].indexes
        self.objects: dict[str, Any] = {}
        # Ordered dicts in place of sets: iteration order must be the same on every member, and string hashes are not.
        self.indexes: dict[str, dict[str, dict[str, None]]] = {name: {} for name in self._keys}
        self.encoded: dict[str, bytes] = {}  # the API JSON of current objects; see `Store.encoded`

    def put(self, id_: str, new: Any) -> Any:
        """Set an object, or remove it if `new` is None. Returns the old object or None."""
        old = self.objects.get(id_)
        self.encoded.pop(id_, None)
        for name, keys_of in self._keys.items():
            before = keys_of(old) if old is not None else ()
            after = keys_of(new) if new is not None else ()
            if before == after:
                continue
            index = self.indexes[name]
            for key in before:
                if key not in after:
                    ids = index[key]
                    del ids[id_]
                    if not ids:
                        del index[key]
            for key in after:
                index.setdefault(key, {})[id_] = None
        if new is None:
            self.objects.pop(id_, None)
        else:
            self.objects[id_] = new
        return old


class SharedParts:
    """Deduplicates equal parts of tasks in memory. `by_owner` holds the most recent parts, by owner id and part name.

    The tasks of a service mostly hold the same template, labels and networks, but each task is decoded from its own
    bytes. Using the equal parts of an earlier task more than halves the memory of many tasks. Objects are immutable,
    so sharing is safe.
    """

    def __init__(self) -> None:
        self.by_owner: dict[str, dict[str, Any]] = {}

    def share(self, obj: Any, old: Any = None) -> Any:
        """Return a task with its common parts deduplicated. Other objects are returned unchanged, and so is a task that
        still has the parts of its `old` version."""
        if not isinstance(obj, Task):
            return obj
        if old is not None and obj.spec is old.spec and obj.networks_attachments == old.networks_attachments:
            return obj
        service = obj.service_id
        return replace(
            obj,
            service_id=self._intern(service, "id", service),
            node_id=self._intern(obj.node_id, "id", obj.node_id),
            spec=self._intern(service, "spec", obj.spec),
            service_name=self._intern(service, "name", obj.service_name),
            service_labels=self._intern(service, "labels", obj.service_labels),
            endpoint=self._intern(service, "endpoint", obj.endpoint),
            networks_attachments=[
                replace(each, network=self._intern(each.network.id, "network", each.network))
                for each in obj.networks_attachments
            ],
        )

    def _intern(self, owner: str, what: str, part: Any) -> Any:
        """Return the cached part if it equals `part`. Otherwise cache and return `part`."""
        known = self.by_owner.setdefault(owner, {})
        if what not in known or known[what] != part:
            known[what] = part
        return known[what]
