"""Finds the hosts whose clocks differ from those of the others. Pure.

Each heartbeat carries its host's time. It is compared with the leader's monotonic clock, so the leader's own wall clock
counts like any other. A beat can arrive late but never early, so the highest of the recent readings is the best one.
"""

from __future__ import annotations

import statistics
from collections import deque
from collections.abc import Callable

from swarm_client.rules.words import format_age

LIMIT = 10.0  # seconds; synchronized clocks differ by milliseconds
RECOVERED = 0.5  # of the limit
READINGS, FEWEST = 8, 3  # of one host


class Clocks:
    """The clocks of the hosts that have a session. All times are seconds."""

    def __init__(self) -> None:
        self._readings: dict[str, deque[float]] = {}
        self._suspects: set[str] = set()
        self._told: dict[str, float] = {}  # the differences in the last verdicts

    def read(self, node_id: str, its_time: float, now: float) -> None:
        self._readings.setdefault(node_id, deque(maxlen=READINGS)).append(its_time - now)

    def forget(self, node_id: str) -> None:
        self._readings.pop(node_id, None)

    def judge(self, name_of: Callable[[str], str]) -> dict[str, str]:
        """How each clock differs, or "" if it does not. A difference counts from the second call that finds it. Hosts
        without a verdict are left out."""
        offsets = {id_: max(readings) for id_, readings in self._readings.items() if len(readings) >= FEWEST}
        found = self._differences(offsets)
        verdicts = {id_: "" for id_ in offsets if id_ not in found}
        told = {}
        for id_ in found.keys() & self._suspects:
            seconds, other = found[id_]
            last = self._told.get(id_, 0.0)
            told[id_] = last if abs(seconds - last) < abs(last) / 4 else seconds  # each new text costs a log entry
            verdicts[id_] = _sentence(told[id_], name_of(other) if other else "most hosts")
        self._suspects, self._told = set(found), told
        return verdicts

    def _differences(self, offsets: dict[str, float]) -> dict[str, tuple[float, str]]:
        """How far each wrong clock is ahead, and of which host ("": of most). Without a majority, any may be wrong."""
        if not offsets:
            return {}
        middle = statistics.median_low(offsets.values())
        wrong = [id_ for id_, offset in offsets.items() if abs(offset - middle) > self._limit(id_)]
        if 2 * len(wrong) < len(offsets):
            return {id_: (offsets[id_] - middle, "") for id_ in wrong}
        ends = min(offsets, key=offsets.__getitem__), max(offsets, key=offsets.__getitem__)
        found = {}
        for id_, offset in offsets.items():
            farthest = ends[0] if offset - offsets[ends[0]] > offsets[ends[1]] - offset else ends[1]
            found[id_] = offset - offsets[farthest], farthest
        return found

    def _limit(self, node_id: str) -> float:
        return LIMIT * (RECOVERED if node_id in self._told else 1)


def _sentence(ahead: float, other: str) -> str:
    direction = "ahead of" if ahead > 0 else "behind"
    return f"it is about {format_age(round(abs(ahead)))} {direction} {other}"
