"""Converts store changes to cluster events, and keeps the recent events for later queries.

As in Swarm, every manager derives events from its own copy of the store and keeps the last 256.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Iterator
from typing import Any

from swarm_agent.model import times
from swarm_agent.model.kinds import KINDS
from swarm_agent.model.objects import Node, Service
from swarm_agent.store.store import Store
from swarm_agent.store.view import Change

from .predicates import update_state

CATCH_UP = 30 * times.SECOND  # a starting manager has replayed its log by then
MAX_AGE = 10 * times.SECOND  # a younger change is live, not replayed from the log

Event = dict[str, Any]
"""An event in the format of GET /events."""


def event_of(change: Change, now_ns: int) -> Event | None:
    """The event for a store change; None for kinds without events (tasks, the cluster itself). The event's time is the
    object's timestamp, or `now_ns` for a removal."""
    if not KINDS[change.kind].events:
        return None
    action = "create" if change.old is None else "remove" if change.new is None else "update"
    obj = change.new if change.new is not None else change.old
    attributes = {"name": _name(obj)}
    if action == "update":
        for what, old, new in _compared(change.old, change.new):
            if old != new and new:
                attributes |= ({f"{what}.old": old} if old else {}) | {f"{what}.new": new}
    if change.new is not None:
        now_ns = times.parse_rfc3339(change.new.updated_at if action == "update" else change.new.created_at)
    return {
        "Type": change.kind.KIND,
        "Action": action,
        "Actor": {"ID": change.id, "Attributes": attributes},
        "scope": "swarm",
        "time": now_ns // times.SECOND,
        "timeNano": now_ns,
    }


def _name(obj: Any) -> str:
    return str(obj.spec.name or (obj.description.hostname if isinstance(obj, Node) else ""))


def _compared(old: Any, new: Any) -> Iterator[tuple[str, str, str]]:
    """Yield (attribute, old, new) for the attributes that Swarm reports in an update event. The caller omits an empty
    old value, and skips the attribute if the new value is empty."""
    if isinstance(old, Service):
        yield "replicas", _replicas(old), _replicas(new)
        yield "image", _image(old), _image(new)
        yield "updatestate", update_state(old), update_state(new)
    elif isinstance(old, Node):
        yield "availability", old.spec.availability, new.spec.availability
        yield "role", old.spec.role, new.spec.role
        yield "state", old.status.state, new.status.state
        before, after = old.manager_status, new.manager_status
        if before is not None and after is not None:  # otherwise the role attribute covers the change
            yield "leader", str(before.leader).lower(), str(after.leader).lower()
            yield "reachability", before.reachability, after.reachability


def _replicas(service: Service) -> str:
    mode = service.spec.mode.replicated
    return str(mode.replicas) if mode is not None else ""


def _image(service: Service) -> str:
    return service.spec.task_template.container.image


class History:
    """The most recent events since this manager opened its store."""

    LIMIT = 256

    def __init__(self, store: Store, clock: Callable[[], int] = time.time_ns) -> None:
        self._events: deque[Event] = deque(maxlen=self.LIMIT)
        self._clock = clock
        self._caught_up_by = clock() + CATCH_UP
        store.subscribe(self._changed)

    def between(self, since: int, until: int) -> list[Event]:
        """The events in a time range, oldest first. Times are ns since the epoch; `until` 0 means now."""
        known = sorted(self._events, key=lambda event: event["timeNano"])  # a snapshot orders them by kind
        return [event for event in known if since <= event["timeNano"] and (not until or event["timeNano"] <= until)]

    def _changed(self, changes: list[Change]) -> None:
        now = self._clock()
        for change in changes:
            if now < self._caught_up_by and change.new is not None:
                age = now - times.parse_rfc3339(change.new.updated_at)
                self._caught_up_by = now if age < MAX_AGE else self._caught_up_by
            event = event_of(change, now)
            # Skip removals while replaying an old log, because their time is unknown.
            if event is not None and (change.new is not None or now >= self._caught_up_by):
                self._events.append(event)
