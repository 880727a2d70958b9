"""Notifications from a node: futures for callers, and callbacks for listeners."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Generic, TypeVar

from .errors import LeadershipLost
from .messages import LogEntry

log = logging.getLogger(__name__)

T = TypeVar("T")


class Listeners(Generic[T]):
    """Callbacks for one kind of event, named by `about`. A failing callback is logged and does not affect others."""

    def __init__(self, about: str) -> None:
        self._about = about
        self._callbacks: list[Callable[[T], None]] = []

    def add(self, callback: Callable[[T], None]) -> Callable[[], None]:
        """Register a callback. Return a function that removes it."""

        def end() -> None:
            if callback in self._callbacks:
                self._callbacks.remove(callback)

        self._callbacks.append(callback)
        return end

    def tell(self, news: T) -> None:
        for callback in tuple(self._callbacks):
            try:
                callback(news)
            except Exception:
                log.exception("a callback for raft %s failed", self._about)


class Waiting:
    """The futures of one node's callers. Each gets a result, or an error when the node stops leading or stops."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._proposals: dict[int, tuple[int, asyncio.Future[int]]] = {}
        self._reads: dict[int, asyncio.Future[int]] = {}

    def for_entry(self, index: int, term: int) -> asyncio.Future[int]:
        """A future for the index, set when the entry is applied. LeadershipLost if another term's entry replaced it."""
        future: asyncio.Future[int] = self._loop.create_future()
        self._proposals[index] = (term, future)
        return future

    def for_read(self, id_: int) -> asyncio.Future[int]:
        """A future for the index at which the read is safe. Call `forget_read` afterwards."""
        self._reads[id_] = self._loop.create_future()
        return self._reads[id_]

    def forget_read(self, id_: int) -> None:
        self._reads.pop(id_, None)

    def entry_applied(self, entry: LogEntry) -> None:
        term, future = self._proposals.pop(entry.index, (0, None))
        if future is None or future.done():
            return
        if term == entry.term:
            future.set_result(entry.index)
        else:
            future.set_exception(LeadershipLost())

    def read_confirmed(self, id_: int, index: int) -> None:
        """Resolve a read with the index that must be applied before it is answered."""
        future = self._reads.get(id_)
        if future is not None and not future.done():
            future.set_result(index)

    def leadership_lost(self) -> None:
        """Fail all pending proposals with LeadershipLost. They may or may not be committed."""
        proposals, self._proposals = self._proposals, {}
        for _, future in proposals.values():
            if not future.done():
                future.set_exception(LeadershipLost())
