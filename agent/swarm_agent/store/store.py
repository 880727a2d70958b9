"""`Store`: the replicated state of the cluster, on every manager.

Writes run on the leader. `update(fn)` queues a function. A background task (the pump) runs the queued functions in
order and proposes their changes as *one* log entry. Callers return when it is committed and applied here. New calls
queue up meanwhile, so many writes share one disk sync.

Only one entry is in flight at a time, so the state cannot change between evaluating transactions and applying them. If
a proposal's outcome is unknown (leadership lost), writes resume only when the proposer reports that this member leads
again and has applied all earlier entries.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Protocol, TypeVar

from swarm_agent.model import times
from swarm_agent.model.base import encode
from swarm_agent.model.errors import OutOfSequence, UnknownError
from swarm_agent.model.kinds import KINDS
from swarm_agent.model.objects import Task, Version
from swarm_agent.system.background import Listeners
from swarm_agent.system.histogram import Histogram

from . import snapshot
from .tx import Batch, BatchFull, StoreEntry, TooLarge, Tx, decode_entry, encode_entry
from .view import Change, Tables, View

log = logging.getLogger(__name__)

R = TypeVar("R")
T = TypeVar("T")

MAX_QUEUE = 10_000
"""Maximum number of queued writes. Further writes are refused, because their callers would time out before they are
served."""

BATCH_SIZE = 200
"""Objects that `update_in_parts` writes in one transaction, as SwarmKit does."""

GATHER_TURNS, GATHER_TIME = 4, 0.005
"""Between two batches, the pump yields for this many turns of the event loop, or until this many seconds have passed.
In these turns, the callers of one batch send their responses and read their clients' next requests. Otherwise, clients
split into two groups that take turns, which doubles the number of entries and disk syncs. The pump never sleeps."""


class Proposer(Protocol):
    """Replicates the store's entries. In production, this is the raft driver."""

    def next_index(self) -> int:
        """The log index that an entry proposed now would get. Raises a ClusterError if this member does not lead, or
        has not yet applied everything from before its leadership."""

    async def propose(self, data: bytes) -> int:
        """Replicate an entry and return its log index once it is committed and applied here. Appends before the first
        await. Raises a ClusterError; if the entry may still commit, it raises only after leadership is lost."""

    async def barrier(self) -> None:
        """Return when this member has applied everything that was committed anywhere when it was called."""


class Store:
    """The cluster's objects on this member. `clock` gives RFC 3339 times for created_at and updated_at.

    `read_times` and `write_times` record how long callers waited for `read` and `update`. `entry_times` records how
    long log entries took to be committed and applied.
    """

    def __init__(self, proposer: Proposer | None = None, *, clock: Callable[[], str] = times.now) -> None:
        self.proposer = proposer
        self._clock = clock
        self._tables = Tables()
        self._view: View | None = None  # the current one; it is dropped before the tables change
        self._queue: deque[tuple[Callable[[Tx], Any], asyncio.Future[Any]]] = deque()
        self._pump: asyncio.Task[None] | None = None
        self._subscribers: Listeners[list[Change]] = Listeners("store changes")
        self._skipped = 0
        self._proposed: tuple[bytes, StoreEntry, dict[str, Any]] | None = None
        """The entry in flight: encoded, not encoded, and its tasks by id. The leader need not decode it again."""
        self.read_times, self.write_times, self.entry_times = Histogram(), Histogram(), Histogram()

    # --- reads -------------------------------------------------------------------------------------------------------

    def view(self) -> View:
        """The state at the last entry that this member applied. The call is cheap, but may lag behind the leader."""
        if self._view is None:
            self._view = self._tables.view()
        return self._view

    def counts(self) -> dict[str, int]:
        return {kind.KIND: len(table.objects) for kind, table in self._tables.tables.items() if KINDS[kind].listed}

    @property
    def index(self) -> int:
        """Log index of the last applied entry."""
        return self._tables.index

    @property
    def queued(self) -> int:
        return len(self._queue)

    async def read(self) -> View:
        """A view that contains everything acknowledged before the call (linearizable). Raises a ClusterError without
        quorum."""
        began = time.monotonic()
        try:
            await self._proposer.barrier()
        finally:
            self.read_times.observe(time.monotonic() - began)
        return self.view()

    def encoded(self, obj: Any) -> bytes:
        """The object's API JSON. It is cached per stored object, so listing many objects only joins bytes."""
        table = self._tables.tables[type(obj)]
        id_: str = obj.id
        if table.objects.get(id_) is not obj:
            return encode(obj)
        data = table.encoded.get(id_)
        if data is None:
            data = table.encoded[id_] = encode(obj)
        return data

    # --- writes ------------------------------------------------------------------------------------------------------

    def draft(self) -> Tx:
        """A transaction that is never committed. It is valid until the caller awaits something."""
        return Tx(self._tables, {}, Version(index=self._tables.index + 1), self._clock())

    async def update(self, fn: Callable[[Tx], R]) -> R:
        """Run `fn(tx)` on the leader's state and replicate its changes. Returns the result of `fn` once the changes are
        applied here.

        `fn` is synchronous, must only change `tx`, and may be run more than once. If it raises, nothing is changed, and
        the error is raised here once everything that `fn` saw is applied. If it changes nothing, nothing is proposed.
        Raises OutOfSequence, NotFound and AlreadyExists from `tx`, TooLarge, and the proposer's errors (not leading, no
        quorum).
        """
        if len(self._queue) >= MAX_QUEUE:
            raise UnknownError(f"too many writes are waiting ({MAX_QUEUE}); try again later")
        future: asyncio.Future[R] = asyncio.get_running_loop().create_future()
        self._queue.append((fn, future))
        if self._pump is None:
            self._pump = asyncio.create_task(self._run_pump(), name="store-pump")
        began = time.monotonic()
        try:
            return await future
        finally:
            self.write_times.observe(time.monotonic() - began)

    async def update_in_parts(self, items: Sequence[T], write: Callable[[Tx, Sequence[T]], None]) -> None:
        """Call `write(tx, part)` for all items, in order, with up to BATCH_SIZE items per transaction. Each part must
        be valid on its own.

        An entry usually has room for far more than BATCH_SIZE objects. If large specs make a part too big, it is split
        in halves. Raises ClusterError; some parts may already be written by then.
        """
        parts = [items[start : start + BATCH_SIZE] for start in range(0, len(items), BATCH_SIZE)]
        failure: TooLarge | None = None
        while parts:
            part = parts.pop(0)
            try:
                await self.update(lambda tx, part=part: write(tx, part))  # type: ignore[misc]
            except TooLarge as error:
                middle = len(part) // 2
                if middle:
                    parts[:0] = [part[:middle], part[middle:]]
                else:
                    failure = error  # one oversized object must not block the others
        if failure is not None:
            raise failure

    @property
    def _proposer(self) -> Proposer:
        if self.proposer is None:
            raise RuntimeError("the store has no proposer yet")
        return self.proposer

    async def _run_pump(self) -> None:
        loop = asyncio.get_running_loop()
        try:
            while self._queue:
                await self._one_batch()
                deadline = loop.time() + GATHER_TIME
                for _ in range(GATHER_TURNS):
                    if loop.time() < deadline:
                        await asyncio.sleep(0)
        finally:
            self._pump = None

    async def _one_batch(self) -> None:
        try:
            index = self._proposer.next_index()
        except Exception as error:
            self._fail_queue(error)
            return
        batch = Batch(self._tables, index)
        # Errors wait for the entry, just like results: the entry may hold the write that caused the error, and a
        # caller that reads again must find that write.
        waiting: list[tuple[asyncio.Future[Any], Any, Exception | None]] = []
        while self._queue and not batch.full:
            fn, future = self._queue.popleft()
            if future.done():  # the caller gave up while waiting
                continue
            try:
                waiting.append((future, batch.run(fn, self._clock()), None))
            except BatchFull:
                self._queue.appendleft((fn, future))
                break
            except Exception as error:
                waiting.append((future, None, error))
        try:
            # The index is still valid: there was no await since next_index(), and propose() appends before it awaits.
            await self._commit(batch)
        except Exception as error:
            waiting = [(future, None, error) for future, _, _ in waiting]
        except BaseException:
            for future, _, _ in waiting:
                future.cancel()
            raise
        for future, result, failure in waiting:
            if future.done():
                continue
            if failure is None:
                future.set_result(result)
            else:
                future.set_exception(failure)

    async def _commit(self, batch: Batch) -> None:
        """Propose the batch's changes, if it has any, and wait until they are applied."""
        entry = batch.entry()
        if entry is None:
            return
        skipped, began = self._skipped, time.monotonic()
        data = encode_entry(entry)
        self._proposed = data, entry, batch.overlay.get(Task, {})
        try:
            await self._proposer.propose(data)
        finally:
            self._proposed = None
            self.entry_times.observe(time.monotonic() - began)
        if self._skipped != skipped:
            raise OutOfSequence  # every member skipped the entry; the callers may retry

    def _fail_queue(self, error: Exception) -> None:
        while self._queue:
            _, future = self._queue.popleft()
            if not future.done():
                future.set_exception(error)

    # --- calls from raft ---------------------------------------------------------------------------------------------

    def apply(self, index: int, data: bytes) -> None:
        """Apply a committed entry. Called once for each, in order of index. Raises TooNew."""
        own = self._proposed
        entry, tasks = own[1:] if own is not None and own[0] == data else (decode_entry(data), {})
        if entry.base != self._tables.index:
            current = self._tables.index
            log.error("skipped entry %d: its base index is %d, but the store is at %d", index, entry.base, current)
            self._skipped += 1
            return
        self._view = None
        self._subscribers.notify(self._tables.apply(index, entry.objects(index, tasks)))

    def snapshot(self) -> Iterator[bytes]:
        """The whole state as a stream. Call this in the loop's thread. Any thread may consume the iterator."""
        return snapshot.save(self._tables)

    def load(self, chunks: Iterable[bytes]) -> Tables:
        """Read a stream from `snapshot` without changing the current state; may run in a thread. Raises
        SnapshotError."""
        return snapshot.load(chunks)

    def install(self, tables: Tables) -> None:
        """Replace the current state with a loaded one. Subscribers receive the differences as changes."""
        old, self._tables = self._tables, tables
        self._view = None
        changes = []
        for kind, table in tables.tables.items():
            before = old.tables[kind].objects
            changes += [Change(kind, gone, None) for id_, gone in before.items() if id_ not in table.objects]
            for id_, new in table.objects.items():
                was = before.get(id_)
                if was is None or was.version.index != new.version.index:
                    changes.append(Change(kind, was, new))
        if changes:
            self._subscribers.notify(changes)

    # --- subscribers -------------------------------------------------------------------------------------------------

    def subscribe(self, callback: Callable[[list[Change]], None]) -> Callable[[], None]:
        """Call `callback(changes)` right after each applied entry, in order. It must be quick and must not raise. It
        may wake a loop, count or forward changes. Returns a function that unsubscribes."""
        return self._subscribers.add(callback)
