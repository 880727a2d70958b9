"""Threads for transfers. Blocking sockets need half the CPU time of asyncio, and do not delay the event loop."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from typing import Any, TypeVar

T = TypeVar("T")


def in_thread(work: Callable[[], T]) -> Future[T]:
    """Run blocking work in a thread of its own. The pool of `asyncio.to_thread` is small, and raft's disk needs it."""
    future: Future[T] = Future()
    future.set_running_or_notify_cancel()

    def run() -> None:
        try:
            future.set_result(work())
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=run, name="transfer", daemon=True).start()
    return future


def run_blocking(work: Callable[[], T]) -> asyncio.Future[T]:
    """Like `in_thread`, for a caller that awaits the result."""
    return asyncio.wrap_future(in_thread(work))


def threadsafe(callback: Callable[..., object]) -> Callable[..., Any]:
    """Wrap a callback so that a thread can call it. It runs in this event loop."""
    return partial(asyncio.get_running_loop().call_soon_threadsafe, callback)
