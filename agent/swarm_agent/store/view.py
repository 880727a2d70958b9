"""Tables in memory, and consistent reads of them without copying.

`Tables` is the live state; only applied log entries change it. A reader sees it through an *overlay*, a small map of
objects that differ for this reader:

* A `View` is consistent at one log index. When the tables change while it exists, the old objects are saved in its
  overlay. Views are short-lived, so this costs nearly nothing.
* A transaction (tx.py) has its own writes in its overlay.

Views and tables belong to the thread of the event loop. Hand objects (immutable) to threads, not views.
"""

from __future__ import annotations

import weakref
from collections.abc import Iterable
from typing import Any, NamedTuple, cast

from msgspec.structs import replace

from swarm_agent.model.objects import Cluster, Task

from .tables import KINDS, NAME, Kind, T, kind_of

Overlay = dict[Kind, dict[str, Any]]
"""Objects that differ from the tables, by kind and id; None: not there."""


class Change(NamedTuple):
    """One object's change by one log entry: created (old is None), updated, or deleted (new is None)."""

    kind: type[Any]
    old: Any
    new: Any

    @property
    def id(self) -> str:
        return cast(str, (self.new if self.new is not None else self.old).id)


def creations(objects: Iterable[Any]) -> list[Change]:
    """A creation `Change` for each object, to initialize an empty subscriber."""
    return [Change(type(obj), None, obj) for obj in objects]


class Table:
    """The live objects of one kind."""

    def __init__(self, kind: Kind) -> None:
        self.kind = kind
        self.objects: dict[str, Any] = {}
        # Ordered dicts in place of sets: iteration order must be the same on every member, and string hashes are not.
        self.indexes: dict[str, dict[str, dict[str, None]]] = {name: {} for name in kind.indexes}
        self.encoded: dict[str, tuple[Any, bytes]] = {}

    def put(self, id_: str, new: Any) -> Any:
        """Set an object, or remove it if `new` is None. Returns the old object or None."""
        old = self.objects.get(id_)
        self.encoded.pop(id_, None)
        for name, keys_of in self.kind.indexes.items():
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


class Tables:
    """The live state of the store: one `Table` per kind. `index` is the last applied log index."""

    def __init__(self, index: int = 0) -> None:
        self.index = index
        self.tables: dict[Kind, Table] = {kind: Table(kind) for kind in KINDS}
        self._views: weakref.WeakValueDictionary[int, View] = weakref.WeakValueDictionary()  # by index
        self.parts = SharedParts()

    def view(self) -> View:
        """A consistent view as of now. The same one is handed out until something changes."""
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
            changes.append(Change(kind.type, old, new))
        self.index = index
        return changes

    def _forget_parts(self, removed: Any) -> None:
        """Drop the shared parts of owners that no longer exist. Tasks outlive their service, so each removal checks."""
        owners = [removed.id]
        if isinstance(removed, Task):
            owners = [removed.service_id, removed.node_id, *(each.network.id for each in removed.networks_attachments)]
        for owner in owners:
            if not any(owner in table.objects for table in self.tables.values()):
                self.parts.by_owner.pop(owner, None)


class Reader:
    """Reads of the tables seen through an overlay. The base of `View` and of a transaction."""

    __slots__ = ("__weakref__", "_tables", "index", "overlay")

    def __init__(self, tables: Tables, overlay: Overlay, index: int) -> None:
        self._tables = tables
        self.overlay = overlay
        self.index = index

    def get(self, type_: type[T], id_: str) -> T | None:
        """The object with exactly this id, or None."""
        kind = kind_of(type_)
        over = self.overlay.get(kind)
        objects: dict[str, T] = over if over is not None and id_ in over else self._tables.tables[kind].objects
        return objects.get(id_)

    def all(self, type_: type[T]) -> list[T]:
        """All objects of a kind, in the order in which they were first written."""
        kind = kind_of(type_)
        objects = self._tables.tables[kind].objects
        over = self.overlay.get(kind)
        return [obj for obj in {**objects, **over}.values() if obj is not None] if over else list(objects.values())

    def cluster(self) -> Cluster | None:
        """The cluster object; None until the first manager has stored it."""
        return next(iter(self.all(Cluster)), None)

    def find(self, type_: type[T], **where: str) -> list[T]:
        """Objects found under a key of an index (see tables.py), e.g. `view.find(Task, service_id=s)`."""
        ((name, key),) = where.items()
        kind = kind_of(type_)
        if name not in kind.indexes:
            raise TypeError(f"{type_.__name__} has no index {name!r}; it has {', '.join(kind.indexes) or 'none'}")
        table, over = self._tables.tables[kind], self.overlay.get(kind, {})
        found = [table.objects[id_] for id_ in table.indexes[name].get(key, ()) if id_ not in over]
        return found + [obj for obj in over.values() if obj is not None and key in kind.indexes[name](obj)]

    def by_name(self, type_: type[T], name: str) -> T | None:
        """The object of this name (case does not matter), or None; the first where names are not unique."""
        found = self.find(type_, **{NAME: name.lower()})
        return found[0] if found else None

    def by_prefix(self, type_: type[T], prefix: str) -> list[T]:
        """Objects whose id starts with `prefix`. The API uses this to resolve short ids."""
        exact = self.get(type_, prefix)
        if exact is not None:
            return [exact]
        return [obj for obj in self.all(type_) if obj.id.startswith(prefix)]


class View(Reader):
    """A read-only snapshot at log index `index`. Later changes to the store do not affect it."""

    __slots__ = ()
