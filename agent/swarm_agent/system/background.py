"""Helpers for background tasks and events."""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from typing import Any, Generic, TypeVar

log = logging.getLogger(__name__)

T = TypeVar("T")


async def end(*tasks: asyncio.Task[Any] | None) -> list[Any]:
    """Cancel tasks and wait for them. Returns each task's result or exception. Arguments that are None are skipped."""
    present = [task for task in tasks if task is not None]
    for task in present:
        task.cancel()
    return await asyncio.gather(*present, return_exceptions=True)


async def race(*work: Coroutine[Any, Any, Any]) -> list[Any]:
    """Run coroutines until the first one ends, then cancel the others. Returns each one's result or exception."""
    tasks = [asyncio.create_task(one) for one in work]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        results = await end(*tasks)
    return results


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
    if seconds is None:
        return await event.wait()
    try:
        async with asyncio.timeout(seconds):
            return await event.wait()
    except TimeoutError:
        return False


async def until_readable(source: socket.socket | int) -> None:
    """Wait until a socket or a descriptor can be read."""
    loop, ready = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(source, ready.set)
    try:
        await ready.wait()
    finally:
        loop.remove_reader(source)


class Listeners(Generic[T]):
    """Callbacks for one kind of event, named by `about`. A failing callback is logged and does not affect others."""

    def __init__(self, about: str) -> None:
        self._about = about
        self._callbacks: list[Callable[[T], None]] = []

    def add(self, callback: Callable[[T], None]) -> Callable[[], None]:
        """Register a callback. Return a function that removes it."""

        def unsubscribe() -> None:
            if callback in self._callbacks:
                self._callbacks.remove(callback)

        self._callbacks.append(callback)
        return unsubscribe

    def notify(self, value: T) -> None:
        for callback in tuple(self._callbacks):
            try:
                callback(value)
            except Exception:
                log.exception("a callback for %s failed", self._about)


async def await_all(work: Iterable[Awaitable[T]]) -> list[T]:
    """Await all at once. Unlike `gather`, it raises only when the others have been cancelled and have ended."""
    tasks = [asyncio.ensure_future(awaitable) for awaitable in work]
    try:
        return await asyncio.gather(*tasks)
    finally:
        for task in tasks:
            if not task.cancelling():  # a second cancellation would interrupt its clean-up
                task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
