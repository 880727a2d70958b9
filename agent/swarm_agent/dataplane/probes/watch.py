"""Chooses the paths to probe in each round, and decides from the answers which are broken, and why (pure).

    working ── a miss ──▶ in doubt ── BROKEN misses ──▶ broken ── the peer confirms, CERTAIN misses ──▶ certain
       ▲                     │                            │                                               │
       └──── an answer ──────┘                            └─────────── HEALED answers in a row ───────────┴──▶ working

Misses and answers are those of full-size probes. After each miss a small probe and a TCP connection look for the cause.

Balancers avoid a broken path. Only a certain one is a problem: a host that has died does not answer either, and one
that is slow may not have set up its side yet. A peer *confirms* by acknowledging the row with the verdict.

Time is counted in rounds, and answers wait in a socket. So a host that gets no processor time misses nothing. An answer
does not say which probe it belongs to. A late one counts for the next probe, which can only delay a verdict.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field
from itertools import islice
from typing import NamedTuple

from .rows import PathCause, PathKind, PathVerdict

CALM, QUICK = 2.0, 0.5  # seconds between rounds; QUICK while a path is about to change its state
BUDGET = 16  # probes in one round, whatever the size of the cluster
FOR_DOUBTS, FOR_SUSPECTS, FOR_UNUSED = 8, 4, 1  # their shares of it; the hosts that this one sends to get the rest

BROKEN = 4  # misses in a row
CERTAIN = 5  # further misses after the peer has confirmed
UNCONFIRMED = 60  # misses after which it is certain anyway; gossip gives up a silent host sooner
HEALED = 3  # answers in a row
HEARD = 6  # misses for which a probe from the peer counts as recent


class PathKey(NamedTuple):
    peer: str
    tunnel: PathKind


class PathProbe(NamedTuple):
    """A packet to send. With `knock`, also a TCP connection outside the tunnel."""

    path: PathKey
    full: bool = True
    knock: bool = False


class ProbeResults(NamedTuple):
    """What has come since the last round. `heard`: the peers' own probes, and whether one had the full size."""

    answered: Collection[PathKey] = ()
    knocked: Collection[PathKey] = ()
    heard: Mapping[PathKey, bool] = {}


@dataclass(slots=True)
class _Trouble:
    """A path that has missed a probe."""

    misses: int = 0
    answers: int = 0  # since the last miss
    confirmed_at: int | None = None  # the number of misses then
    small_is_next: bool = False
    small: deque[bool] = field(default_factory=lambda: deque(maxlen=2))  # the last results
    knocks: deque[bool] = field(default_factory=lambda: deque(maxlen=3))
    heard_at: dict[bool, int] = field(default_factory=dict)  # by whether the probe had the full size
    cause: PathCause = PathCause.LINK

    @property
    def is_broken(self) -> bool:
        return self.misses >= BROKEN

    @property
    def is_certain(self) -> bool:
        return self.misses >= (UNCONFIRMED if self.confirmed_at is None else self.confirmed_at + CERTAIN)

    @property
    def is_settled(self) -> bool:
        return self.is_certain and not self.answers

    @property
    def hears(self) -> bool:
        sizes = (True,) if self.cause is PathCause.SIZE else (True, False)
        return any(self.misses - self.heard_at[full] < HEARD for full in sizes if full in self.heard_at)

    def miss(self) -> None:
        """The cause changes only here. A path that heals would otherwise seem to lose only large packets."""
        self.misses, self.answers, self.small_is_next = self.misses + 1, 0, True
        if not any(self.small):
            self.cause = PathCause.PORT if any(self.knocks) else PathCause.LINK
        elif all(self.small):
            self.cause = PathCause.SIZE


class PathWatch:
    """The paths of one host. Call `round`, send its probes, and call it again after `pause` seconds."""

    def __init__(self) -> None:
        self._used: deque[PathKey] = deque()  # each queue has the path that waits longest first
        self._unused: deque[PathKey] = deque()
        self._accused: frozenset[PathKey] = frozenset()
        self._suspects: deque[PathKey] = deque()
        self._troubles: dict[PathKey, _Trouble] = {}
        self._sent: list[PathProbe] = []

    def set_paths(self, used: Collection[PathKey], unused: Collection[PathKey], accused: Iterable[PathKey]) -> None:
        """`used`: the paths to hosts that this one sends to. `accused`: those that their other end calls broken."""
        self._used, self._unused = _requeued(self._used, used), _requeued(self._unused, unused)
        known = {*used, *unused}
        self._accused = frozenset(known.intersection(accused))
        self._troubles = {path: trouble for path, trouble in self._troubles.items() if path in known}
        self._sent = [probe for probe in self._sent if probe.path in known]

    @property
    def pause(self) -> float:
        return CALM if all(trouble.is_settled for trouble in self._troubles.values()) else QUICK

    @property
    def listens(self) -> bool:
        """Whether the peers' own probes matter now."""
        return bool(self._troubles)

    @property
    def verdicts(self) -> list[PathVerdict]:
        """The broken paths. The direction is left open until a verdict is certain, which saves gossip."""
        return [
            PathVerdict(*path, trouble.cause, trouble.is_certain and trouble.hears, trouble.is_certain)
            for path, trouble in sorted(self._troubles.items())
            if trouble.is_broken
        ]

    def round(self, arrivals: ProbeResults, has_confirmed: Callable[[str], bool]) -> list[PathProbe]:
        """Judge the last probes, and return the next. `has_confirmed(peer)`: it has applied the present verdicts."""
        for path, trouble in self._troubles.items():
            if trouble.is_broken and trouble.confirmed_at is None and not trouble.is_certain:
                trouble.confirmed_at = trouble.misses if has_confirmed(path.peer) else None
            if path in arrivals.heard:
                trouble.heard_at[arrivals.heard[path]] = trouble.misses
        for probe in self._sent:
            self._judge(probe, arrivals)
        self._sent = [self._probe(path) for path in self._choose()]
        return self._sent

    def _judge(self, probe: PathProbe, arrivals: ProbeResults) -> None:
        path, answered = probe.path, probe.path in arrivals.answered
        if answered and path not in self._troubles:
            return
        trouble = self._troubles.setdefault(path, _Trouble())
        if not probe.full:
            trouble.small_is_next = False
            trouble.small.append(answered)
            trouble.knocks.append(answered or path in arrivals.knocked)
        elif not answered:
            trouble.miss()
        else:
            trouble.answers += 1
            if not trouble.is_broken or trouble.answers >= HEALED:
                del self._troubles[path]

    def _probe(self, path: PathKey) -> PathProbe:
        trouble = self._troubles.get(path)
        if trouble is None or not trouble.small_is_next:
            return PathProbe(path)
        return PathProbe(path, full=False, knock=trouble.cause is not PathCause.SIZE)

    def _choose(self) -> list[PathKey]:
        """The oldest doubts are settled first, so that many broken paths do not delay each other's verdicts."""
        doubts = (path for path, trouble in self._troubles.items() if not trouble.is_settled)
        chosen = dict.fromkeys(islice(doubts, FOR_DOUBTS))
        self._suspects = _requeued(self._suspects, self._accused.union(self._troubles))
        _take(self._suspects, FOR_SUSPECTS, chosen)
        _take(self._unused, FOR_UNUSED, chosen)
        _take(self._used, BUDGET, chosen)
        _take(self._unused, BUDGET, chosen)
        return list(chosen)


def _take(queue: deque[PathKey], most: int, chosen: dict[PathKey, None]) -> None:
    """Add the next paths of the queue to `chosen`, as far as the budget allows."""
    for _ in range(min(most, len(queue), BUDGET - len(chosen))):
        chosen[queue[0]] = None
        queue.rotate(-1)


def _requeued(queue: deque[PathKey], wanted: Collection[PathKey]) -> deque[PathKey]:
    """The wanted paths. They keep their places, and new ones come last, so that constant change starves none."""
    remaining = set(wanted)
    return deque([*(path for path in queue if path in remaining), *sorted(remaining.difference(queue))])
