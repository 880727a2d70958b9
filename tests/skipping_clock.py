"""A clock that skips ahead whenever a test would only wait for a timer. Sockets, files and threads stay real.

The main thread skips to the earliest timer of all threads, if they all wait: in `time.sleep`, or for an event, a queue
or a future. It does not skip while a thread does anything else, or while the process has a child.

The kernel, OpenSSL and `datetime.now` do not see the skips. A test that depends on their time needs the marker
`real_time`.
"""

import contextlib
import math
import os
import queue
import selectors
import sys
import threading
import time
from collections import deque
from typing import Any, NamedTuple

import pytest

QUIET = 0.001  # real seconds without an event before a skip, so that the kernel can deliver what was sent
RECHECK = 0.01  # real seconds between two looks at busy threads and children

real_monotonic, real_time_ns, real_select = time.monotonic, time.time_ns, selectors.DefaultSelector.select


class Waiter(NamedTuple):
    """A thread that waits until `lock` is released. `Condition.notify` then also takes the lock out of `line`."""

    deadline: float
    lock: Any
    line: deque


def has_child():
    try:
        os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return False
    return True


def is_main_thread():
    return threading.get_ident() == threading.main_thread().ident


class SkippingClock:
    def __init__(self):
        self.skipped = 0.0
        self._waiters = {}  # by the id of their thread

    def install(self):
        """Replace the wall clock. Call this before the agent is imported, which binds it as a default argument."""
        time.time_ns = lambda: real_time_ns() + int(self.skipped * 1e9)
        time.time = lambda: real_time_ns() / 1e9 + self.skipped

    @contextlib.contextmanager
    def skipping(self):
        """Skip the waits inside the block, and go back to the real time afterwards."""
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(self, "skipped", 0.0)
            for name in ("time.monotonic", "threading._time", "queue.time"):
                patch.setattr(name, self._now)
            patch.setattr(time, "sleep", self._sleep)
            patch.setattr(threading.Condition, "wait", lambda it, timeout=None: self._wait_for_notice(it, timeout))
            patch.setattr(selectors.DefaultSelector, "select", lambda it, timeout=None: self._select(it, timeout))
            # Thread pools and raft's disk thread wait on a SimpleQueue, which has no condition to observe.
            for module in filter(None, (queue, sys.modules.get("swarm_agent.raft.writing"))):
                patch.setattr(module, "SimpleQueue", queue._PySimpleQueue)
            yield

    def _now(self):
        return real_monotonic() + self.skipped

    def _sleep(self, seconds):
        threading.Event().wait(seconds)

    def _select(self, selector, timeout):
        if timeout == 0 or not is_main_thread():
            return real_select(selector, timeout)
        deadline = math.inf if timeout is None else self._now() + timeout
        return self._skip_until(deadline, lambda seconds: real_select(selector, seconds))

    def _wait_for_notice(self, condition, timeout):
        """Do what `Condition.wait` does, and let a skip end the wait too."""
        waiter = Waiter(math.inf if timeout is None else self._now() + timeout, threading.Lock(), condition._waiters)
        waiter.lock.acquire()
        waiter.line.append(waiter.lock)
        state = condition._release_save()
        try:
            if is_main_thread():
                self._skip_until(waiter.deadline, lambda seconds: waiter.lock.acquire(timeout=seconds))
            else:
                self._waiters[threading.get_ident()] = waiter
                waiter.lock.acquire(timeout=-1 if timeout is None else max(0, timeout))
        finally:
            self._waiters.pop(threading.get_ident(), None)
            condition._acquire_restore(state)
            is_notified = waiter.lock not in waiter.line
            if not is_notified:
                waiter.line.remove(waiter.lock)
        return is_notified

    def _skip_until(self, deadline, poll):
        """Let the main thread wait for the deadline, or until the real wait `poll(seconds)` returns events."""
        while True:
            waiters = self._waiters.copy()
            earliest = min([deadline, *(it.deadline for it in waiters.values())])
            may_skip = earliest < math.inf and self._is_idle(waiters)
            events = poll(max(0, min(deadline - self._now(), QUIET if may_skip else RECHECK)))
            if may_skip and not events and waiters == self._waiters:
                self.skipped += max(0, earliest - self._now())
            for waiter in waiters.values():
                if waiter.deadline <= self._now():
                    with contextlib.suppress(RuntimeError):  # it is released already
                        waiter.lock.release()
            if events or self._now() >= deadline:
                return events

    def _is_idle(self, waiters):
        waiting = {thread for thread, waiter in waiters.items() if waiter.lock in waiter.line}
        others = {thread.ident for thread in threading.enumerate()} - {threading.get_ident()}
        return others <= waiting and not has_child()


CLOCK = SkippingClock()
