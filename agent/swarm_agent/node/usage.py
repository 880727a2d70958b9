"""Gives the readings of this host's samplers to its history, and answers a manager's question about its usage."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import sqlite3
import statistics
import time
from collections.abc import Mapping
from itertools import pairwise

from msgspec.structs import replace

from swarm_agent.identity.state import StateFolder
from swarm_agent.images.upkeep import CONTAINERD
from swarm_agent.model import times
from swarm_agent.model.routing.traffic import STEP
from swarm_agent.model.service.ends import OF_MEMORY, EndCause
from swarm_agent.model.specs import read_memory_limit
from swarm_agent.model.stack.usage import (
    DAY,
    HOUR,
    MINUTE,
    DiskUse,
    HostUsage,
    SubjectKind,
    Totals,
    UsageQuestion,
    UsageSubject,
    Window,
    name_subject,
)
from swarm_agent.model.times import seconds_between
from swarm_agent.usage.history import UsageHistory
from swarm_agent.worker.samples import Reading, Samples

from .workload import Workload

log = logging.getLogger(__name__)

TREND_DAYS, FEWEST_DAYS = 7, 4


def estimate_growth(history: UsageHistory, now: int) -> dict[str, int]:
    """Return the bytes by which each disk grows in a day. It is a median, so one large copy makes no trend."""
    week = Window((now // HOUR + 1) * HOUR - TREND_DAYS * DAY, DAY, TREND_DAYS)
    growth = {}
    for series in history.read(week, now, lambda subject: subject.kind is SubjectKind.DISK):
        days: dict[int, Totals] = {}
        for number, totals in series.steps:
            days[number] = days[number].add(totals) if number in days else totals
        if len(days) >= FEWEST_DAYS:
            means = [((it.first + it.last) / 2, 1024 * it.used / it.seconds) for _, it in sorted(days.items())]
            slopes = [(size - before) / max(at - then, 1) for (then, before), (at, size) in pairwise(means)]
            growth[series.subject.name] = round(DAY * statistics.median_low(slopes))
    return growth


class UsageRecorder:
    def __init__(self, workload: Workload, samples: Samples, folder: StateFolder) -> None:
        self._workload, self._samples, self._folder = workload, samples, folder
        self._history = UsageHistory(folder.usage / "history.db")
        self._disks: dict[str, DiskUse] = {}
        self._growth: dict[str, int] = {}
        self._error = ""
        self._began, self._killed = time.monotonic(), set[str]()

    def record_reading(self, reading: Reading) -> None:
        """After a stall, nobody knows when the counted work was done. So it leaves a gap."""
        self._record_kills()
        seconds = round(reading.seconds)
        if not 0 < seconds <= MINUTE:
            return

        def hold(size: int) -> Totals:
            return Totals(-seconds, 0, seconds, peak=size, used=size // 1024 * seconds)

        busy = round(1000 * reading.cpu * seconds)
        host = hold(reading.memory)._replace(cpu=busy, net_in=reading.net_in, net_out=reading.net_out)
        measured = {UsageSubject(SubjectKind.HOST): host}
        for task_id, use in reading.tasks.items():
            if (task := self._workload.worker.task(task_id)) is not None and task.service_name:
                subject, cpu = name_subject(task.service_name, task.service_labels), round(1000 * use.cpu)
                totals = hold(use.memory)._replace(peak=use.peak, cpu=cpu, net_in=use.net_in, net_out=use.net_out)
                if subject in measured:  # replicas run in the same seconds
                    totals = totals.add(measured[subject])._replace(seconds=seconds)
                measured[subject] = totals
                if use.kills:  # its main process has survived
                    limit = read_memory_limit(task.spec)
                    was_below_limit = 0 < use.watermark < 0.99 * limit  # then the host has lacked memory
                    kills = Totals(-seconds // 2, -seconds // 2, use.kills, peak=0 if was_below_limit else limit)
                    self._history.add({subject._replace(kind=SubjectKind.KILL): kills})
        measured |= {UsageSubject(SubjectKind.DISK, "", path): hold(disk.used) for path, disk in self._disks.items()}
        sizes = self._workload.volumes.list_sizes()
        measured |= {UsageSubject(SubjectKind.VOLUME, "", name): hold(size) for name, size in sizes.items()}
        self._history.add(measured)

    def _record_kills(self) -> None:
        """The cluster's records of ends last only a week, and a task that dies at its start leaves no sample."""
        worker = self._workload.worker
        ends = {it.task_id: it.status for it in worker.statuses() if it.status.end and it.status.end.cause in OF_MEMORY}
        for task_id in ends.keys() - self._killed:
            status, task = ends[task_id], worker.task(task_id)
            age = round(seconds_between(status.timestamp, times.now()))
            if task is not None and status.end is not None and age <= time.monotonic() - self._began:
                limit = read_memory_limit(task.spec) if status.end.cause == EndCause.MEMORY_LIMIT else 0
                subject = name_subject(task.service_name, task.service_labels)._replace(kind=SubjectKind.KILL)
                self._history.add({subject: Totals(-age, -age, 1, peak=limit)})
        self._killed = set(ends)

    def record_requests(self, counts: Mapping[str, list[int]]) -> None:
        """`counts`: by service id, the requests, their two kinds of errors, and the latency buckets."""
        names, measured = self._workload.router.name_services(), {}
        for service_id in counts.keys() & names.keys():
            requests, client_errors, server_errors, *latency = counts[service_id]
            totals = Totals(-STEP, 0, STEP, requests=requests, client_errors=client_errors, server_errors=server_errors)
            measured[UsageSubject(SubjectKind.ROUTE, *names[service_id])] = totals._replace(latency=tuple(latency))
        self._history.add(measured)

    async def run(self) -> None:
        """Save each minute, until cancelled."""
        while True:
            with contextlib.suppress(sqlite3.Error, OSError):  # `save` reports it
                self._growth = await asyncio.to_thread(estimate_growth, self._history, int(time.time()))
            for _ in range(HOUR // MINUTE):
                self._disks = await asyncio.to_thread(self._measure_disks)
                await asyncio.sleep(MINUTE)
                await self.save()

    async def save(self) -> None:
        try:
            await asyncio.to_thread(self._history.save)
        except (sqlite3.Error, OSError) as error:
            if not self._error:
                log.warning("cannot save the usage history: %s", error)
            self._error = f"it cannot save them: {error}"
        else:
            self._error = ""

    async def answer(self, question: UsageQuestion) -> HostUsage:
        present = await asyncio.to_thread(self._samples.read_present, self._workload.worker.statuses())
        disks = await asyncio.to_thread(self._measure_disks)
        present = replace(present, disks=disks, volumes=self._workload.volumes.list_sizes())
        if question.window is None:
            return present
        self._record_kills()
        await self.save()
        try:
            series = await asyncio.to_thread(self._history.read, question.window, question.now, question.selects)
        except (sqlite3.Error, OSError) as error:
            return replace(present, error=f"it cannot read them: {error}")
        return replace(present, series=series, error=self._error)

    def _measure_disks(self) -> dict[str, DiskUse]:
        """Return each file system that the cluster fills, by the first of its folders. The sizes are those of `df`."""
        data_root, disks, devices = self._workload.worker.data_root(), {}, set()
        for folder in (data_root, data_root / "volumes", CONTAINERD, self._folder.root):
            with contextlib.suppress(OSError):
                if (device := folder.stat().st_dev) not in devices:
                    disk = os.statvfs(folder)
                    used, free = (disk.f_blocks - disk.f_bfree) * disk.f_frsize, disk.f_bavail * disk.f_frsize
                    disks[str(folder)] = DiskUse(used, used + free, self._growth.get(str(folder), 0))
                    devices.add(device)
        return disks
