"""Deadlines in *active time*: the clock stands still while this process is paused.

After a pause of a second (a starved host, a frozen VM, a blocked loop), every deadline has passed while the replies
still wait in the socket. Firing those timers would accuse healthy peers. So deadlines are relative to `offset`, the sum
of all pauses, and a newly detected pause postpones them all. The driver drains the socket before it calls tick.

A *routine* is a generator that yields the seconds to sleep. It lets the code list a protocol's steps in order.
"""

from __future__ import annotations

import heapq
import itertools
import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any

Routine = Iterator[float]

ROUNDING = 1e-6  # tolerance for float error: (at + offset) - offset may differ from at


@dataclass(slots=True, eq=False)
class Timer:
    """A scheduled call. If it returns a number, it is called again after that many seconds."""

    call: Callable[[], float | None]
    cancelled: bool = False

    def cancel(self) -> None:
        self.cancelled = True


class Timers:
    """`now` is active time as of the last wake()."""

    def __init__(self, now: float, stall: float) -> None:
        self._heap: list[tuple[float, int, Timer]] = []
        self._order = itertools.count()
        self._graced = False
        self._stall = stall
        self.offset = 0.0
        self.now = now

    def wake(self, clock: float) -> float:
        """Update `now` from the clock. Return the length of a newly detected pause in seconds, else 0."""
        pause = clock - self.offset - self._due()
        if pause > self._stall:
            # Add a grace period: peers may have been paused with us and reply only now. Never add it twice in a row,
            # or a process that is always late would never fire a timer.
            self.offset += pause + (0.0 if self._graced else self._stall)
            self._graced = True
        self.now = max(self.now, clock - self.offset)
        return pause if pause > self._stall else 0.0

    def run(self, routine: Routine) -> Timer:
        """Start a routine now. Cancelling the timer ends it."""
        timer = Timer(partial(next, routine, None))
        self._call(timer)
        return timer

    def after(self, seconds: float, call: Callable[..., None], *args: Any) -> Timer:
        return self.at(self.now + seconds, call, *args)

    def at(self, when: float, call: Callable[..., None], *args: Any) -> Timer:
        timer = Timer(partial(call, *args))
        heapq.heappush(self._heap, (when, next(self._order), timer))
        return timer

    def fire(self) -> None:
        """Run the due timers in order, including those that they schedule for now."""
        while self._due() <= self.now + ROUNDING:
            self._graced = False
            self._call(heapq.heappop(self._heap)[2])

    def next(self) -> float:
        """The clock time at which the next timer is due; infinite without timers."""
        return self._due() + self.offset

    def _call(self, timer: Timer) -> None:
        again = timer.call()
        if again is not None:
            heapq.heappush(self._heap, (self.now + again, next(self._order), timer))

    def _due(self) -> float:
        heap = self._heap
        while heap and heap[0][2].cancelled:
            heapq.heappop(heap)
        return heap[0][0] if heap else math.inf
