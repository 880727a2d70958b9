"""Makes an exact copy of a folder in use, so that its writers must stop only for the files that have changed last.

`approach` copies everything, and then in rounds what has changed meanwhile. It keeps a fingerprint of each file that
was copied as it is (scan.py). `finish` runs while nothing writes: it copies the other files whatever their size and
time, and then lets rsync compare the whole tree without reading it.

A write through mmap raises the ctime only if its page is clean. So the disk is synced between the scan and the copy.
That works on the file systems in `TRACKED`. On the others, `finish` compares the checksums of all files.
"""

from __future__ import annotations

import contextlib
import itertools
import logging
import os
import sys
import time
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from swarm_client.memory_files import create_memory_file

from . import programs, rsync, scan
from .errors import VolumeError
from .programs import Outcome
from .rsync import Run

log = logging.getLogger(__name__)

TRACKED = ("ext2/ext3", "xfs")
"""As `stat` names them; the first includes ext4."""

SETTLED = 1.1  # seconds; more than the tick of the coarsest ctime
MAX_ROUNDS = 5  # after the first copy
FEW_BYTES = 4 << 20  # changes that are not worth another round
SHRINKAGE = 0.75  # another round needs the changes to have shrunk to this share
FEW_FILES = 1000  # that the stop may have to delete
WALKS = 3  # the stop walks the tree for the scan, and on both sides of rsync

Carry = Callable[[Run], Awaitable[Outcome]]
"""Runs rsync from the folder to its copy."""


@dataclass(frozen=True, slots=True)
class _Changes:
    size: int
    picked: BinaryIO
    runs: list[Run]


class Rounds:
    """One folder and one copy, which nothing else changes. The methods raise VolumeError and OSError.

    `expected`: the seconds that `finish` would take, as of the last scan; 0 during the first copy."""

    def __init__(self, folder: Path) -> None:
        self.expected = 0.0
        self._folder = folder
        self._known: BinaryIO | None = None  # None: changes are not tracked

    def close(self) -> None:
        if self._known is not None:
            self._known.close()
        self._known = None

    @property
    def is_tracking(self) -> bool:
        return self._known is not None

    async def approach(self, carry: Carry, *, is_empty: bool) -> None:
        """Copy while the writers run. `is_empty`: the copy is."""
        kind = await programs.run("stat", "--file-system", "--format=%T", f"{self._folder}/.")
        self._known = _scratch() if kind.output.strip() in TRACKED else None
        with contextlib.ExitStack() as files:
            changes = await self._changes(files)
            took = await self._round(carry, [rsync.TREE if is_empty else rsync.EVERYTHING], changes)
        await self._narrow(carry, changes.size if changes else 0, took)

    async def catch_up(self, carry: Carry) -> None:
        """Like `approach`, for the copy that an earlier one has made, even if `finish` has run since."""
        known = _count_fingerprints(self._known)
        with contextlib.ExitStack() as files:
            if (changes := await self._changes(files)) is None:
                return
            deletions = [rsync.DELETIONS] if known - _count_fingerprints(self._known) > FEW_FILES else []
            runs = [*deletions, *changes.runs]
            took = await self._round(carry, runs, changes) if runs else 0.0
        if changes.size > FEW_BYTES:
            await self._narrow(carry, changes.size, took)

    async def _narrow(self, carry: Carry, before: int, took: float) -> None:
        """Copy the changes while they shrink. The last round has copied `before` bytes in `took` seconds."""
        whole = took
        for number in itertools.count(1):
            with contextlib.ExitStack() as files:
                began = time.monotonic()
                if (changes := await self._changes(files)) is None:
                    self.expected = whole
                    return
                self.expected = (time.monotonic() - began) * WALKS + took * changes.size / max(before, FEW_BYTES)
                if not _is_worth_a_round(number, changes.size, before):
                    return
                before, took = changes.size, await self._round(carry, changes.runs, changes)

    async def _round(self, carry: Carry, runs: list[Run], changes: _Changes | None) -> float:
        if changes is not None:
            await programs.sync_disk(self._folder)
        began = time.monotonic()
        outcomes = [_checked(await carry(run), final=False) for run in runs]
        took = time.monotonic() - began
        if changes is not None and self._known is not None and all(map(rsync.read_all, outcomes)):
            await self._scan("confirm", changes.picked, self._known)
        return took

    async def finish(self, carry: Carry) -> None:
        """Make the copy exact. Nothing may write to the folder meanwhile."""
        with contextlib.ExitStack() as files:
            changes = await self._changes(files)
            for run in [*changes.runs, rsync.TREE] if changes else [rsync.EVERYTHING]:
                _checked(await carry(run), final=True)

    async def _changes(self, files: contextlib.ExitStack) -> _Changes | None:
        if self._known is None:
            return None
        known, self._known = files.enter_context(self._known), _scratch()
        picked, small, large = (files.enter_context(_scratch()) for _ in range(3))
        size = await self._scan("pick", str(int(SETTLED * 1e9)), known, self._known, picked, small, large)
        return _Changes(int(size), picked, list(_runs(small, large))) if size is not None else None

    async def _scan(self, verb: str, *arguments: str | BinaryIO) -> str | None:
        """The program's output. If it fails, that ends the tracking."""
        words = [it if isinstance(it, str) else str(it.fileno()) for it in arguments]
        passed = [it.fileno() for it in arguments if not isinstance(it, str)]
        outcome = await programs.run(
            sys.executable, "-I", "-S", scan.__file__, verb, self._folder, *words, pass_fds=passed
        )
        if outcome.status == 0:
            return outcome.output
        log.warning("cannot track the changes in %s, so all of it is compared: %s", self._folder, outcome.errors[-200:])
        self.close()
        return None


def _count_fingerprints(known: BinaryIO | None) -> int:
    return os.fstat(known.fileno()).st_size // scan.LENGTH if known is not None else 0


def _is_worth_a_round(number: int, size: int, before: int) -> bool:
    """The first copy does not count as a round: its files may all have been too new to be tracked."""
    return size > FEW_BYTES and number <= MAX_ROUNDS and (number == 1 or size < before * SHRINKAGE)


def _runs(small: BinaryIO, large: BinaryIO) -> Iterator[Run]:
    for names, run in ((large, rsync.in_place), (small, rsync.anew)):
        if os.fstat(names.fileno()).st_size:
            names.seek(0)
            yield run(names)


def _scratch() -> BinaryIO:
    """A file in memory, because the disk may be full."""
    return os.fdopen(create_memory_file("volume"), "r+b", buffering=0)


def _checked(outcome: Outcome, *, final: bool) -> Outcome:
    if reason := rsync.failure(outcome, final=final):
        raise VolumeError(reason)
    return outcome
