"""Waits for a fact instead of sleeping: `eventually` in a thread, `until` in an event loop."""

from __future__ import annotations

import asyncio
import inspect
import os
import time
from collections.abc import Callable
from typing import Any, TypeVar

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


async def until(
    question: Callable[[], Any],
    timeout: float = 60,
    every: float = 0.01,
    *,
    describe: Callable[[], object] | None = None,
    despite: tuple[type[Exception], ...] = (),
) -> Any:
    """Poll `question`, a plain or an async function, until its result is true, and return it.

    Raises AssertionError after `timeout` seconds of the loop's clock, which may be virtual. The error has the text of
    `describe`, or else the last result. An exception ends the wait at once, unless `despite` names its type.
    """
    last: object = None
    try:
        async with asyncio.timeout(timeout * PATIENCE) as limit:
            while True:
                try:
                    answer = question()
                    last = await answer if inspect.iscoroutine(answer) else answer
                    if last:
                        return last
                except despite as error:
                    last = error
                await asyncio.sleep(every)
    except TimeoutError:
        if not limit.expired():
            raise
    raise AssertionError(f"not so after {timeout:g} s; {describe() if describe else f'last answer: {last!r}'}")
