"""Polls inside a module, so that a wait needs only one round trip to the host."""

from __future__ import annotations

import time


class TimedOut(Exception):
    """The wait timed out. `last` is the last observation."""

    def __init__(self, last):
        super().__init__(str(last))
        self.last = last


def until(ask, timeout, every=0.2):
    """Poll `ask`, which returns (done, observation), until done. Returns the observation or raises TimedOut."""
    deadline = time.monotonic() + timeout
    while True:
        done, seen = ask()
        if done:
            return seen
        if time.monotonic() >= deadline:
            raise TimedOut(seen)
        time.sleep(every)
