"""Runs blocking code, such as the command and the modules, inside the virtual event loop.

Each of its threads is a greenlet, which hands every wait to the loop. So one thread runs at a time, in a fixed order.
"""

import asyncio
import contextlib
import random
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor

import pytest
from greenlet import getcurrent, greenlet

from swarm_agent.system.background import end
from tests.sim.virtual_time import EPOCH


def wait(awaitable):
    """Return the result of an awaitable to code that runs in `run_blocking`."""
    return getcurrent().parent.switch(awaitable)


async def run_blocking(function):
    """Call a function that may sleep or `wait`, and return its result."""
    thread = greenlet(function)
    result = thread.switch()
    while not thread.dead:
        try:
            value = await result
        except (Exception, asyncio.CancelledError) as error:
            result = thread.throw(error)
        else:
            result = thread.switch(value)
    return result


class Threads:
    """The threads that blocking code has started."""

    def __init__(self):
        self._tasks = {}

    def start(self, thread):
        def run():
            with contextlib.suppress(KeyboardInterrupt, SystemExit):  # the process ends
                thread.run()

        self._tasks[thread] = asyncio.create_task(run_blocking(run))

    def join(self, thread):
        wait(asyncio.wait([self._tasks[thread]]))

    async def end(self):
        """End them, as the exit of their process does."""
        tasks, self._tasks = self._tasks, {}
        for outcome in await end(*tasks.values()):
            if isinstance(outcome, Exception):
                raise outcome


def _find_twin(event):
    return vars(event).setdefault("twin", asyncio.Event())


def _set_event(event):
    event._flag = True
    _find_twin(event).set()


def _wait_for_event(event, timeout=None):
    with contextlib.suppress(TimeoutError):
        if not event.is_set():
            wait(asyncio.wait_for(_find_twin(event).wait(), timeout))
    return event.is_set()


def _call_at_once(_pool, function, *arguments, **options):
    future = Future()
    try:
        future.set_result(function(*arguments, **options))
    except Exception as error:
        future.set_exception(error)
    return future


def take_over_process(patch: pytest.MonkeyPatch, seed) -> Threads:
    """Give the process the running loop's clock, threads that take turns, and ids from a seed."""
    loop, threads, rng = asyncio.get_running_loop(), Threads(), random.Random(f"ids {seed}")

    async def run_in_executor(_executor, function, *arguments):
        return function(*arguments)

    patch.setattr(loop, "run_in_executor", run_in_executor)
    patch.setattr(time, "monotonic", loop.time)
    patch.setattr(time, "time_ns", loop.clock)
    patch.setattr(time, "time", lambda: EPOCH / 1e9 + loop.time())
    patch.setattr(time, "sleep", lambda seconds: wait(asyncio.sleep(seconds)))
    patch.setattr(threading.Thread, "start", lambda thread: threads.start(thread))
    patch.setattr(threading.Thread, "join", lambda thread, timeout=None: threads.join(thread))
    patch.setattr(threading.Event, "set", _set_event)
    patch.setattr(threading.Event, "wait", _wait_for_event)
    patch.setattr(ThreadPoolExecutor, "submit", _call_at_once)
    for name in ("random", "getrandbits", "randbytes"):
        patch.setattr(random.SystemRandom, name, staticmethod(getattr(rng, name)))
    return threads
