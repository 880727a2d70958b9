"""Carries out the leader's orders for answer checks: probes tasks, counts the visitors' requests, and reports both."""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from typing import Protocol

from msgspec.structs import replace

from swarm_agent.model.routing.answer_checks import (
    ANY_TASK,
    ENOUGH,
    STARTING,
    WINDOW,
    AnswerCheckOrder,
    AnswerCheckOrders,
    AnswerFindings,
    AnswerReport,
    ProbeReply,
    ProbeRoute,
    Silence,
    Tally,
    TaskProbe,
    is_excuse,
    is_failure,
    is_new_refusal,
)
from swarm_agent.model.routing.route_messages import TaskListener
from swarm_agent.system.background import end, spawn

from .plan import Server, Standby
from .probes import ProbeAnswer, browse
from .tallies import AnswerCounts, RecentPast, parse_paths, parse_shared_paths

PERIOD = 0.5  # seconds between two counts, and at first between two probes of a failing task
WATCH_PERIOD = 1.0  # seconds between two probes of a task that answers
LONGEST_PAUSE = 8.0  # seconds between the probes of a task that has been failing for long
AT_ONCE = 16  # probes of one check
FIRST_LOOK = 0.15  # seconds in which a good first answer is confirmed by more probes
OVERDUE = 1.0  # seconds by which an answer may be slower than the slowest good one
HANDOVER = 2.5  # seconds for which a site's answers may still come from a backend's old task


class ProxyCounters(Protocol):
    """The part of the router that checks use. The methods raise OSError."""

    async def read_counters(self) -> Mapping[str, Silence]:
        """Pass the requests since the last reading to `AnswerChecks.count`. Return the unanswered ones, by task."""

    async def read_failing_paths(self) -> str:
        """Return HAProxy's table of the paths that have had failures."""

    async def read_all_paths(self) -> str:
        """Return the whole table, which may be large."""


def _sum_silences(silences: Mapping[str, Silence], task_ids: Sequence[str]) -> Silence:
    return sum((silences[task_id] for task_id in task_ids if task_id in silences), Silence())


def _now() -> float:
    return asyncio.get_running_loop().time()


class _ProbeSeries:
    """The answers of one task or version to one probe. `reply` is what the leader hears."""

    def __init__(self, index: int) -> None:
        self.index = index
        self.reply: ProbeReply | None = None
        self.turn = 0
        self.slowest = 0.0
        self.has_passed = False
        self._failures = 0
        self._blamed_since = 0.0
        self._outcomes: deque[bool] = deque(maxlen=WINDOW)

    def add(
        self, answer: ProbeAnswer, port: int, *, failed: bool, counts: bool = True, shared: bool = False
    ) -> ProbeReply:
        """Add an answer. A failure that is `shared` with the old version counts neither by its number nor its time."""
        self._failures = self._failures + 1 if failed else 0
        self.has_passed = self.has_passed or not failed
        if self._failures <= 1 or shared:
            self._blamed_since = _now()
        if counts and not shared:
            self._outcomes.append(failed)
        seconds, tally = int(_now() - self._blamed_since), Tally(len(self._outcomes), sum(self._outcomes))
        reply = ProbeReply(self.index, answer.status, self._failures, seconds, port, self.has_passed, tally)
        return replace(reply, flaw=answer.flaw, led_to=answer.led_to)

    def forget_passes(self) -> None:
        self.has_passed = False
        self._outcomes.clear()


def _needs_confirming(reply: ProbeReply, began: float) -> bool:
    """Return whether the next probe follows at once, so that one lucky answer proves nothing."""
    return not reply.failures and reply.tally.requests < ENOUGH and _now() - began < FIRST_LOOK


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
        self._standby: Sequence[str] = ()
        self._new: dict[tuple[str, int], _ProbeSeries] = {}  # by task and probe
        self._old = [_ProbeSeries(index) for index in range(len(order.probes))]
        self._surveyed: set[int] = set()
        self._traffic = AnswerFindings()
        self._first_silences: Mapping[str, Silence] = {}
        self._old_silence = Silence()
        self._room = asyncio.Semaphore(AT_ONCE)

    @property
    def findings(self) -> AnswerFindings:
        replies: dict[str, list[ProbeReply]] = {}
        for (task_id, _), series in self._new.items():
            if series.reply is not None:
                replies.setdefault(task_id, []).append(series.reply)
        return replace(self._traffic, replies=replies, old_replies=[old.reply for old in self._old if old.reply])

    @property
    def listeners(self) -> list[TaskListener]:
        """Those that the probes may reach, the new version's last."""
        targets = (*self.order.old_routes, *self.order.old_probes, *self.order.routes, *self.order.probes)
        return [target.listener for target in targets if target is not None and target.listener is not None]

    @property
    def _old_probes(self) -> Sequence[TaskProbe | None]:
        return self.order.old_probes or self.order.probes

    def inherit(self, interrupted: _CheckRun) -> None:
        """Keep the old version's answers to the same probes, because its tasks may be gone by now."""
        if interrupted._old_probes == self._old_probes and not (interrupted.order.of_site or self.order.of_site):
            self._old = interrupted._old

    def has_passed(self, task_id: str) -> bool:
        """Return whether a new task has answered all probes of this router."""
        of_task = (self._new.get((task_id, index)) for index in range(len(self.order.probes)))
        return all(series is not None and series.has_passed for series in of_task)

    def advance(self, servers: Mapping[str, Sequence[Server]], standby: Sequence[str]) -> None:
        """Start the work that these servers make possible. `servers`: those of each listener, by its key."""
        self._servers, self._standby = servers, standby
        known = {ANY_TASK, *self.order.new}
        self._new = {key: series for key, series in self._new.items() if key[0] in known}
        busy = {job.get_name() for job in self.jobs}
        if self.order.counts and "count" not in busy:
            spawn(self.jobs, self._count(), "count")
        for index, probe in enumerate(self.order.probes):
            if index not in self._surveyed and self._list_targets(self._old_probes[index], self.order.old):
                self._surveyed.add(index)
                spawn(self.jobs, self._survey_old(index), f"old/{index}")
            for task_id in self._list_targets(probe, self.order.new):
                series, name = self._new.setdefault((task_id, index), _ProbeSeries(index)), f"{task_id}/{index}"
                if self._is_watched(series) and name not in busy:
                    spawn(self.jobs, self._watch_new(series, task_id), name)

    def _list_targets(self, probe: TaskProbe | None, task_ids: Sequence[str]) -> list[str]:
        """Return the tasks that can get a probe now. A site is also probed while none runs: it gives no answer."""
        if probe is None or not task_ids or probe.listener.key not in self._servers:
            return []
        return [ANY_TASK] if self.order.of_site else [server.task_id for server in self._find(probe.listener, task_ids)]

    def _find(self, listener: TaskListener, task_ids: Sequence[str]) -> list[Server]:
        servers = [server for server in self._servers.get(listener.key, ()) if server.protocol != "h2c"]
        if self.order.of_site:
            return [server for server in servers if server.task_id not in self._standby]
        wanted = set(task_ids)
        return [server for server in servers if server.task_id in wanted]

    def _is_watched(self, series: _ProbeSeries) -> bool:
        return self.order.counts or series.reply is None or not series.reply.is_convincing

    async def _request(
        self, series: _ProbeSeries, probe: TaskProbe, routes: Sequence[ProbeRoute], task_ids: Sequence[str]
    ) -> tuple[ProbeAnswer, int]:
        """Probe the next of these tasks. Returns its answer and its port."""
        turn = series.turn = series.turn + 1

        def choose(listener: TaskListener) -> Server | None:
            servers = self._find(listener, task_ids)
            return servers[turn % len(servers)] if servers else None

        if (server := choose(probe.listener)) is None:
            return ProbeAnswer(), probe.listener.port
        async with self._room:
            return await browse(server, probe, routes, choose), server.port

    async def _watch_new(self, series: _ProbeSeries, task_id: str) -> None:
        """Probe a task until its answers convince and the watch is over."""
        probe, began = self.order.probes[series.index], _now()
        while self._is_watched(series) and task_id in self._list_targets(probe, self.order.new):
            looked, is_early = _now(), self.order.of_site and _now() - began < HANDOVER
            reply = await self._probe_new(series, task_id, is_early)
            while _needs_confirming(reply, looked):
                reply = await self._probe_new(series, task_id, is_early)
            self._note(series, reply)
            pause = max(WATCH_PERIOD if reply.is_convincing else PERIOD, (_now() - began) / 100)
            await asyncio.sleep(min(pause, LONGEST_PAUSE))

    async def _probe_new(self, series: _ProbeSeries, task_id: str, is_early: bool) -> ProbeReply:
        """Send one probe. A failure is reported together with a later answer of the old version."""
        index, began = series.index, _now()
        alarm = asyncio.get_running_loop().call_later(series.slowest + OVERDUE, self._note_overdue, series)
        try:
            answer, port = await self._request(series, self.order.probes[index], self.order.routes, [task_id])
            failed = is_failure(answer.status) or bool(answer.flaw) or await self._is_new_refusal(index, answer.status)
            old = await self._probe_old(index) if failed else None
        finally:
            alarm.cancel()
        if not failed:
            series.slowest = max(series.slowest, _now() - began)
        elif is_early and answer.status in STARTING:
            series.forget_passes()
        shared = old is not None and is_excuse(self.order.probes[index], answer.status, self._old_probes[index], old)
        return series.add(answer, port, failed=failed, counts=series.has_passed or not failed, shared=shared)

    async def _is_new_refusal(self, index: int, status: int) -> bool:
        if status == 400 and self.order.fails_at_400:
            return True
        if status < 400 or (old_probe := self._old_probes[index]) is None:
            return False
        recorded = next((reply for reply in self.order.baseline if reply.probe == index), None)
        old = recorded or self._old[index].reply or await self._probe_old(index)
        return old is not None and is_new_refusal(self.order.probes[index], status, old_probe, old)

    async def _survey_old(self, index: int) -> None:
        """Find out how the old version answers, while its tasks still run."""
        began = _now()
        while reply := await self._request_old(index):
            if _needs_confirming(reply, began):
                continue
            self._note(self._old[index], reply)
            if reply.is_surveyed:
                return
            await asyncio.sleep(PERIOD if reply.failures else 0)

    async def _probe_old(self, index: int) -> ProbeReply | None:
        if reply := await self._request_old(index):
            self._note(self._old[index], reply)
        return reply

    async def _request_old(self, index: int) -> ProbeReply | None:
        """Probe the next old task; None if there is none."""
        probe, series = self._old_probes[index], self._old[index]
        if probe is None or not self._list_targets(probe, self.order.old):
            return None
        answer, port = await self._request(series, probe, self.order.old_routes, self.order.old)
        return series.add(answer, port, failed=is_failure(answer.status) or bool(answer.flaw))

    def _note(self, series: _ProbeSeries, reply: ProbeReply) -> None:
        series.reply = reply
        self._changed()

    def _note_overdue(self, series: _ProbeSeries) -> None:
        if series.reply is not None:
            self._note(series, replace(series.reply, overdue=True))

    async def _count(self) -> None:
        while self.order.counts:
            with contextlib.suppress(OSError):  # the router reports a silent HAProxy
                await self._count_once()
            await asyncio.sleep(PERIOD)

    async def _count_once(self) -> None:
        silences = await self._counters.read_counters()
        if self.counts is None or self._is_site_starting():
            self._old_silence = _sum_silences(silences, self.order.old)
            self._first_silences = dict(silences) if self.order.of_site else {}
            usual_rate = self._past.measure_good_rate((*self.order.old, *self.order.new))
            self.counts = AnswerCounts(self._past.sum_up(self.order.old), usual_rate, await self._read_paths())
        has_more_failures = self.counts.new.failed > self._traffic.new.failed
        traffic = self.counts.summarize(await self._read_paths() if has_more_failures else {}, _now())
        if has_more_failures and self.order.probes:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(2 * PERIOD):  # the leader must know whether the old version fails too
                    await self._probe_old(0)
        new_silence = _sum_silences(silences, self.order.new) - _sum_silences(self._first_silences, self.order.new)
        self._traffic = replace(traffic, new_silence=new_silence, old_silence=self._old_silence, counted=True)
        self._changed()

    def _is_site_starting(self) -> bool:
        """Return whether a proxy waits for its backend. No standby hides that start, so the counts begin after it."""
        worked = {reply.probe for reply in self.order.baseline if not reply.failures}
        replies = (series.reply for series in self._new.values() if series.index in worked)
        return any(reply is None or reply.is_starting for reply in replies)

    async def _read_paths(self) -> dict[str, Tally]:
        if predecessors := self.order.predecessors:  # only they can show that a path has worked
            return parse_shared_paths(await self._counters.read_all_paths(), [self.order.service_id, *predecessors])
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
        self._disturbed: dict[str, Tally] = {}  # the requests of each service since it is disturbed

    def order(self, orders: AnswerCheckOrders) -> None:
        """Take the leader's complete orders."""
        for service_id in self._orders.disturbed.keys() - orders.unfinished:
            self._past.forget(self._orders.disturbed[service_id])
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
            run.advance(servers, self._orders.standby)

    def count(self, growth: Mapping[str, Tally]) -> None:
        """Add each task's requests since the last call."""
        # The first requests that are added after an order came before it, so they still belong to the past.
        known = {key: task_ids for key, task_ids in self._orders.disturbed.items() if key in self._disturbed}
        self._past.add(growth, _now(), paused={task_id for task_ids in known.values() for task_id in task_ids})
        earlier, self._disturbed = self._disturbed, dict.fromkeys(self._orders.disturbed, Tally())
        for service_id, task_ids in known.items():
            added = (growth[task_id] for task_id in task_ids if task_id in growth)
            self._disturbed[service_id] = sum(added, earlier[service_id])
        for run in self._runs.values():
            if run.counts is not None:
                run.counts.add(run.order, growth)

    async def stop(self) -> None:
        await end(*(job for run in self._runs.values() for job in run.jobs))

    def _complete_findings(self, run: _CheckRun) -> AnswerFindings:
        disturbed = self._disturbed.get(run.order.service_id) if run.order.of_site else None
        return run.findings if disturbed is None else replace(run.findings, disturbed=disturbed)

    def _report(self) -> None:
        runs = self._runs.values()
        self._publish(AnswerReport(findings={run.order.id: self._complete_findings(run) for run in runs}))
        updates = [run for run in runs if not run.order.of_site]
        usable = {task_id for run in updates for task_id in (*run.order.old, *filter(run.has_passed, run.order.new))}
        probed = frozenset({listener.key: listener for run in runs for listener in run.listeners}.values())
        held = frozenset(self._orders.standby)
        if (standby := Standby(held, held & usable, probed)) != self.standby:
            self.standby = standby
            self._replan()
