"""The one way to wait. In a module it runs on the host, so a wait needs only one round trip of Ansible."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterator
from typing import TypeVar

from .errors import ClientError

FOREVER = math.inf
PATIENCE = 60.0  # seconds without an answer that a wait tolerates, as during an election
Answer = TypeVar("Answer")
Tell = Callable[[str], object]
"""Receives the progress of an operation, one line at a time."""


class TimedOut(Exception):
    """The wait timed out. `last` is the last observation."""

    def __init__(self, last):
        super().__init__(str(last))
        self.last = last


def ignore(_line: str) -> None:
    """Discard a line of progress."""


def poll(timeout: float, every: float = 0.2) -> Iterator[float]:
    """Yield the seconds waited so far: at once, and then after each pause. The loop ends when the time is over."""
    begun = time.monotonic()
    yield 0.0
    while time.monotonic() - begun < timeout:
        time.sleep(every)
        yield time.monotonic() - begun


def until(ask, timeout, every=0.2):
    """Poll `ask`, which returns (done, observation), until done. Returns the observation or raises TimedOut."""
    for _waited in poll(timeout, every):
        done, seen = ask()
        if done:
            return seen
    raise TimedOut(seen)


def read_patiently(read: Callable[[], Answer], remedy: str) -> Answer:
    """Read the progress of work that goes on in the cluster, through an election or a restart of the agent."""
    for _waited in poll(PATIENCE, 1):
        try:
            return read()
        except ClientError as error:
            if 400 <= error.status < 500:
                raise
            failure = error
    raise ClientError(failure.text, remedy=remedy)
