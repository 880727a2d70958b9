"""The timeout of a rollout. Its clock stands still during waits that the user's own settings ask for. No I/O."""

from __future__ import annotations

from collections.abc import Mapping


class Deadline:
    """Each excused wait has its own limit, so a task that never stops cannot hold a deployment for ever."""

    def __init__(self, timeout: float, now: float) -> None:
        self._end, self._last = now + timeout, now
        self._used: dict[str, float] = {}

    def add_time(self, seconds: float) -> None:
        """Leave out a wait that has just ended."""
        self._end += seconds
        self._last += seconds

    def excuse_waits(self, limits: Mapping[str, float], now: float) -> None:
        """Leave out the time since the last call. `limits`: the most seconds for each wait that is under way, by id."""
        passed, excused = now - self._last, 0.0
        for wait, limit in limits.items():
            used = self._used.get(wait, 0.0)
            excused = max(excused, min(passed, limit - used))
            self._used[wait] = used + passed
        self._end, self._last = self._end + excused, now

    def has_expired(self, now: float) -> bool:
        """Return whether the timeout has passed."""
        return now > self._end
