"""Adds up the hosts' answers to the rows of a usage report. Pure."""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import reduce

from swarm_agent.manager.ends.records import read_records
from swarm_agent.manager.ends.words import describe_result
from swarm_agent.manager.loss.memory import Measured
from swarm_agent.manager.volumes.records import by_name
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.routing.traffic import BOUNDS
from swarm_agent.model.service.ends import EndCause, EndRecord
from swarm_agent.model.service.runs import is_run, stack_in
from swarm_agent.model.specs import read_memory_limit
from swarm_agent.model.stack.deployments import Deployment, DeploymentResult
from swarm_agent.model.stack.usage import (
    HostUsage,
    StoredSeries,
    SubjectKind,
    Totals,
    UsageMark,
    UsageQuestion,
    UsageReport,
    UsageRow,
    UsageSubject,
    Window,
    name_subject,
)
from swarm_agent.model.times import SECOND, rfc3339, seconds_between
from swarm_agent.store.view import Reader
from swarm_client.rules.words import format_count, format_memory

from .traffic import estimate_quantile

Figures = dict[str, Callable[[Totals], float | None]]
MOST_MARKS = 100  # of one row; the newest stay
OFFSET = 12  # seconds by which two hosts' samples of the same time can be apart
LAST_STOP = 30  # seconds after a deployment's end in which replaced tasks may still end


def _estimate_latency(part: float, totals: Totals) -> float | None:
    return estimate_quantile(part, Counter(dict(zip((*BOUNDS, math.inf), totals.latency, strict=False))))


def _add_hosts(parts: Sequence[Totals]) -> Totals:
    """Add up one step of several hosts. Each samples at its own moments, which must not look like a pause."""
    whole = reduce(Totals.add, parts)

    def stretch(part: Totals) -> Totals:
        seconds = part.seconds + sum(gap for gap in (part.first - whole.first, whole.last - part.last) if gap <= OFFSET)
        used, cpu, net_in, net_out = (
            it * seconds // part.seconds for it in (part.used, part.cpu, part.net_in, part.net_out)
        )
        return part._replace(seconds=seconds, used=used, cpu=cpu, net_in=net_in, net_out=net_out)

    return whole if len(parts) == 1 else reduce(Totals.add, map(stretch, parts))


# A volume counts once while two hosts have it.
_OF_SIZES: Figures = {"Used": lambda it: 1024 * it.used // it.seconds, "Peak": lambda it: it.peak}
_OF_PROGRAMS: Figures = {
    "Used": lambda it: 1024 * it.used // it.covered,
    "Peak": lambda it: it.peak,
    "CPU": lambda it: round(it.cpu / 10 / it.covered, 2),
    "NetIn": lambda it: it.net_in // it.covered,
    "NetOut": lambda it: it.net_out // it.covered,
}
_OF_REQUESTS: Figures = {
    "Requests": lambda it: it.requests,
    "ClientErrors": lambda it: it.client_errors,
    "ServerErrors": lambda it: it.server_errors,
    "Median": lambda it: _estimate_latency(0.5, it),
    "Slow": lambda it: _estimate_latency(0.95, it),
}


@dataclass
class Collected:
    """What is known about one row. The steps are by their numbers, with a part for each host."""

    host: str = ""
    used: int | None = None
    cpu: float | None = None
    peak: int | None = None
    limit: int = 0
    steps: dict[int, list[Totals]] = field(default_factory=lambda: defaultdict(list))
    requests: dict[int, list[Totals]] = field(default_factory=lambda: defaultdict(list))
    marks: list[UsageMark] = field(default_factory=list)
    killed_at: dict[int, int] = field(default_factory=dict)  # the memory limit at which a task was killed

    def add_present(self, used: int, cpu: float | None = None) -> None:
        self.used, self.peak = (self.used or 0) + used, max(self.peak or 0, used)
        self.cpu = self.cpu if cpu is None else round((self.cpu or 0) + cpu, 2)


class UsageCollector:
    """Reads the store and the hosts' answers. `make_report` then needs neither, so it can run in a thread."""

    def __init__(self, view: Reader, nodes: Sequence[Node], question: UsageQuestion, measured: Measured) -> None:
        self._question, self._window = question, question.window or Window(0, 0, 0)
        self._rows: dict[tuple[UsageSubject, str], Collected] = {}  # the text is the node id of a host or a disk
        self._missing: list[str] = []
        self._series: list[tuple[dict[int, list[Totals]], list[tuple[int, Totals]]]] = []
        for service in (it for it in view.all(Service) if not is_run(it)):
            if row := self._find(name_subject(service.spec.name, service.spec.labels)):
                row.limit = read_memory_limit(service.spec.task_template)
        for node in sorted(nodes, key=lambda it: it.display_name):
            self._add_host(view, node, measured)
        if question.window is not None:
            self._mark_releases(view)

    def make_report(self) -> UsageReport:
        for parts, steps in self._series:
            sums: dict[int, Totals] = {}
            for number, totals in steps:
                sums[number] = sums[number].add(totals) if number in sums else totals
            for number, totals in sums.items():
                parts[number].append(totals)
        rows = [(subject.kind, self._make_row(subject, row)) for (subject, _), row in self._rows.items()]
        rows.sort(key=lambda pair: (-(pair[1].used or 0), -(pair[1].peak or 0), pair[1].name))
        kinds = SubjectKind.SERVICE, SubjectKind.HOST, SubjectKind.DISK, SubjectKind.VOLUME
        services, hosts, disks, volumes = ([row for own, row in rows if own is kind] for kind in kinds)
        start = rfc3339((self._window.start or self._question.now) * SECOND)
        return UsageReport(start, self._window.step, services, hosts, disks, volumes, self._missing)

    def _find(self, subject: UsageSubject, node: Node | None = None) -> Collected | None:
        """Return the row of a subject, or None if the question is not about it."""
        if not self._question.selects(subject):
            return None
        if subject.kind is SubjectKind.ROUTE:
            subject = subject._replace(kind=SubjectKind.SERVICE)
        is_local = node is not None and subject.kind in (SubjectKind.HOST, SubjectKind.DISK)
        key = subject, node.id if node is not None and is_local else ""
        return self._rows.setdefault(key, Collected(host=node.display_name if node is not None and is_local else ""))

    def _find_volume(self, view: Reader, name: str) -> Collected | None:
        volume, stacks = by_name(view, name), self._question.stacks
        stack = stack_in(volume.labels) if volume is not None else ""
        is_wanted = stacks is None or (volume is not None and stack in stacks)
        return self._find(UsageSubject(SubjectKind.VOLUME, stack, name)) if is_wanted else None

    def _add_host(self, view: Reader, node: Node, measured: Measured) -> None:
        name, usage = node.display_name, measured[node.id]
        host = self._find(UsageSubject(SubjectKind.HOST), node)
        if host is not None:
            host.limit = node.description.resources.memory_bytes
        if isinstance(usage, str):
            self._missing.append(f"the figures of {name} are missing: {usage}")
            return
        if usage.error:
            self._missing.append(f"the figures of {name} are incomplete: {usage.error[:200]}")
        if host is not None:
            host.add_present(usage.memory, usage.cpu)
        self._add_present(view, node, usage)
        for subject, steps in usage.series:
            is_volume = subject.kind is SubjectKind.VOLUME
            if subject.kind is SubjectKind.KILL:
                self._add_kills(node, StoredSeries(subject, steps), host)
            elif row := self._find_volume(view, subject.name) if is_volume else self._find(subject, node):
                self._series.append((row.requests if subject.kind is SubjectKind.ROUTE else row.steps, steps))

    def _add_present(self, view: Reader, node: Node, usage: HostUsage) -> None:
        for task in (it for it in view.find(Task, node_id=node.id) if it.id in usage.tasks and it.service_name):
            if row := self._find(name_subject(task.service_name, task.service_labels)):
                row.add_present(usage.tasks[task.id].memory, usage.tasks[task.id].cpu)
        for path, disk in usage.disks.items():
            if row := self._find(UsageSubject(SubjectKind.DISK, "", path), node):
                row.add_present(disk.used)
                row.limit = disk.size
        for name, size in usage.volumes.items():
            volume = by_name(view, name)
            if volume is not None and volume.node_id == node.id and (row := self._find_volume(view, name)):
                row.add_present(size)
                row.host = node.display_name

    def _add_kills(self, node: Node, series: StoredSeries, host: Collected | None) -> None:
        service = self._find(series.subject._replace(kind=SubjectKind.SERVICE))
        for number, kills in series.steps:
            subject = (
                f"{format_count(kills.seconds, 'process', 'processes')} of {series.subject.name} on {node.display_name}"
            )
            reason = f"at the memory limit of {format_memory(kills.peak)}" if kills.peak else "for lack of memory"
            text = f"{subject} {'was' if kills.seconds == 1 else 'were'} killed {reason}"
            for row in filter(None, (service, host)):
                row.marks.append(UsageMark(rfc3339(kills.first * SECOND), "kill", text))
            if service is not None and kills.peak:
                service.killed_at[number] = max(service.killed_at.get(number, 0), kills.peak)

    def _mark_releases(self, view: Reader) -> None:
        since = rfc3339(self._window.start * SECOND)
        entries = view.all(Deployment)
        deployments = [it for it in entries if it.created_at >= since]
        for (subject, _), row in self._rows.items():
            if subject.kind is SubjectKind.HOST:
                row.marks += _mark_deployments(deployments)
            elif subject.kind is SubjectKind.SERVICE:
                ends = [it for it in read_records(view, subject.name, subject.stack) if it.ended_at >= since]
                row.marks += _mark_deployments([it for it in deployments if it.stack == subject.stack])
                row.marks += _mark_updates(ends, [it for it in entries if it.stack == subject.stack])

    def _make_row(self, subject: UsageSubject, row: Collected) -> UsageRow:
        is_program = subject.kind in (SubjectKind.SERVICE, SubjectKind.HOST)
        series = self._make_series(row.steps, _OF_PROGRAMS if is_program else _OF_SIZES)
        series |= self._make_series(row.requests, _OF_REQUESTS) if row.requests else {}
        if 0 < self._question.now - self._window.start - self._window.step * (self._window.count - 1) < 2 * OFFSET:
            for name in series.keys() & (_OF_PROGRAMS.keys() - {"Peak"}):  # only some hosts have a sample of this step
                series[name][-1] = None
        for number, limit in row.killed_at.items():  # a task that dies at its start leaves no sample
            if 0 <= number < self._window.count:
                series["Peak"][number] = max(series["Peak"][number] or 0, limit)
        peaks = [int(it) for it in (row.peak, *series.get("Peak", ())) if it is not None]
        return UsageRow(
            name=subject.name or row.host,
            stack=subject.stack,
            host=row.host,
            used=row.used,
            cpu=row.cpu,
            peak=max(peaks, default=None),
            limit=row.limit,
            series=series,
            marks=sorted(row.marks, key=lambda it: it.time)[-MOST_MARKS:],
        )

    def _make_series(self, steps: dict[int, list[Totals]], figures: Figures) -> dict[str, list[float | None]]:
        ordered = [_add_hosts(steps[number]) if number in steps else None for number in range(self._window.count)]
        return {name: [it and compute(it) for it in ordered] for name, compute in figures.items() if ordered}


def _mark_deployments(deployments: Sequence[Deployment]) -> Iterator[UsageMark]:
    for entry in (it for it in deployments if it.result is not DeploymentResult.FOUND):
        rollback = f" (rollback to {entry.restores})" if entry.restores else ""
        commit = f", commit {entry.commit[:8]}" if entry.commit[:1].isalnum() else ""
        text = f"deployment {entry.number} of {entry.stack}{rollback}{commit}: {describe_result(entry)}"
        has_failed = entry.result in (DeploymentResult.FAILED, DeploymentResult.INTERRUPTED)
        yield UsageMark(entry.created_at, "failure" if has_failed else "deployment", text)


def _mark_updates(records: Sequence[EndRecord], deployments: Sequence[Deployment]) -> Iterator[UsageMark]:
    """Yield the updates that are no part of a deployment. They have no history, but their replaced tasks tell."""
    first_ends: dict[int, EndRecord] = {}
    for record in records:
        if record.facts.cause in (EndCause.DEPLOYMENT, EndCause.ROLLBACK):
            first_ends.setdefault(record.spec_version, record)
    for record in first_ends.values():
        earlier = (it for it in deployments if it.created_at <= record.ended_at)
        last = max(earlier, key=lambda it: it.created_at, default=None)
        if last and (
            last.result is DeploymentResult.RUNNING or seconds_between(last.updated_at, record.ended_at) < LAST_STOP
        ):
            continue
        text = "rollback" if record.facts.cause is EndCause.ROLLBACK else "update"
        yield UsageMark(record.ended_at, "deployment", f"{text} of {record.service}")
