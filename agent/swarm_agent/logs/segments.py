"""The log files that the engine has released: their compression, their expiry and the budget. All of it blocks."""

from __future__ import annotations

import contextlib
import gzip
import os
import shutil
import threading
import time
from pathlib import Path

from . import layout
from .layout import COMPRESSED, HEALTH, Gap, GapReason, LiveLog, Segment
from .records import read_time_span

SMALL = 4096  # bytes; such a file takes one block of the disk, compressed or not
LEAST_CHARGE = 16 * 1024  # against the budget, which so also bounds the number of files
LEAST_BUDGET = 20 * 10**6  # a full disk is when the evidence is needed
DISK_SHARE = 0.25  # of the space that would be free without the logs
EVICTED_SHARE = 0.1  # of a service's logs at a time, so that a flood does not list its folder for each file
COMPRESSION_SECONDS = 60.0  # after which a waiting segment counts in full, so that no flood outruns the budget
ADJACENT = 60 * 10**9  # nanoseconds between two gaps that become one
MOST_GAPS = 10  # of one service and reason; more become one


class SegmentStore:
    """`budget` is in bytes. `uncompressed` has the segments that wait for `compress_file`, as an ordered set."""

    def __init__(self, root: Path, budget: int) -> None:
        self.root, self._budget = root, budget
        self.uncompressed: dict[Path, None] = {}
        self._charges: dict[Path, int] = {}  # by the folder of a service
        self._uncharged: dict[Path, float] = {}  # the segments whose final size is unknown, and since when

    def add(self, live: LiveLog, file: Path) -> None:
        """Turn a file that nobody writes any more into a segment."""
        with file.open("rb") as opened:
            span, status = read_time_span(opened.fileno()), os.fstat(opened.fileno())
        if span is None:
            file.unlink()
        else:
            self._count(file.rename(live.service / Segment(*span, live.slot, live.task, status.st_ino).name))

    def add_health(self, live: LiveLog, now: int, records: bytes) -> None:
        """Keep the output of a task's failed health check, once."""
        if not any(live.service.glob(f"*_{live.task}_{HEALTH}.json*")):
            draft = self.root / "health.tmp"
            draft.write_bytes(records)
            self._count(draft.rename(live.service / Segment(now, now, live.slot, live.task, HEALTH).name))

    def _count(self, segment: Path) -> None:
        if segment.stat().st_size > SMALL and segment.suffix != COMPRESSED:
            self.uncompressed[segment] = None
            self._uncharged[segment] = time.monotonic()
        else:
            self._charge(segment)

    def _charge(self, segment: Path) -> None:
        self._charges[segment.parent] = self._charges.get(segment.parent, 0) + max(segment.stat().st_size, LEAST_CHARGE)

    def _charge_overdue(self) -> None:
        """Count the segments whose compression has failed or is late."""
        for segment, since in list(self._uncharged.items()):
            if segment not in self.uncompressed or time.monotonic() - since >= COMPRESSION_SECONDS:
                del self._uncharged[segment]
                with contextlib.suppress(FileNotFoundError):  # it has expired or was purged
                    self._charge(segment)

    def _delete(self, segment: Path) -> None:
        if self._uncharged.pop(segment, None) is None:
            self._charges[segment.parent] -= max(segment.stat().st_size, LEAST_CHARGE)
        self.uncompressed.pop(segment, None)
        segment.unlink()

    def replace(self, segment: Path, compressed: Path) -> None:
        """Put a segment's compressed copy in its place, unless the segment has been deleted meanwhile."""
        if segment.exists():
            self._count(compressed.rename(f"{segment}{COMPRESSED}"))
            self._delete(segment)

    def expire(self, service: Path, before: int) -> None:
        """Delete a service's segments and gaps that end before a time, and count the rest anew."""
        self._charges.pop(service, None)
        for name in layout.list_names(service):
            entry = layout.parse_segment(name) or layout.parse_gap(name)
            if entry is not None and entry.last < before:
                self.uncompressed.pop(service / name, None)
                (service / name).unlink()
            elif isinstance(entry, Segment):
                self._count(service / name)
        for folder in (service / layout.LIVE, service, service.parent):
            with contextlib.suppress(OSError):  # it is not empty
                folder.rmdir()

    def enforce_budget(self) -> None:
        """Delete the oldest segments of the largest service until all fit. No compression may be running."""
        self._charge_overdue()
        used = sum(self._charges.values())
        if used <= min(self._budget, LEAST_BUDGET):
            return
        room = DISK_SHARE * (shutil.disk_usage(self.root).free + used)
        while sum(self._charges.values()) > min(self._budget, max(room, LEAST_BUDGET)):
            self._evict(max(self._charges, key=self._charges.__getitem__))

    def _evict(self, service: Path) -> None:
        target = self._charges[service] * (1 - EVICTED_SHARE)
        segments = {name: found for name in layout.list_names(service) if (found := layout.parse_segment(name))}
        evicted = []
        for name in sorted(segments, key=lambda name: segments[name].last):
            self._delete(service / name)
            evicted.append(segments[name])
            if self._charges[service] <= target:
                break
        if evicted:
            note_gap(service, Gap(min(evicted).first, evicted[-1].last, GapReason.BUDGET))
        else:  # somebody has deleted them
            del self._charges[service]


def note_gap(service: Path, gap: Gap) -> None:
    """Record lost lines. An eviction continues the gap of the one before."""
    gaps = filter(None, map(layout.parse_gap, layout.list_names(service)))
    earlier = {other for other in gaps if other.reason is gap.reason}
    joins_all = gap.reason is GapReason.BUDGET or len(earlier) >= MOST_GAPS
    joined = {gap, *(other for other in earlier if joins_all or other.last + ADJACENT >= gap.first)}
    whole = Gap(min(part.first for part in joined), max(part.last for part in joined), gap.reason)
    (service / whole.name).touch()
    for part in joined - {whole}:
        (service / part.name).unlink(missing_ok=True)


def compress_file(source: Path, target: Path, stopping: threading.Event) -> None:
    """Write a compressed copy. The fastest level keeps up with a flood. Raises OSError."""
    with source.open("rb") as plain, target.open("wb") as file:
        with gzip.GzipFile("", "wb", 1, file) as compressed:
            while data := plain.read(256 * 1024):
                if stopping.is_set():
                    raise InterruptedError("the agent stops")
                compressed.write(data)
        file.flush()
        os.fsync(file.fileno())
