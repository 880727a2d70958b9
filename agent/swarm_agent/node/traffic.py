"""The last hour of each service's requests through this host's router, for the web page's charts.

The router's counters are read every 10 seconds. Only steps with requests are kept, so an idle service needs no memory
and one that is always busy about 25 KiB. A manager adds up the histories of all routers (status/traffic.py).
"""

from __future__ import annotations

import asyncio
from array import array
from collections.abc import Awaitable, Callable, Mapping

from swarm_agent.model.routing.traffic import STEP, STEPS, TrafficHistory, TrafficStep
from swarm_agent.router.statistics import BOUNDS, Traffic

_WIDTH = 4 + len(BOUNDS) + 1  # numbers of one step: its own number, then those of `_counters`


def _counters(traffic: Traffic) -> list[int]:
    answers = traffic.responses
    return [sum(answers.values()), answers.get("4xx", 0), answers.get("5xx", 0), *traffic.latency]


class TrafficSamples:
    """`statistics()` returns the router's counters by service id, or raises OSError."""

    def __init__(self, statistics: Callable[[], Awaitable[Mapping[str, Traffic]]]) -> None:
        self._statistics = statistics
        self._before: dict[str, list[int]] | None = None
        self._steps: dict[str, array[int]] = {}
        self._taken = 0

    async def run(self, record: Callable[[dict[str, list[int]]], None]) -> None:
        """Take samples until cancelled. `record` gets what `take` returns."""
        while True:
            try:
                record(self.take(await self._statistics()))
            except OSError:
                self.take(None)
            await asyncio.sleep(STEP)

    def take(self, reading: Mapping[str, Traffic] | None) -> dict[str, list[int]]:
        """End a step, and return its counts by service id. After a failed reading (None), the next one only sets a new
        base, so that it shows no peak."""
        self._taken += 1
        counts = {}
        now = {id_: _counters(traffic) for id_, traffic in reading.items()} if reading is not None else None
        if now is not None and self._before is not None:
            for id_, counters in now.items():
                before = self._before.get(id_) or [0] * len(counters)
                counts[id_] = [max(new - old, 0) for new, old in zip(counters, before, strict=True)]
                if counters != before:
                    self._steps.setdefault(id_, array("I")).extend((self._taken, *counts[id_]))
        self._before = now
        for id_, steps in list(self._steps.items()):
            if steps[0] <= self._taken - STEPS:
                del steps[:_WIDTH]
            if not steps:
                del self._steps[id_]
        return counts

    def history(self, service_id: str) -> TrafficHistory:
        """The service's steps with requests."""
        numbers = self._steps.get(service_id, array("I")).tolist()
        rows = (numbers[start : start + _WIDTH] for start in range(0, len(numbers), _WIDTH))
        steps = [TrafficStep(self._taken - row[0], row[1], row[2], row[3], row[4:]) for row in rows]
        return TrafficHistory(length=min(max(self._taken - 1, 0), STEPS), bounds=BOUNDS, steps=steps)
