"""Carries out the leader's orders for answer checks: probes tasks, counts the visitors' requests, and reports both.

Probes go straight to a task, so they need no credentials and appear in no statistics of the router.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections.abc import Callable, Mapping, Sequence
from typing import Protocol

import aiohttp
from msgspec.structs import replace

from swarm_agent.model.routing.answer_checks import (
    IN_A_ROW,
    NO_ANSWER,
    PROBE_TIMEOUT,
    AnswerCheckOrder,
    AnswerCheckOrders,
    AnswerFindings,
    AnswerReport,
    ProbeReply,
    Silence,
    Tally,
    TaskProbe,
    is_failure,
)
from swarm_agent.system.background import end, spawn

from .plan import Server, Standby
from .tallies import AnswerCounts, RecentPast, parse_paths

PERIOD = 0.5  # seconds between two counts, and at first between two probes of a failing task
WATCH_PERIOD = 2.0  # seconds between two probes of a task that answers
LONGEST_PAUSE = 8.0  # seconds between the probes of a task that has been failing for long
AT_ONCE = 16  # probes of one check
USER_AGENT = "swarm-answer-check"


class ProxyCounters(Protocol):
    """The part of the router that checks use. Both methods raise OSError."""

    async def read_counters(self) -> Mapping[str, Silence]:
        """Pass the requests since the last reading to `AnswerChecks.count`. Return the unanswered ones, by task."""

    async def read_failing_paths(self) -> str:
        """Return HAProxy's table of the paths that have had failures."""


async def request_status(server: Server, probe: TaskProbe) -> int:
    """Send a probe with the headers that a visitor's request would get, and return its status or NO_ANSWER."""
    headers = {"Host": probe.host, "User-Agent": USER_AGENT, "X-Forwarded-Host": probe.host}
    headers |= {"X-Forwarded-Proto": "https", "X-Forwarded-For": server.source, "X-Real-IP": server.source}
    headers |= {"X-Forwarded-Prefix": probe.prefix} if probe.prefix else {}
    url = f"{server.protocol}://{server.address}:{server.port}{probe.path}"
    name = probe.host if server.protocol == "https" else None
    connector = aiohttp.TCPConnector(local_addr=(server.source, 0), ssl=False, force_close=True)
    status = NO_ANSWER
    with contextlib.suppress(aiohttp.ClientError, OSError):
        async with (
            asyncio.timeout(PROBE_TIMEOUT),
            aiohttp.ClientSession(
                connector=connector, max_field_size=65536, max_headers=256, auto_decompress=False
            ) as client,
            client.get(url, headers=headers, allow_redirects=False, server_hostname=name) as response,
        ):
            status = response.status
            async with asyncio.timeout(PERIOD):  # many servers log a traceback if their client leaves early
                while await response.content.readany():
                    pass
    return status


def _sum_silences(silences: Mapping[str, Silence], task_ids: Sequence[str]) -> Silence:
    return sum((silences[task_id] for task_id in task_ids if task_id in silences), Silence())


def _now() -> float:
    return asyncio.get_running_loop().time()


class _CheckRun:
    """One check on this router. It calls `changed` when it has other findings."""

    def __init__(
        self, order: AnswerCheckOrder, counters: ProxyCounters, past: RecentPast, changed: Callable[[], None]
    ) -> None:
        self.order = order
        self.counts: AnswerCounts | None = None
        self.jobs: set[asyncio.Task[None]] = set()
        self._counters, self._past, self._changed = counters, past, changed
        self._servers: Mapping[str, Sequence[Server]] = {}
        self._replies: dict[str, dict[int, ProbeReply]] = {}  # by task and probe
        self._old_replies: dict[int, ProbeReply] = {}
        self._surveyed: set[int] = set()
        self._traffic = AnswerFindings()
        self._old_silence = Silence()
        self._turns = itertools.count()
        self._room = asyncio.Semaphore(AT_ONCE)

    @property
    def findings(self) -> AnswerFindings:
        replies = {task_id: list(by_probe.values()) for task_id, by_probe in self._replies.items()}
        return replace(self._traffic, replies=replies, old_replies=list(self._old_replies.values()))

    def inherit(self, interrupted: _CheckRun) -> None:
        """Keep the old version's answers to the same probes, because its tasks may be gone by now."""
        if interrupted.order.probes == self.order.probes:
            self._old_replies = dict(interrupted._old_replies)

    def has_passed(self, task_id: str) -> bool:
        """Return whether a new task has answered all probes of this router."""
        replies = self._replies.get(task_id, {}).values()
        return len(replies) == len(self.order.probes) and all(reply.has_passed for reply in replies)

    def advance(self, servers: Mapping[str, Sequence[Server]]) -> None:
        """Start the work that these servers make possible. `servers`: those of each listener, by its key."""
        self._servers = servers
        self._replies = {task_id: self._replies[task_id] for task_id in self.order.new if task_id in self._replies}
        busy = {job.get_name() for job in self.jobs}
        if self.order.counts and "count" not in busy:
            spawn(self.jobs, self._count(), "count")
        for index in range(len(self.order.probes)):
            if index not in self._surveyed and self._find(index, self.order.old):
                self._surveyed.add(index)
                spawn(self.jobs, self._survey_old(index), f"old/{index}")
            for server in self._find(index, self.order.new):
                reply, name = self._replies.get(server.task_id, {}).get(index), f"{server.task_id}/{index}"
                if (reply is None or reply.failures) and name not in busy:
                    spawn(self.jobs, self._probe_new(index, server), name)

    def _find(self, index: int, task_ids: Sequence[str]) -> list[Server]:
        servers, wanted = self._servers.get(self.order.probes[index].listener.key, ()), set(task_ids)
        return [server for server in servers if server.task_id in wanted and server.protocol != "h2c"]

    async def _request(self, index: int, server: Server) -> int:
        async with self._room:
            return await request_status(server, self.order.probes[index])

    async def _probe_new(self, index: int, server: Server) -> None:
        """Probe a task until it answers and the watch is over. Each failure is reported with a later answer of the old
        version, and its time does not count while that version fails too."""
        began = blamed_since = _now()
        failures, has_passed = 0, False
        while server in self._find(index, self.order.new):
            status = await self._request(index, server)
            failures = failures + 1 if is_failure(status) else 0
            has_passed = has_passed or not failures
            old_failures = await self._probe_old(index) if failures else 0
            if failures <= 1 or (old_failures >= IN_A_ROW and status != NO_ANSWER):
                blamed_since = _now()
            reply = ProbeReply(index, status, failures, int(_now() - blamed_since), server.port, has_passed)
            self._replies.setdefault(server.task_id, {})[index] = reply
            self._changed()
            if not failures and not self.order.counts:
                return
            pause = max(PERIOD if failures else WATCH_PERIOD, (_now() - began) / 100)
            await asyncio.sleep(min(pause, LONGEST_PAUSE))

    async def _survey_old(self, index: int) -> None:
        """Find out whether the old version works, before a stop-first update stops it."""
        for _attempt in range(IN_A_ROW):
            if not await self._probe_old(index):
                return
            await asyncio.sleep(PERIOD)

    async def _probe_old(self, index: int) -> int:
        """Probe the next old task, and return the old version's failures in a row; 0 if it has no task."""
        if not (servers := self._find(index, self.order.old)):
            return 0
        status = await self._request(index, servers[next(self._turns) % len(servers)])
        earlier = self._old_replies[index].failures if index in self._old_replies else 0
        reply = self._old_replies[index] = ProbeReply(index, status, earlier + 1 if is_failure(status) else 0)
        self._changed()
        return reply.failures

    async def _count(self) -> None:
        while self.order.counts:
            with contextlib.suppress(OSError):  # the router reports a silent HAProxy
                await self._count_once()
            await asyncio.sleep(PERIOD)

    async def _count_once(self) -> None:
        silences = await self._counters.read_counters()
        if self.counts is None:
            self._old_silence = _sum_silences(silences, self.order.old)
            self.counts = AnswerCounts(self._past.sum_up(self.order.old), await self._read_paths())
        has_more_failures = self.counts.new.failed > self._traffic.new.failed
        traffic = self.counts.summarize(await self._read_paths() if has_more_failures else {}, _now())
        if has_more_failures and self.order.probes:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(2 * PERIOD):  # the leader must know whether the old version fails too
                    await self._probe_old(0)
        new_silence = _sum_silences(silences, self.order.new)
        self._traffic = replace(traffic, new_silence=new_silence, old_silence=self._old_silence)
        self._changed()

    async def _read_paths(self) -> dict[str, Tally]:
        return parse_paths(await self._counters.read_failing_paths(), self.order.service_id)


class AnswerChecks:
    """All checks of one router. `publish` reports to the leader, and `replan` is called when `standby` has changed."""

    def __init__(
        self, counters: ProxyCounters, publish: Callable[[AnswerReport], None], replan: Callable[[], None]
    ) -> None:
        self.standby = Standby()
        self._counters, self._publish, self._replan = counters, publish, replan
        self._orders = AnswerCheckOrders()
        self._servers: Mapping[str, Sequence[Server]] = {}
        self._runs: dict[str, _CheckRun] = {}
        self._past = RecentPast()

    def order(self, orders: AnswerCheckOrders) -> None:
        """Take the leader's complete orders."""
        self._orders, earlier, self._runs = orders, self._runs, {}
        for order in orders.answer_checks:
            run = earlier.pop(order.id, None) or _CheckRun(order, self._counters, self._past, self._report)
            run.order, self._runs[order.id] = order, run
        for ended in earlier.values():
            for job in ended.jobs:
                job.cancel()
            for run in self._runs.values():
                run.inherit(ended)
        self.advance(self._servers)
        self._report()

    def advance(self, servers: Mapping[str, Sequence[Server]]) -> None:
        """Probe the tasks that the router can reach now. `servers`: those of each listener, by its key."""
        self._servers = servers
        for run in self._runs.values():
            run.advance(servers)

    def count(self, growth: Mapping[str, Tally]) -> None:
        """Add each task's requests since the last call."""
        self._past.add(growth, _now())
        for run in self._runs.values():
            if run.counts is not None:
                run.counts.add(run.order, growth)

    async def stop(self) -> None:
        await end(*(job for run in self._runs.values() for job in run.jobs))

    def _report(self) -> None:
        runs = self._runs.values()
        self._publish(AnswerReport(findings={run.order.id: run.findings for run in runs}))
        usable = {task_id for run in runs for task_id in (*run.order.old, *filter(run.has_passed, run.order.new))}
        probed = frozenset(probe.listener for run in runs for probe in run.order.probes)
        held = frozenset(self._orders.standby)
        if (standby := Standby(held, held & usable, probed)) != self.standby:
            self.standby = standby
            self._replan()
