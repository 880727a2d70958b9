"""Counts the time of a release's phase. It stands still during waits that the user's own settings ask for. Pure.

The counts are stored with the release, so a new leader continues them, and no two clocks are compared.
"""

from __future__ import annotations

from collections.abc import Mapping

_PHASE = ""


class Stopwatch:
    """`waited` has the seconds of the phase, and of each excused wait by its id."""

    def __init__(self, waited: Mapping[str, float], now: float) -> None:
        self.waited, self._last = dict(waited), now

    def advance(self, now: float, excused: Mapping[str, float]) -> None:
        """Count the time since the last call. `excused`: the most seconds for each wait that is under way, by id."""
        passed, forgiven = now - self._last, 0.0
        for wait, limit in excused.items():
            used = self.waited.get(wait, 0.0)
            forgiven = max(forgiven, min(passed, limit - used))
            self.waited[wait] = used + passed
        self.waited[_PHASE], self._last = self.read() + passed - forgiven, now

    def read(self, wait: str = _PHASE) -> float:
        """Return the seconds of a wait, or those of the phase without its excused waits."""
        return self.waited.get(wait, 0.0)
