"""Drives a host's LogKeeper from the event loop. One thread makes all changes, in the order of their requests.

A failure never holds up a task. It is logged, each search names it, and the work is tried again.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import threading
import time
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import TypeVar

from swarm_agent.model.objects import Task
from swarm_agent.model.service.runs import stack_in
from swarm_agent.model.stack.logs import KeptRequest, LogNotice, LogOrders, LogQuery, NoticeKind
from swarm_agent.system.background import end, is_set_within, spawn, until_readable

from .keeper import LogKeeper
from .layout import Gap, GapReason
from .searches import SearchProcesses, encode_notice
from .segments import compress_file

log = logging.getLogger(__name__)

T = TypeVar("T")

FOLDER = "swarm-logs"  # in the engine's data root, because a hard link cannot leave its file system
SWEEP_SECONDS, RETRY_SECONDS = 3600.0, 60.0
SETTLE_SECONDS = 0.02  # the steps of one rotation fire several watches
LINK_SECONDS = 5.0  # that the removal of a container waits for its last links


class HostLogs:
    """`data_root` returns None until the engine has named it. `budget` is in bytes."""

    def __init__(
        self, node_id: str, data_root: Callable[[], Path | None], state_dir: Path, budget: int, days: int
    ) -> None:
        self._node_id, self._data_root = node_id, data_root
        self._new_keeper = partial(LogKeeper, budget=budget, days=days, purges_file=state_dir / "log-purges.json")
        self._keeper: LogKeeper | None = None
        self._thread = ThreadPoolExecutor(1, "logs")
        self._searches = SearchProcesses()
        self._purges: Mapping[str, str] = {}
        self._problem = ""
        self._sweep_at = 0.0  # monotonic
        self._changed = asyncio.Event()
        self._opened = asyncio.Event()
        self._stopping = threading.Event()
        self._running: set[asyncio.Task[None]] = set()

    def start(self) -> None:
        spawn(self._running, self._maintain(), "kept logs")
        spawn(self._running, self._follow_rotations(), "rotations of logs")

    async def stop(self, *, leave: bool) -> None:
        """With `leave`, delete the logs."""
        self._stopping.set()
        await end(*self._running)
        if leave:
            await self._change(LogKeeper.remove_all)
        self._thread.submit(lambda: self._keeper.watches.close() if self._keeper else None)
        self._thread.shutdown(wait=False)

    # --- input --------------------------------------------------------------------------------------------------------

    async def keep(self, task: Task, file: Path, options: Mapping[str, str], *, has_ended: bool) -> None:
        """Keep a container's log. Call it after each inspection. `file` and `options` are the log driver's."""
        if self._data_root() is None:
            self._data_root = lambda: file.parents[2]
        names = stack_in(task.service_labels), task.service_name, task.slot, task.id
        adoption = spawn(self._running, self._change(lambda keeper: keeper.adopt(*names, file, options)), "keep a log")
        if has_ended:
            await asyncio.wait([adoption], timeout=LINK_SECONDS)

    async def close(self, task: Task, file: Path) -> None:
        """End a task's log, because another task will start its stopped container. `file` is the log driver's."""
        names = stack_in(task.service_labels), task.service_name, task.slot, task.id
        await self._change(lambda keeper: keeper.close(*names, file))

    def keep_health(self, task: Task, lines: Sequence[str]) -> None:
        """Add the output of a failed health check to the end of a task's log. The engine has it in no log file."""
        names = stack_in(task.service_labels), task.service_name, task.slot, task.id
        change = self._change(lambda keeper: keeper.add_health(*names, lines, time.time_ns()))
        spawn(self._running, change, "keep a health check's output")

    def order(self, orders: LogOrders) -> None:
        self._purges = orders.purges
        spawn(self._running, self._change(lambda keeper: keeper.purge(orders.purges)), "purge logs")

    async def add_requests(self, stack: str, service: str, requests: Sequence[KeptRequest]) -> None:
        await self._change(lambda keeper: keeper.add_requests(stack, service, requests))

    async def note_lost_requests(self, stack: str, service: str, first_ns: int, last_ns: int) -> None:
        gap = Gap(first_ns, last_ns, GapReason.DROPPED)
        await self._change(lambda keeper: keeper.note_lost_requests(stack, service, gap))

    async def search(self, query: LogQuery, purge: str) -> AsyncGenerator[bytes, None]:
        """Yield this host's answer to a search, once the purge with this token is done."""

        def prepare(keeper: LogKeeper) -> tuple[Path, LogNotice]:
            if purge:
                keeper.purge({query.stack: purge})
            return keeper.find_stack(query.stack), keeper.list_sources(query)

        await self._change(LogKeeper.follow_rotations)
        try:
            folder, sources = await self._call(prepare)
        except OSError as error:
            yield encode_notice(LogNotice(NoticeKind.SOURCES))
            yield encode_notice(LogNotice(NoticeKind.UNREACHABLE, f"cannot use its logs: {error.strerror or error}"))
            return
        yield encode_notice(sources)
        if self._problem:
            yield encode_notice(LogNotice(NoticeKind.GAP, f"it cannot keep all logs now: {self._problem}"))
        if query.tail != 0 and set(sources.services).intersection(query.services or sources.services):
            async with contextlib.aclosing(self._searches.run(folder, query)) as chunks:
                async for chunk in chunks:
                    yield chunk

    # --- the thread ---------------------------------------------------------------------------------------------------

    def _open(self) -> LogKeeper:
        if self._keeper is None:
            if (data_root := self._data_root()) is None:
                raise OSError("the engine has not answered since the agent's start")
            self._keeper = self._new_keeper(data_root / FOLDER / self._node_id)
        return self._keeper

    async def _call(self, action: Callable[[LogKeeper], T]) -> T:
        try:
            return await asyncio.wrap_future(self._thread.submit(lambda: action(self._open())))
        finally:
            if self._keeper is not None and not self._opened.is_set():
                self._opened.set()
                if self._problem:  # the first sweep found no data root
                    self._sweep_at = 0.0

    async def _change(self, action: Callable[[LogKeeper], None]) -> None:
        try:
            await self._call(action)
        except OSError as error:
            self._note_problem(error)
        self._changed.set()

    def _note_problem(self, error: OSError) -> None:
        problem = error.strerror or str(error)  # without the path, which may name another stack
        if problem != self._problem and self._data_root() is not None:
            log.warning("cannot keep the tasks' logs: %s", error)
        self._problem = problem
        self._sweep_at = min(self._sweep_at, time.monotonic() + RETRY_SECONDS)

    # --- loops --------------------------------------------------------------------------------------------------------

    async def _follow_rotations(self) -> None:
        await self._opened.wait()
        descriptor = self._open().watches.descriptor
        while True:
            await until_readable(descriptor)
            await asyncio.sleep(SETTLE_SECONDS)
            await self._change(LogKeeper.follow_rotations)

    async def _maintain(self) -> None:
        while True:
            self._changed.clear()
            for step in (self._sweep_when_due, self._compress_next, self._enforce_budget):
                try:
                    await step()
                except OSError as error:
                    self._note_problem(error)
            await is_set_within(self._changed, max(self._sweep_at - time.monotonic(), 0))

    async def _sweep_when_due(self) -> None:
        if time.monotonic() < self._sweep_at:
            return
        self._sweep_at, self._problem = time.monotonic() + SWEEP_SECONDS, ""
        await self._change(lambda keeper: keeper.purge(self._purges))
        await self._change(lambda keeper: keeper.sweep(time.time_ns()))

    async def _compress_next(self) -> None:
        """Compress one segment in another thread, since the links cannot wait for a large file."""
        if self._keeper is None or not self._keeper.segments.uncompressed:
            return
        self._changed.set()
        copy = self._keeper.root / "compressing.tmp"
        try:
            with contextlib.suppress(KeyError, FileNotFoundError):  # it was purged meanwhile
                segment, _ = await self._call(lambda keeper: keeper.segments.uncompressed.popitem())
                await asyncio.to_thread(compress_file, segment, copy, self._stopping)
                await self._call(lambda keeper: keeper.segments.replace(segment, copy))
        finally:
            self._thread.submit(copy.unlink, missing_ok=True)

    async def _enforce_budget(self) -> None:
        await self._call(lambda keeper: keeper.segments.enforce_budget())
