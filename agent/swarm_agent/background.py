"""Helpers for background tasks and events."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from typing import Any


async def end(*tasks: asyncio.Task[Any] | None) -> list[Any]:
    """Cancel tasks and wait for them. Returns each task's result or exception. Arguments that are None are skipped."""
    present = [task for task in tasks if task is not None]
    for task in present:
        task.cancel()
    return await asyncio.gather(*present, return_exceptions=True)


def spawn(tasks: set[asyncio.Task[None]], work: Coroutine[Any, Any, None], name: str) -> asyncio.Task[None]:
    """Start a background task. `tasks` holds it until it ends, because the event loop keeps only a weak reference."""
    task = asyncio.create_task(work, name=name)
    tasks.add(task)
    task.add_done_callback(tasks.discard)
    return task


async def is_set_within(event: asyncio.Event, seconds: float | None) -> bool:
    """Wait for an event; return False on timeout. None waits without limit.

    (Not asyncio.wait_for: in Python 3.11 it can swallow a cancellation, bpo-37658.)
    """
    try:
        async with asyncio.timeout(seconds):
            return await event.wait()
    except TimeoutError:
        return False
