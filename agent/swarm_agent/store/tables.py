"""The kinds of object that the store holds, and the table of one kind with its indexes.

A kind is the objects' struct type. Its `KIND` names it in log entries and snapshots, so that text must never change.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from msgspec.structs import replace

from swarm_agent.model.objects import Cluster, Config, FeatureLevel, Network, Node, Secret, Service, Stored, Task

T = TypeVar("T", bound=Stored)

Kind = type[Any]

Keys = Callable[[Any], tuple[str, ...]]
"""A function that returns an object's keys in one index. An object without keys is not in the index."""

NAME = "name"
"""The index that `by_name` reads. Its keys are lower-cased: names are unique without regard to case, as in SwarmKit."""


def _key(text: str) -> tuple[str, ...]:
    return (text,) if text else ()


def _name(obj: Any) -> tuple[str, ...]:
    return _key(obj.spec.name.lower())


def _network_ids(service: Service) -> tuple[str, ...]:
    networks = (*service.spec.task_template.networks, *service.spec.networks)
    return tuple(dict.fromkeys(network.target for network in networks))


INDEXES: dict[Kind, dict[str, Keys]] = {
    Cluster: {},
    Node: {
        NAME: lambda node: _key(node.description.hostname.lower()),
        "role": lambda node: _key(node.spec.role),
        "manages": lambda node: ("yes",) if node.manager_status is not None else (),
    },
    Service: {NAME: _name, "network_id": _network_ids},
    Task: {"service_id": lambda task: _key(task.service_id), "node_id": lambda task: _key(task.node_id)},
    Network: {NAME: _name},
    Secret: {NAME: _name},
    Config: {NAME: _name},
    FeatureLevel: {},
}
"""All kinds in the store, each with its indexes. `by_name` finds nodes by hostname, which need not be unique."""

NAME_CONFLICTS: dict[Kind, str] = {
    Service: "name conflicts with an existing object: service {} already exists",
    Network: "network with name {} already exists",
    Secret: "secret {} already exists",
    Config: "config {} already exists",
}
"""The kinds whose names are unique, each with the error for a name that is taken."""

BY_NAME: dict[str, Kind] = {kind.KIND: kind for kind in INDEXES}


class Table:
    """The live objects of one kind."""

    def __init__(self, kind: Kind) -> None:
        self._keys = INDEXES[kind]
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
