"""Drives a planning core: feeds it store changes and writes its decisions in batches (scheduler and allocator).

A core plans on its own copy of the state and assumes that its decisions will be stored. Each write transaction checks
that the object's version and the decision's other inputs are unchanged. A stale decision is refused, and the core gets
a change from its decision back to the stored object. So no write is based on outdated state, and two loops cannot
overwrite each other.
"""

from __future__ import annotations

import asyncio
import logging
import time
from abc import abstractmethod
from collections.abc import Callable, Iterable, Sequence
from typing import Any, ClassVar, Protocol

from swarm_agent.model.errors import ClusterError
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Change, creations
from swarm_client.rules.words import format_count

from .single_loop import SingleLoop

log = logging.getLogger(__name__)

DEBOUNCE = 0.002
"""Seconds to wait for more changes: enough to batch a service's tasks, too short to notice."""

SLICE = 400
"""Objects to plan before yielding to the event loop: a few milliseconds of work."""

LOAD = 2000
"""Objects to load before yielding to the event loop."""

RETRY = 0.5
"""Seconds before a failed write (for example, without quorum) is retried."""


class PlanningCore(Protocol):
    """The planner that a `CoreLoop` drives. Times are nanoseconds since the epoch."""

    def apply(self, changes: Iterable[Change], now: int) -> None:
        """Apply store changes in order. At startup, all objects arrive as creations, in the order of `KINDS`."""

    def plan(self, limit: int, now: int) -> Sequence[Any]:
        """Return new versions of up to about `limit` objects. Earlier decisions were stored or undone."""

    @property
    def busy(self) -> bool:
        """`plan` should be called again at once."""

    @property
    def wake_at(self) -> int | None:
        """When to call `plan` even if nothing changes."""


class CoreLoop(SingleLoop):
    """Runs a core on a store while this manager leads. `clock`: nanoseconds since the epoch."""

    CORE: ClassVar[type[PlanningCore]]

    def __init__(self, store: Store, *, clock: Callable[[], int] = time.time_ns) -> None:
        super().__init__(store, retry=0)
        self._clock = clock
        self._core: PlanningCore | None = None
        self._changes: list[Change] = []
        # Ids and versions of objects that the core cannot process. A new version is tried again.
        self._ignored: set[tuple[str, int]] = set()

    @abstractmethod
    def still_right(self, tx: Tx, obj: Any) -> bool:
        """Whether the other objects that the decision depends on still allow it."""

    def _changed(self, changes: list[Change]) -> None:
        self._changes += [change for change in changes if change.kind in self.KINDS]
        super()._changed(changes)

    async def reconcile(self) -> None:
        if self._core is not None:
            await asyncio.sleep(DEBOUNCE)
        core, self._core = self._core, None  # after a failure the core's state is unknown, so it is rebuilt
        try:
            core = core or await self._load()
            await self._drive(core)
        except Exception:
            await asyncio.sleep(RETRY)  # a minimum pause, even if changes keep arriving
            raise
        self._core = core
        self.every = None if core.wake_at is None else max(0.0, (core.wake_at - self._clock()) / 1e9)

    async def _load(self) -> PlanningCore:
        """Build a core from the store."""
        await self._barrier()
        self._changes.clear()
        view, core = self._store.view(), self.CORE()
        for kind in self.KINDS:
            objects = view.all(kind)
            for start in range(0, len(objects), LOAD):
                self._apply(core, creations(objects[start : start + LOAD]))
                await asyncio.sleep(0)
        return core

    async def _barrier(self) -> None:
        """Wait until all earlier writes have been applied or can no longer take effect. A failed write, or one from an
        earlier run of this loop, may still reach the log. Planning without it could allocate an address twice."""
        await self._store.update(lambda _: None)  # runs after all earlier writes are applied

    async def _drive(self, core: PlanningCore) -> None:
        while True:
            self._apply_new(core)
            decisions = core.plan(SLICE, self._clock())
            if decisions:
                await self._store_all(core, decisions)
            elif core.busy:
                await asyncio.sleep(0)
            else:
                return

    def _apply_new(self, core: PlanningCore) -> None:
        changes, self._changes = self._changes, []
        self._apply(core, changes)

    def _apply(self, core: PlanningCore, changes: list[Change]) -> None:
        if self._ignored:
            changes = [it for it in changes if it.new is None or (it.id, it.new.version.index) not in self._ignored]
        try:
            core.apply(changes, self._clock())
        except Exception:
            self._ignore_unprocessable([change.new for change in changes if change.new is not None])
            raise

    def _ignore_unprocessable(self, objects: Iterable[Any]) -> None:
        """Ignore from now on each object that also makes an empty core fail. One bad object must not block all the
        others."""
        for obj in objects:
            try:
                self.CORE().apply(creations([obj]), self._clock())
            except Exception as error:
                log.error("the %s ignores %s %s, which it cannot process: %r", self.NAME, obj.KIND, obj.id, error)
                self._ignored.add((obj.id, obj.version.index))

    async def _store_all(self, core: PlanningCore, decisions: Sequence[Any]) -> None:
        refused: dict[str, Any] = {}

        def write(tx: Tx, part: Sequence[Any]) -> None:
            for obj in part:
                stored: Any = tx.get(type(obj), obj.id)
                if stored is not None and stored.version.index == obj.version.index and self.still_right(tx, obj):
                    tx.update(obj)
                    refused.pop(obj.id, None)  # a transaction may run twice
                else:
                    refused[obj.id] = obj

        try:
            await self._store.update_in_parts(decisions, write)
        except ClusterError as error:
            log.warning("%s: cannot store %s; retrying: %s", self.NAME, format_count(len(decisions), "decision"), error)
            await asyncio.sleep(RETRY)
            await self._barrier()
            refused = {obj.id: obj for obj in decisions}
        # Apply pending changes first, because they are older than the objects that undo the decisions.
        self._apply_new(core)
        view = self._store.view()
        self._apply(core, [Change(type(obj), obj, view.get(type(obj), obj.id)) for obj in refused.values()])
