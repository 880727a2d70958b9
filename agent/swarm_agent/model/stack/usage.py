"""What hosts, services and volumes use. Each host keeps its own figures, and a manager adds them up when it is asked.

GET /swarm-agent/v1/usage       UsageReport; api/usage.py has the parameters
GET /swarm-agent/v1/own-usage   HostUsage; a manager asks each host
"""

from __future__ import annotations

import enum
import itertools
from collections.abc import Mapping
from typing import NamedTuple

import msgspec

from swarm_agent.model.base import Object, always
from swarm_agent.model.service.runs import RUN_OF, stack_in

MINUTE, HOUR, DAY = 60, 3600, 86400
LONGEST = 31 * DAY  # of a question
KEPT = {MINUTE: 7 * HOUR, 5 * MINUTE: 2 * DAY + HOUR, HOUR: LONGEST + DAY}
"""The length of a stored step, and for how many seconds such steps are kept."""
STEPS = (MINUTE, 2 * MINUTE, 5 * MINUTE, 10 * MINUTE, 30 * MINUTE, HOUR, 2 * HOUR, 6 * HOUR, 12 * HOUR, DAY)
"""The steps of an answer."""


class SubjectKind(enum.StrEnum):
    SERVICE = "service"  # its tasks on one host
    ROUTE = "route"  # a service's requests through one router
    KILL = "kill"  # a service's kills for memory; `seconds` counts them, and `peak` is the limit that was reached
    HOST = "host"
    DISK = "disk"
    VOLUME = "volume"


class UsageSubject(NamedTuple):
    """What a series is about. It has names and no ids, so it outlives deployments."""

    kind: SubjectKind
    stack: str = ""
    name: str = ""


def name_subject(service: str, labels: Mapping[str, str]) -> UsageSubject:
    """Return the subject of a service's tasks. The commands of `swarm run` share one beside their service."""
    return UsageSubject(SubjectKind.SERVICE, stack_in(labels), f"{labels[RUN_OF]}:run" if RUN_OF in labels else service)


class Totals(NamedTuple):
    """The measurements of one subject from `first` to `last`, of which `seconds` were observed. All but `peak` add up.

    `used` is memory, or the size of a disk's or a volume's files. A service's `peak` is that of its largest task."""

    first: int
    last: int
    seconds: int
    peak: int = 0  # bytes
    used: int = 0  # KiB times seconds
    cpu: int = 0  # milliseconds of one processor; for a host, of all its processors together
    net_in: int = 0  # bytes
    net_out: int = 0
    requests: int = 0
    client_errors: int = 0
    server_errors: int = 0
    latency: tuple[int, ...] = ()  # responses up to each of the routers' BOUNDS, and then the slower ones

    def add(self, other: Totals) -> Totals:
        sums = [own + others for own, others in zip(self[4:-1], other[4:-1], strict=True)]
        latency = tuple(map(sum, itertools.zip_longest(self.latency, other.latency, fillvalue=0)))
        span = min(self.first, other.first), max(self.last, other.last), self.seconds + other.seconds
        return Totals._make((*span, max(self.peak, other.peak), *sums, latency))

    @property
    def covered(self) -> int:
        """The seconds in which any host has observed the subject. Replicas run side by side, and moves in turn."""
        return max(min(self.seconds, self.last - self.first), 1)


class Window(NamedTuple):
    """`count` steps from `start` on. The times are seconds since 1970, by the clock of the manager that asks."""

    start: int
    step: int
    count: int  # type: ignore[assignment]  # it hides the method of tuples


def choose_window(now: int, seconds: int, points: int) -> Window:
    """Return the finest window that covers the last `seconds` with about `points` steps or fewer."""
    finest = min(step for step, kept in KEPT.items() if seconds + step <= kept)
    step = next((it for it in STEPS if it % finest == 0 and seconds <= it * points), DAY)
    start = (now - seconds) // step * step
    return Window(start, step, (now - start) // step + 1)


# --- from a host to a manager ----------------------------------------------------------------------------------------


class UsageQuestion(msgspec.Struct, frozen=True):
    """Without a window, it asks only for the present. `now` is the asker's time. Empty `names` select all."""

    window: Window | None = None
    now: int = 0
    kinds: frozenset[SubjectKind] = frozenset()
    stacks: frozenset[str] | None = None
    names: frozenset[str] = frozenset()

    def selects(self, subject: UsageSubject) -> bool:
        """Hosts do not know the stacks of volumes, so the manager checks those again."""
        is_of_stack = self.stacks is None or subject.stack in self.stacks or subject.kind is SubjectKind.VOLUME
        return subject.kind in self.kinds and is_of_stack and (not self.names or subject.name in self.names)


class StoredSeries(NamedTuple):
    """`steps` has the number of each step in the window. A number may occur several times."""

    subject: UsageSubject
    steps: list[tuple[int, Totals]]


class TaskUse(NamedTuple):
    """`cpu`: percent of one processor. `pressure`: the task's peak without file cache, which the kernel can drop."""

    memory: int
    cpu: float | None
    pressure: int


class DiskUse(NamedTuple):
    """`growth`: bytes in a usual day of the last week."""

    used: int
    size: int
    growth: int = 0


class HostUsage(msgspec.Struct, frozen=True):
    """A host's present figures, and its series if they were asked for. `error`: why these may be incomplete."""

    memory: int = 0
    cpu: float | None = None  # percent of all processors
    tasks: dict[str, TaskUse] = {}  # by id
    disks: dict[str, DiskUse] = {}  # by path
    volumes: dict[str, int] = {}  # bytes, by name
    series: list[StoredSeries] = []
    error: str = ""


# --- from a manager to a client --------------------------------------------------------------------------------------


class UsageMark(Object, frozen=True):
    """`kind`: deployment, failure of a deployment, or kill for memory."""

    time: str = always(str)
    kind: str = always(str)
    text: str = always(str)


class UsageRow(Object, frozen=True):
    """A service, host, disk or volume. `used` and `cpu` are the present figures, and None if nothing is measured now.

    `limit`: the memory limit of one task, or the size of a host's memory or of a disk; 0 without one.
    `series`: for each figure, one value for each step; None where nothing was measured."""

    name: str = always(str)
    stack: str = always(str)
    host: str = always(str)  # of a disk or a volume
    used: int | None = always(lambda: None)
    cpu: float | None = msgspec.field(default_factory=lambda: None, name="CPU")
    peak: int | None = always(lambda: None)
    limit: int = always(int)
    series: dict[str, list[float | None]] = always(dict)
    marks: list[UsageMark] = always(list)


class UsageReport(Object, frozen=True):
    """Each list begins with the largest. `missing` has a sentence for each host whose figures are not included."""

    start: str = always(str)
    step: int = always(int)  # seconds
    services: list[UsageRow] = always(list)
    hosts: list[UsageRow] = always(list)
    disks: list[UsageRow] = always(list)
    volumes: list[UsageRow] = always(list)
    missing: list[str] = always(list)
