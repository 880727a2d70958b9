"""The one way to wait. In a module it runs on the host, so a wait needs only one round trip of Ansible."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterator
from typing import TypeVar

from .errors import ApiError, ClientError

FOREVER = math.inf
PATIENCE = 60.0  # seconds without an answer that a wait tolerates, as during an election
Answer = TypeVar("Answer")
Tell = Callable[[str], object]
"""Receives the progress of an operation, one line at a time."""


def ignore(_line: str) -> None:
    """Discard a line of progress."""


def poll(timeout: float, every: float = 0.2) -> Iterator[float]:
    """Yield the seconds waited so far: at once, and then after each pause. The loop ends when the time is over."""
    begun = time.monotonic()
    yield 0.0
    while time.monotonic() - begun < timeout:
        time.sleep(every)
        yield time.monotonic() - begun


def poll_until(
    read: Callable[[], Answer], is_done: Callable[[Answer], bool], timeout: float, every: float = 0.2
) -> Answer:
    """Return the first answer that `is_done`, or at the timeout the last one."""
    for _waited in poll(timeout, every):
        if is_done(answer := read()):
            break
    return answer


def retry_request(
    request: Callable[[], Answer], is_passing: Callable[[ApiError], bool], timeout: float, every: float = 0.2
) -> Answer:
    """Repeat a request while the server refuses it for a passing reason. At the timeout, raise the last refusal."""
    for _waited in poll(timeout, every):
        try:
            return request()
        except ApiError as error:
            if not is_passing(error):
                raise
            refusal = error
    raise refusal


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
