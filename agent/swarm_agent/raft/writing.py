"""The driver's writes, in the order of the Readys.

One write with its sync runs at a time, in the log's thread. Later ones queue up, and the next write covers them all. So
the slower the disk, the larger the writes.
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from queue import SimpleQueue
from typing import Any, TypeVar, TypeVarTuple

from .ready import Ready
from .storage import Storage
from .wal import WriteBatch

R = TypeVar("R")
Arguments = TypeVarTuple("Arguments")

Done = Callable[[Any, BaseException | None], None]
"""A callback that runs in the event loop with a call's result or error."""

MAX_WAITING = 1024
"""Maximum number of queued Readys. The core bounds their content, but each heartbeat would add one while the disk
hangs."""


class DiskThread:
    """A thread that runs calls in order and notifies the event loop when each is done.

    An executor does the same with a lock, a condition and two futures for each call. Every request waits for a write of
    the log, so that would cost a tenth of a leader's time. The thread does not keep the process alive: after a failed
    sync the process ends at once, even when the disk hangs.
    """

    def __init__(self, name: str) -> None:
        self._loop = asyncio.get_running_loop()
        self._calls: SimpleQueue[tuple[Callable[[], Any], Done] | None] = SimpleQueue()
        self._stopped = False
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)
        self._thread.start()

    def submit(self, call: Callable[[], Any], done: Done) -> None:
        """Run a call after all earlier ones, then call `done`. After `stop` nothing happens."""
        if not self._stopped:
            self._calls.put((call, done))

    def run(self, call: Callable[[*Arguments], R], *arguments: *Arguments) -> asyncio.Future[R]:
        """Like `submit`, but return a future (cancelled after `stop`). The call runs even if nobody awaits it."""
        future: asyncio.Future[R] = self._loop.create_future()
        if self._stopped:
            future.cancel()
            return future

        def done(result: R, error: BaseException | None) -> None:
            if future.done():
                return
            if error is None:
                future.set_result(result)
            else:
                future.set_exception(error)

        self.submit(lambda: call(*arguments), done)
        return future

    async def stop(self) -> None:
        """Return when all earlier calls are done and the thread has ended."""
        self._stopped = True
        self._calls.put(None)
        await asyncio.to_thread(self._thread.join)

    def _run(self) -> None:
        while (item := self._calls.get()) is not None:
            call, done = item
            try:
                result, failure = call(), None
            except BaseException as error:
                result, failure = None, error
            with contextlib.suppress(RuntimeError):  # the loop is closed
                self._loop.call_soon_threadsafe(done, result, failure)
            del item, call, done, result, failure  # hold no references while waiting for the next call


@dataclass(slots=True)
class Writer:
    """Writes Readys to disk, then calls `_on_written(readys)` or `_failed(error)`. It stops after a failure."""

    _worker: DiskThread
    _storage: Storage
    _on_written: Callable[[Sequence[Ready]], None]
    _failed: Callable[[BaseException], None]
    _waiting: list[Ready] = field(default_factory=list)
    _since: float | None = None  # when the current write began

    @property
    def idle(self) -> bool:
        """Whether no write is running or queued. A Ready without writes can then skip the queue."""
        return self._since is None and not self._waiting

    @property
    def full(self) -> bool:
        """Whether the queue is full. The member must then handle no messages or ticks until the disk catches up."""
        return len(self._waiting) >= MAX_WAITING

    @property
    def hanging(self) -> float:
        """Seconds since the current write began."""
        return 0.0 if self._since is None else asyncio.get_running_loop().time() - self._since

    def add(self, ready: Ready) -> None:
        """Queue this Ready for writing, after the earlier ones."""
        self._waiting.append(ready)
        if self._since is None:
            self._begin()

    def stop(self) -> None:
        self._waiting.clear()

    def _begin(self) -> None:
        readys, self._waiting = self._waiting, []
        batches = [WriteBatch(ready.hard_state, ready.snapshot, ready.entries) for ready in readys if ready.persists]
        if not batches:
            self._on_written(readys)
            return
        self._since = asyncio.get_running_loop().time()
        self._worker.submit(lambda: self._storage.write(batches), lambda _, error: self._done(readys, error))

    def _done(self, readys: Sequence[Ready], error: BaseException | None) -> None:
        if error is not None:
            self._failed(error)
            return
        self._since = None
        self._on_written(readys)
        if self._waiting and self._since is None:
            self._begin()
