"""Makes a write exactly once, although its manager may be lost before it answers."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from .errors import ApiError, ManagerLost
from .reading import ATTEMPTS


def write_once(write: Callable[[], Any], find_effect: Callable[[], Any] = lambda: None) -> Any:
    """Return the result of `write`, or what `find_effect` reads from the next manager if the answer was lost.

    The write is sent again only if `find_effect` returns nothing. A write that is harmless to repeat needs none.
    The client limits the number of failovers. Raises ClientError."""
    is_repeated = False
    while True:
        try:
            return write()
        except ManagerLost:
            is_repeated = True
            if effect := find_effect():
                return effect
        except ApiError:
            if is_repeated and (effect := find_effect()):  # the first request has arrived late
                return effect
            raise


def retry_races(attempt: Callable[[], Any]) -> Any:
    """Call `attempt`, which reads and then writes, again if another client may have written in between.

    The refusal can also be about a name or a port that is now taken. If such a refusal recurs, it was no race."""
    refusals = set()
    for _count in range(ATTEMPTS - 1):
        try:
            return attempt()
        except ApiError as error:
            if not error.conflict and (error.status not in (400, 404, 409) or str(error) in refusals):
                raise
            refusals.add(str(error))
    return attempt()
