"""The basic control loop: it checks the current state, takes the next step that is due, and waits for a trigger to run
again.

A trigger is a change to an object of a watched kind, a call of `wake`, or a timer. A pass needs no state from the
previous one, so it picks up any missed, interrupted or refused work. All control loops build on this module.
"""

from __future__ import annotations

import asyncio
import logging
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any, ClassVar

from swarm_agent.model.errors import ClusterError
from swarm_agent.store.store import Store
from swarm_agent.store.view import Change
from swarm_agent.system.background import end, is_set_within

log = logging.getLogger(__name__)


class BackgroundLoop(ABC):
    """Subclasses implement `reconcile`. `every`: seconds between passes if nothing wakes the loop, None for no timer.
    `retry`: seconds to wait after a failed pass."""

    NAME: str

    def __init__(self, *, every: float | None = None, retry: float = 1.0) -> None:
        self.every = every
        self._retry = retry
        self._wake = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    @abstractmethod
    async def reconcile(self) -> None:
        """Run one pass. If it raises, the loop retries it."""

    def wake(self) -> None:
        """Request another pass."""
        self._wake.set()

    async def start(self) -> None:
        """Start the loop. The first pass runs at once."""
        self._task = asyncio.create_task(self._run(), name=self.NAME)

    async def stop(self) -> None:
        """Stop the loop. A write in progress may still take effect."""
        await end(self._task)
        self._task = None

    async def _run(self) -> None:
        while True:
            self._wake.clear()
            try:
                await self.reconcile()
                pause = self.every
            except ClusterError as error:  # no quorum, or no longer the leader: the next pass retries the work
                log.info("%s: postponed: %s", self.NAME, error)
                pause = self._retry
            except Exception:
                log.exception("%s failed; retrying", self.NAME)
                pause = self._retry
            await is_set_within(self._wake, pause)


class SingleLoop(BackgroundLoop):
    """A loop that also runs when an object of one of its `KINDS` changes."""

    KINDS: ClassVar[tuple[type[Any], ...]] = ()

    def __init__(self, store: Store, *, every: float | None = None, retry: float = 1.0) -> None:
        super().__init__(every=every, retry=retry)
        self._store = store
        self._unsubscribe: Callable[[], None] = lambda: None

    async def start(self) -> None:
        """Start the loop. The first pass runs at once."""
        self._unsubscribe = self._store.subscribe(self._changed)
        await super().start()

    async def stop(self) -> None:
        """Stop the loop. A write in progress may still take effect."""
        self._unsubscribe()
        await super().stop()

    def concerns(self, change: Change) -> bool:
        """Whether a change can give the loop work. A loop whose pass reads all services narrows this."""
        return change.kind in self.KINDS

    def _changed(self, changes: list[Change]) -> None:
        if any(map(self.concerns, changes)):
            self.wake()
