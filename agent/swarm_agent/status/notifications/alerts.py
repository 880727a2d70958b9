"""Decides when a problem becomes an alert, and when an alert has ended. Pure; `now` is monotonic seconds.

The finding of a release's watch is a fact that no wait takes back. So it is sent at once, and has no end to report.

The times are only in memory. A new leader starts them again, which delays a message but never repeats one.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence

from msgspec.structs import replace

from swarm_agent.model.notification.notifications import Alert
from swarm_agent.status.releases import WATCH_KIND
from swarm_agent.status.schema import Problem

GATHER = 180.0
"""Seconds for which the end of an alert waits for the rest of its incident: a host returns before its services do."""
MAX_OF_A_KIND = 50  # a receiver's alerts must fit into one log entry

Alerts = dict[str, Alert]


class _Episodes:
    """Since when each key is present, and since when it is absent. A short absence does not end an episode."""

    def __init__(self) -> None:
        self.began: dict[str, float] = {}
        self.gone: dict[str, float] = {}

    def see(self, present: Iterable[str], followed: Iterable[str], now: float, gap: float) -> None:
        fresh = dict.fromkeys(present, now)
        self.gone = {key: self.gone.get(key, now) for key in (*self.began, *followed) if key not in fresh}
        self.began = fresh | {key: at for key, at in self.began.items() if now - self.gone.get(key, now) < gap}


class AlertWatch:
    """`after`: how long a problem must last, and how long it must be gone."""

    def __init__(self) -> None:
        self._any, self._bad = _Episodes(), _Episodes()
        self._problems: dict[str, Problem] = {}
        self._now = self._after = 0.0

    def see(self, problems: Sequence[Problem], alerted: Iterable[str], now: float, after: float) -> None:
        """Note the current problems, the worst first. `alerted`: the keys of all receivers' alerts."""
        self._problems, self._now, self._after = {}, now, after
        for problem in (*problems, *_floods(problems)):
            self._problems.setdefault(key_of(problem.kind, problem.id), problem)
        self._any.see(self._problems, alerted, now, after)
        self._bad.see((key for key, one in self._problems.items() if one.severity == "bad"), (), now, after)

    def advance(self, alerts: Alerts, stamp: str, safe: Callable[[str], str], ignored: str = "") -> Alerts:
        """A receiver's alerts with those that are due and those that have ended. `safe` cleans a reason."""
        result = {key: replace(one, ended=self._end(key, alerts, stamp)) for key, one in alerts.items()}
        result = {key: one for key, one in result.items() if not (one.kind == WATCH_KIND and one.sent and one.ended)}
        ages = self._news(alerts, ignored)
        if ages and max(ages.values()) >= self._after:
            # The effects of a fault begin a little after it, and belong in its message.
            for key in (key for key, age in ages.items() if age >= self._after / 2):
                one = self._problems[key]
                result[key] = Alert(one.kind, one.name[:300], one.text, safe(one.reason), one.severity, stamp)
        return result

    def _news(self, alerts: Alerts, ignored: str) -> dict[str, float]:
        """The ages of the problems that are new to the receiver, or have become worse."""
        ages, counts = {}, Counter(one.kind for one in alerts.values())
        for key, problem in self._problems.items():
            if key == ignored or self._is_implied(problem):
                continue
            if key not in alerts and counts[problem.kind] < MAX_OF_A_KIND:
                counts[problem.kind] += 1
                ages[key] = math.inf if problem.kind == WATCH_KIND else self._now - self._any.began[key]
            elif key in alerts and problem.severity == "bad" != alerts[key].severity:
                ages[key] = self._now - self._bad.began[key]
        return ages

    def _is_implied(self, problem: Problem) -> bool:
        """The volume of a lost host misses its backups hours later. That is no news."""
        volume = self._problems.get(key_of("volume", problem.id))
        return problem.kind in ("backup", "proof") and volume is not None and volume.severity == "bad"

    def _end(self, key: str, alerts: Alerts, stamp: str) -> str:
        def is_gone(key: str, longer: float = 0) -> bool:
            return self._now - self._any.gone.get(key, self._now) >= self._after + longer

        if key in self._problems:
            return ""
        incident = (other for other, one in alerts.items() if one.raised == alerts[key].raised)
        return alerts[key].ended or (stamp if is_gone(key, GATHER) or all(map(is_gone, incident)) else "")


def key_of(kind: str, id_: str) -> str:
    return f"{kind}/{id_}"


def _floods(problems: Sequence[Problem]) -> list[Problem]:
    return [
        Problem(kind="many", id=kind, name="cluster", text=f"{count} problems of the kind {kind}; not all are sent")
        for kind, count in Counter(one.kind for one in problems).items()
        if count > MAX_OF_A_KIND
    ]


def is_owed(alerts: Mapping[str, Alert]) -> bool:
    return any(one.ended or not one.sent for one in alerts.values())


def delivered(alerts: Mapping[str, Alert]) -> Alerts:
    """The alerts after their message has arrived."""
    return {key: replace(one, sent=True, reason="") for key, one in alerts.items() if not one.ended}
