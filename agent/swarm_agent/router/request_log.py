"""Hands the failed and slow requests that HAProxy reports to the host's logs.

The first line begins a period, at whose end each service's requests go to the sink together. A kind of line over
its share is muted for the rest of the period, and that time is reported as lost. Without lines, nothing runs.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol

from swarm_agent.model.routing.route_messages import RouteTable
from swarm_agent.model.stack.logs import KeptRequest
from swarm_agent.network.plan.tables import NetworkTables
from swarm_agent.system.background import is_set_within

from .request_lines import RequestLine, parse_line
from .request_socket import RequestSocket

PERIOD = 1.0  # seconds
SHARE = 50  # lines of one kind in a period
CROWDED = 500  # lines in a period after which the share is one
MOST_LINES = 2000  # in a period; the agent then stops reading, because the filter does not help

_Owner = tuple[str, str]  # the stack, and the service's full name


class RequestSink(Protocol):
    """The host's logs. Neither method raises."""

    async def add_requests(self, stack: str, service: str, requests: Sequence[KeptRequest]) -> None: ...

    async def note_lost_requests(self, stack: str, service: str, first_ns: int, last_ns: int) -> None: ...


@dataclass(slots=True)
class _Period:
    lines: int = 0
    kinds: Counter[bytes] = field(default_factory=Counter)
    muted: set[bytes] = field(default_factory=set)
    requests: dict[_Owner, list[KeptRequest]] = field(default_factory=dict)
    muted_since: dict[_Owner, int] = field(default_factory=dict)
    overflow: tuple[int, int] | None = None  # when the queue was full, and any service may have lost lines


class RequestLog:
    """Listens at `path` until `close`. Raises OSError if it cannot."""

    def __init__(self, path: Path, sink: RequestSink) -> None:
        self._inbox = RequestSocket(path)
        self._sink = sink
        self._table = RouteTable()
        self._owners: dict[str, _Owner] = {}  # by service id
        self._tables = (NetworkTables(), NetworkTables())  # a crashed task may be only in the earlier ones
        self._slots: dict[str, int] | None = None  # by task id; computed when a request fails
        self._unanswered: Mapping[str, int] | None = None  # by service id
        self._period = _Period()
        self._begun, self._closed = asyncio.Event(), asyncio.Event()
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(self._inbox.socket, self._read_lines)
        self._task = asyncio.create_task(self._run_periods(), name="router-requests")

    def follow_tables(self, table: RouteTable, tables: NetworkTables | None) -> None:
        """Learn the services' stacks and the tasks' slots."""
        if table is not self._table:
            self._owners = table.name_services()
            self._table = table
        if tables is not None and tables is not self._tables[1]:
            self._tables, self._slots = (self._tables[1], tables), None

    def count_unanswered(self, totals: Mapping[str, int]) -> None:
        """Keep the number of requests that HAProxy ends without a line: it takes a task that closes a kept-alive
        connection for no error. `totals` are by service id."""
        earlier = totals if self._unanswered is None else self._unanswered
        self._unanswered = totals
        for service_id, total in totals.items():
            count = total - earlier.get(service_id, 0)
            if count > 0 and service_id in self._owners:
                text = f"--- {count} request{'s' if count > 1 else ''} got no answer (the connection to a task closed)"
                request = KeptRequest(time=time.time_ns(), text=text)
                self._period.requests.setdefault(self._owners[service_id], []).append(request)
                self._begun.set()

    async def close(self) -> None:
        """Hand over what has arrived, and stop listening."""
        self._closed.set()
        self._begun.set()
        await self._task

    async def _run_periods(self) -> None:
        try:
            is_last = False
            while not is_last:
                await self._begun.wait()
                is_last = await is_set_within(self._closed, PERIOD)
                await self._end_period()
        finally:
            self._loop.remove_reader(self._inbox.socket)
            self._inbox.socket.close()

    def _read_lines(self) -> None:
        period, datagrams = self._period, self._inbox.receive_lines()
        now, muted = time.time_ns(), len(period.muted)
        period.lines += len(datagrams)
        lines = list(filter(None, map(parse_line, datagrams)))
        for line in lines:
            self._add_line(line, now)
        if len(datagrams) == self._inbox.capacity:
            first = period.overflow[0] if period.overflow else min([now, *(line.time for line in lines)])
            period.overflow = (first, now)
        if len(period.muted) > muted:
            with contextlib.suppress(OSError):  # the kernel limits a filter's size
                self._inbox.mute_kinds(period.muted)
        if period.lines >= MOST_LINES:
            self._loop.remove_reader(self._inbox.socket)
        self._begun.set()

    def _add_line(self, line: RequestLine, now: int) -> None:
        period, owner = self._period, self._owners.get(line.service_id)
        period.kinds[line.kind] += 1
        if period.kinds[line.kind] > (SHARE if period.lines <= CROWDED else 1):
            period.muted.add(line.kind)
            if owner is not None:
                period.muted_since.setdefault(owner, now)
        elif owner is not None and line.text:
            request = KeptRequest(time=now, text=line.text, task=line.task_id, slot=self._find_slot(line.task_id))
            period.requests.setdefault(owner, []).append(request)

    def _find_slot(self, task_id: str) -> int:
        if self._slots is None:
            self._slots = {row.task_id: row.slot for tables in self._tables for _, row in tables.endpoints}
        return self._slots.get(task_id, 0)

    async def _end_period(self) -> None:
        self._read_lines()
        period, self._period = self._period, _Period()
        if not self._closed.is_set():
            self._begun.clear()
        if period.muted:
            self._inbox.mute_kinds(())
        self._loop.add_reader(self._inbox.socket, self._read_lines)
        losses = self._list_losses(period, time.time_ns())
        for owner, requests in period.requests.items():
            await self._sink.add_requests(*owner, sorted(requests, key=lambda request: request.time))
        for owner, span in losses.items():
            await self._sink.note_lost_requests(*owner, *span)

    def _list_losses(self, period: _Period, now: int) -> dict[_Owner, tuple[int, int]]:
        losses = dict.fromkeys(self._owners.values(), period.overflow) if period.overflow else {}
        for owner, since in period.muted_since.items():
            first, _ = losses.get(owner, (now, now))
            losses[owner] = (min(first, since), now)
        return losses
