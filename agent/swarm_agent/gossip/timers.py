"""Deadlines in *active time*: the clock stands still while this process is paused.

After a pause of a second (a starved host, a frozen VM, a blocked loop), every deadline has passed while the replies
still wait in the socket. Firing those timers would accuse healthy peers. So deadlines are relative to `offset`, the sum
of all pauses, and a newly detected pause postpones them all. The driver drains the socket before it calls tick.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

ROUNDING = 1e-6  # tolerance for float error: (at + offset) - offset may differ from at


@dataclass(slots=True, eq=False)
class Timer:
    """A scheduled call. cancel() needs no further cleanup."""

    at: float
    order: int
    call: Callable[..., object] | None
    args: tuple[Any, ...]

    def __lt__(self, other: Timer) -> bool:
        return (self.at, self.order) < (other.at, other.order)

    def cancel(self) -> None:
        self.call = None
        self.args = ()


class Timers:
    """`now` is active time as of the last wake()."""

    def __init__(self, now: float, stall: float) -> None:
        self._heap: list[Timer] = []
        self._order = 0
        self._graced = False
        self._stall = stall
        self.offset = 0.0
        self.now = now

    def wake(self, clock: float) -> float:
        """Update `now` from the clock. Return the length of a newly detected pause in seconds, else 0."""
        pause = 0.0
        due = self._peek()
        if due is not None:
            late = clock - self.offset - due.at
            if late > self._stall:
                # Add a grace period: peers may have been paused with us and reply only now. Never add it twice in a
                # row, or a process that is always late would never fire a timer.
                self.offset += late + (0.0 if self._graced else self._stall)
                self._graced = True
                pause = late
        self.now = max(self.now, clock - self.offset)
        return pause

    def after(self, seconds: float, call: Callable[..., object], *args: Any) -> Timer:
        return self.at(self.now + seconds, call, *args)

    def at(self, when: float, call: Callable[..., object], *args: Any) -> Timer:
        self._order += 1
        timer = Timer(when, self._order, call, args)
        heapq.heappush(self._heap, timer)
        return timer

    def fire(self) -> None:
        """Run the due timers in order, including those that they schedule for now."""
        while (timer := self._peek()) is not None and timer.at <= self.now + ROUNDING:
            heapq.heappop(self._heap)
            self._graced = False
            call, args = timer.call, timer.args
            timer.cancel()
            if call is not None:
                call(*args)

    def next(self) -> float | None:
        """The clock time at which the next timer is due."""
        timer = self._peek()
        return None if timer is None else timer.at + self.offset

    def _peek(self) -> Timer | None:
        heap = self._heap
        while heap and heap[0].call is None:
            heapq.heappop(heap)
        return heap[0] if heap else None
