"""A work queue for a pure planner: tracks which keys need planning, and when.

A control loop plans *keys* (a service, a node). A key is planned when a change marks it, or at a set time. Several
marks cause only one plan. Marks accumulate while plans are written, and there is no other debouncing: an idle loop
reacts at once, and a busy loop works in larger batches. A failed plan is retried with exponential backoff.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable

from swarm_agent.model.errors import ClusterError
from swarm_agent.model.times import SECOND

from .single_loop import BackgroundLoop

log = logging.getLogger(__name__)

Clock = Callable[[], int]
"""Wall clock in nanoseconds since the epoch; `time.time_ns` outside simulations. Waiting uses the event loop's
timers."""

WIDTH = 64
"""Keys planned concurrently. Their transactions share log entries, so more keys would only delay the first."""

RETRY_FIRST, RETRY_MOST = 0.1, 2.0
"""First and maximum retry delay for a failed plan, in seconds; the delay doubles. Plans fail while the store has no
leader or quorum."""

LONGEST_SLEEP = 60.0


class KeyLoop(BackgroundLoop):
    """Runs `work(key)` for each key that needs it, never twice at once for one key. `name` is for the log."""

    def __init__(self, name: str, work: Callable[[str], Awaitable[None]], *, clock: Clock) -> None:
        super().__init__()
        self.NAME = name
        self._work = work
        self._clock = clock
        self._due: dict[str, int] = {}
        """When each key is due (ns). 0 means marked: due now."""
        self._resting: dict[str, int] = {}
        self._backoff: dict[str, float] = {}  # seconds to wait after the next failure

    def mark(self, key: str) -> None:
        """Queue the key for planning. Cheap enough to call from a store subscriber."""
        self._due[key] = 0
        self.wake()

    def mark_all(self, keys: Iterable[str]) -> None:
        for key in keys:
            self.mark(key)

    def wake_at(self, key: str, when: int) -> None:
        """Plan the key at this time (ns), or earlier if it is marked; replaces the time set before."""
        if self._due.get(key) != 0:
            self._due[key] = when
            self.wake()

    def rest(self, key: str, until: int) -> None:
        """Do not plan the key before this time (ns); marks wait until then."""
        self._resting[key] = until

    async def reconcile(self) -> None:
        while keys := self._take():
            await asyncio.gather(*(self._one(key) for key in keys))
        self.every = None
        if self._due:
            first = min(max(when, self._resting.get(key, 0)) for key, when in self._due.items())
            # Sleep at least 1 ms, because the wall clock and the loop's timers may differ slightly. Sleep at most a
            # minute, because schedules follow a wall clock adjustment and timers do not.
            self.every = min(max((first - self._clock()) / SECOND, 0.001), LONGEST_SLEEP)

    def _take(self) -> list[str]:
        now = self._clock()
        self._resting = {key: until for key, until in self._resting.items() if until > now}
        keys = [key for key, when in self._due.items() if when <= now and key not in self._resting][:WIDTH]
        for key in keys:
            del self._due[key]
        return keys

    async def _one(self, key: str) -> None:
        try:
            await self._work(key)
        except Exception as error:
            pause = self._backoff.get(key, RETRY_FIRST)
            self._backoff[key] = min(2 * pause, RETRY_MOST)
            if isinstance(error, ClusterError):
                log.info("%s %s: %s; retrying in %.1f s", self.NAME, key, error, pause)
            else:
                log.exception("%s %s: planning failed; retrying in %.1f s", self.NAME, key, pause)
            self.wake_at(key, self._clock() + int(pause * SECOND))
        else:
            self._backoff.pop(key, None)
