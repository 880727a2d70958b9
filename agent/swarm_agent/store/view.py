"""Tables in memory, and consistent reads of them without copying.

`Tables` is the live state; only applied log entries change it. A reader sees it through an *overlay*, a small map of
objects that differ for this reader:

* A `View` is consistent at one log index. When the tables change while it exists, the old objects are saved in its
  overlay. Views are short-lived, so this costs nearly nothing.
* A transaction (tx.py) has its own writes in its overlay.

Views and tables belong to the thread of the event loop. Pass only the immutable objects to other threads.
"""

from __future__ import annotations

import weakref
from collections.abc import Iterable
from typing import Any, NamedTuple, cast

from swarm_agent.model.kinds import KINDS, NAME, Kind
from swarm_agent.model.objects import Cluster, Task

from .tables import SharedParts, T, Table

Overlay = dict[Kind, dict[str, Any]]
"""Objects that differ from the tables, by kind and id; None means that the object does not exist."""


class Change(NamedTuple):
    """One object's change by one log entry: created (old is None), updated, or deleted (new is None)."""

    kind: Kind
    old: Any
    new: Any

    @property
    def id(self) -> str:
        return cast(str, (self.new if self.new is not None else self.old).id)


def creations(objects: Iterable[Any]) -> list[Change]:
    """A creation `Change` for each object, to initialize an empty subscriber."""
    return [Change(type(obj), None, obj) for obj in objects]


class Tables:
    """The live state of the store: one `Table` per kind. `index` is the last applied log index."""

    def __init__(self, index: int = 0) -> None:
        self.index = index
        self.tables: dict[Kind, Table] = {kind: Table(kind) for kind in KINDS}
        self._views: weakref.WeakValueDictionary[int, View] = weakref.WeakValueDictionary()  # by index
        self.parts = SharedParts()

    def view(self) -> View:
        """A consistent view of the current state. Returns the same view until something changes."""
        view = self._views.get(self.index)
        if view is None:
            view = self._views[self.index] = View(self, {}, self.index)
        return view

    def apply(self, index: int, puts: Iterable[tuple[Kind, str, Any]]) -> list[Change]:
        """Apply one log entry and return its changes in order."""
        changes, views = [], list(self._views.values())
        for kind, id_, put in puts:
            table = self.tables[kind]
            new = self.parts.share(put, table.objects.get(id_))
            old = table.put(id_, new)
            if old is None and new is None:
                continue
            if new is None:
                self._forget_parts(old)
            for view in views:
                view.overlay.setdefault(kind, {}).setdefault(id_, old)
            changes.append(Change(kind, old, new))
        self.index = index
        return changes

    def _forget_parts(self, removed: Any) -> None:
        """Drop the shared parts of owners that no longer exist. Tasks outlive their service, so each removal checks."""
        owners = [removed.id]
        if isinstance(removed, Task):
            owners = [removed.service_id, removed.node_id, *(each.network.id for each in removed.networks_attachments)]
        for owner in owners:
            if owner in self.parts.by_owner and not any(owner in table.objects for table in self.tables.values()):
                del self.parts.by_owner[owner]


class Reader:
    """Reads of the tables seen through an overlay. The base of `View` and of a transaction."""

    __slots__ = ("__weakref__", "_tables", "index", "overlay")

    def __init__(self, tables: Tables, overlay: Overlay, index: int) -> None:
        self._tables = tables
        self.overlay = overlay
        self.index = index

    def get(self, kind: type[T], id_: str) -> T | None:
        """The object with exactly this id, or None."""
        over = self.overlay.get(kind)
        objects: dict[str, T] = over if over is not None and id_ in over else self._tables.tables[kind].objects
        return objects.get(id_)

    def all(self, kind: type[T]) -> list[T]:
        """All objects of a kind, in the order in which they were first written."""
        objects = self._tables.tables[kind].objects
        over = self.overlay.get(kind)
        return [obj for obj in {**objects, **over}.values() if obj is not None] if over else list(objects.values())

    def count(self, kind: Kind) -> int:
        """Count the objects of a kind without listing them."""
        objects = self._tables.tables[kind].objects
        total = len(objects)
        for id_, obj in self.overlay.get(kind, {}).items():
            total += (obj is not None) - (id_ in objects)
        return total

    def cluster(self) -> Cluster | None:
        """The cluster object; None until the first manager has stored it."""
        return next(iter(self.all(Cluster)), None)

    def cluster_labels(self) -> dict[str, str]:
        """The cluster's labels, which hold its settings; none until it is stored."""
        cluster = self.cluster()
        return cluster.spec.labels if cluster is not None else {}

    def find(self, kind: type[T], **where: str) -> list[T]:
        """Objects found under a key of an index (see model/kinds.py), e.g. `view.find(Task, service_id=s)`."""
        ((name, key),) = where.items()
        indexes = KINDS[kind].indexes
        if name not in indexes:
            raise TypeError(f"{kind.__name__} has no index {name!r}; it has {', '.join(indexes) or 'none'}")
        table, over = self._tables.tables[kind], self.overlay.get(kind, {})
        found = [table.objects[id_] for id_ in table.indexes[name].get(key, ()) if id_ not in over]
        if not over:
            return found
        return found + [obj for obj in over.values() if obj is not None and key in indexes[name](obj)]

    def by_name(self, kind: type[T], name: str) -> T | None:
        """The object of this name (case does not matter), or None. If several match, the first one."""
        found = self.find(kind, **{NAME: name.lower()})
        return found[0] if found else None

    def by_prefix(self, kind: type[T], prefix: str) -> list[T]:
        """Objects whose id starts with `prefix`. The API uses this to resolve short ids."""
        exact = self.get(kind, prefix)
        if exact is not None:
            return [exact]
        return [obj for obj in self.all(kind) if obj.id.startswith(prefix)]


class View(Reader):
    """A read-only snapshot at log index `index`. Later changes to the store do not affect it."""

    __slots__ = ()
