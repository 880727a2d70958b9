"""Tells a dead registry from a pull that waits for its turn.

The engine has three download slots for all pulls, and a pull that waits for one reports nothing. So a short silence
ends a pull only before the registry has answered it. Progress of other pulls extends both limits.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from functools import partial

STALL_STARTED = 900.0
"""Seconds without progress in any pull after which a started pull fails. Users' own pulls may hold the slots."""


@dataclass(eq=False, slots=True)
class _WatchedPull:
    registry: str
    patience: float  # seconds
    limit: asyncio.Timeout
    started: bool = False


class Stalled(Exception):
    """A pull made no progress. `started`: the registry had answered it."""

    def __init__(self, seconds: float, *, started: bool) -> None:
        what = "the download made no progress" if started else "the registry was silent"
        super().__init__(f"{what} for {seconds:g} s")


class PullWatch:
    """The time limits of the pulls in progress."""

    def __init__(self) -> None:
        self._pulls: set[_WatchedPull] = set()
        self.advances = 0  # signs of progress in any pull

    @contextlib.asynccontextmanager
    async def watching(self, registry: str, patience: float) -> AsyncIterator[Callable[[], None]]:
        """Wrap a pull, and yield the function to call at each sign of progress. `patience`: seconds to wait for the
        first one. Raises Stalled."""
        pull = _WatchedPull(registry, patience, asyncio.timeout(patience))
        try:
            async with pull.limit:
                self._pulls.add(pull)
                yield partial(self._progress, pull)
        except TimeoutError:
            raise Stalled(pull.patience, started=pull.started) from None
        finally:
            self._pulls.discard(pull)

    def _progress(self, moving: _WatchedPull) -> None:
        self.advances += 1
        moving.started, moving.patience = True, STALL_STARTED
        now = asyncio.get_running_loop().time()
        for pull in self._pulls:
            if (pull.started or pull.registry == moving.registry) and not pull.limit.expired():
                pull.limit.reschedule(now + pull.patience)
