"""Remembers the warnings of GET /distribution until the client declares its service.

The docker CLI shows no warning of that request, but it shows those of the create or update that follows.
"""

from __future__ import annotations

import time

TTL = 60.0  # seconds that a client may take between the two requests


class StandIns:
    """Warnings by pinned reference."""

    def __init__(self) -> None:
        self._warnings: dict[str, tuple[float, str]] = {}

    def __bool__(self) -> bool:
        return bool(self._warnings)

    def note(self, pinned: str, warning: str) -> None:
        now = time.monotonic()
        self._warnings = {key: entry for key, entry in self._warnings.items() if entry[0] > now}
        self._warnings[pinned] = now + TTL, warning

    def forget(self, reference: str) -> None:
        """Drop the warnings about a name that its registry has resolved."""
        self._warnings = {key: entry for key, entry in self._warnings.items() if key.partition("@")[0] != reference}

    def take(self, pinned: str) -> str:
        """Remove and return the warning, or "" if there is none."""
        expires, warning = self._warnings.pop(pinned, (0.0, ""))
        return warning if expires > time.monotonic() else ""
