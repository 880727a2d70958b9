"""Waits for a fact instead of sleeping."""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")
PATIENCE = int(os.environ.get("PATIENCE", "1"))  # timeout multiplier for emulated processors


def eventually(question: Callable[[], T], timeout: float = 60, every: float = 0.2) -> T:
    """Poll `question` until its result is true, and return it. A failed assertion or lookup counts as false.

    Raises AssertionError with the last result after `timeout` seconds. The timeout is a generous limit, not a
    performance requirement. The pause starts at `every` seconds and grows to three times that, because most questions
    start a process.
    """
    deadline, pause = time.monotonic() + timeout * PATIENCE, every
    while True:
        try:
            last: object = question()
            if last:
                return last  # type: ignore[return-value]
        except (AssertionError, LookupError, OSError, ValueError) as error:
            last = error
        if time.monotonic() > deadline:
            raise AssertionError(f"not so after {timeout:.0f} s; last answer: {last!r}")
        time.sleep(pause)
        pause = min(pause * 1.1, 3 * every)
