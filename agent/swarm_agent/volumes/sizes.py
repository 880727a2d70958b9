"""Measures folders in the background, one at a time and at the lowest priority.

A folder is measured soon after it appears and then ever more rarely, because each new size costs the leader a write.
"""

from __future__ import annotations

import asyncio
import logging
import math
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from swarm_agent.system.background import is_set_within

from . import programs
from .errors import VolumeError
from .programs import FolderUsage

log = logging.getLogger(__name__)

FIRST_INTERVAL, LONGEST_INTERVAL = 10.0, 300.0  # seconds
REST = 200  # a folder is left alone for this multiple of the time that its walk took


class Subject(NamedTuple):
    """A folder with one content. A new generation is measured at once."""

    folder: Path
    generation: int = 0


@dataclass(slots=True)
class _Watched:
    repeats: bool
    usage: FolderUsage | None = None
    due: float = 0.0
    interval: float = FIRST_INTERVAL


class Sizes:
    def __init__(self, changed: Callable[[], None]) -> None:
        self._changed = changed
        self._entries: dict[Subject, _Watched] = {}
        self._new = asyncio.Event()

    def watch(self, subjects: Mapping[Subject, bool]) -> None:
        """Measure these folders and forget all others. The value says whether the folder's content can change."""
        if subjects.keys() - self._entries.keys():
            self._new.set()
        self._entries = {it: self._entries.get(it) or _Watched(repeats) for it, repeats in subjects.items()}

    def of(self, subject: Subject) -> FolderUsage | None:
        entry = self._entries.get(subject)
        return entry.usage if entry is not None else None

    async def run(self) -> None:
        while True:
            self._new.clear()
            subject = min(self._entries, key=lambda it: self._entries[it].due, default=None)
            wait = math.inf if subject is None else self._entries[subject].due - time.monotonic()
            if subject is None or wait > 0:
                await is_set_within(self._new, None if wait == math.inf else wait)
            else:
                await self._measure(subject.folder, self._entries[subject])

    async def _measure(self, folder: Path, entry: _Watched) -> None:
        began, before = time.monotonic(), entry.usage
        try:
            entry.usage = await programs.measure(folder, idle=True)
        except (VolumeError, OSError) as error:
            log.info("%s", error)
        ended = time.monotonic()
        again = entry.repeats or entry.usage is None
        entry.due = ended + max(entry.interval, (ended - began) * REST) if again else math.inf
        entry.interval = min(entry.interval * 2, LONGEST_INTERVAL)
        if entry.usage != before:
            self._changed()
