"""Finds and reads the files of each task's log, while the agent goes on renaming, compressing and deleting them."""

from __future__ import annotations

import contextlib
import gzip
import os
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from swarm_agent.model.stack.logs import LogQuery
from swarm_agent.model.times import rfc3339

from . import layout
from .layout import COMPRESSED, HEALTH, REQUESTS, Gap, Segment
from .records import BLOCK, LONGEST_RECORD, read_time_span


@dataclass(slots=True)
class TaskLog:
    """`live` has the descriptor and the size of each segment that the engine had when the search began."""

    folder: Path
    segments: list[Segment] = field(default_factory=list)
    live: dict[Segment, tuple[int, int]] = field(default_factory=dict)

    @property
    def service(self) -> str:
        return self.folder.name.removesuffix(REQUESTS)

    @property
    def first(self) -> int:
        return self.segments[0].first

    @property
    def last(self) -> int:
        return max(segment.last for segment in self.segments)

    def read_blocks(self, segment: Segment) -> Iterator[bytes]:
        """Yield a segment in blocks of whole lines. Raises OSError, and EOFError or zlib.error at damage."""
        rest = b""
        for chunk in self._read_chunks(segment):
            block, _, rest = (rest[-LONGEST_RECORD:] + chunk).rpartition(b"\n")
            yield block
        if segment not in self.live or b"\0" in rest:  # otherwise the engine is writing this record
            yield rest

    def _read_chunks(self, segment: Segment) -> Iterator[bytes]:
        if segment in self.live:
            descriptor, size = self.live[segment]
            yield from (os.pread(descriptor, min(BLOCK, size - offset), offset) for offset in range(0, size, BLOCK))
            return
        path = self.folder / segment.name
        with contextlib.suppress(FileNotFoundError), path.open("rb") as plain:
            yield from iter(partial(plain.read, BLOCK), b"")
            return
        with gzip.open(f"{path}{COMPRESSED}") as compressed:
            yield from iter(partial(compressed.read1, BLOCK), b"")


def list_services(stack: Path, query: LogQuery) -> list[Path]:
    names = [name for name in layout.list_names(stack) if name.endswith(REQUESTS) == query.requests]
    return [stack / name for name in names if not query.services or name.removesuffix(REQUESTS) in query.services]


def find_task_logs(service: Path, query: LogQuery) -> tuple[list[TaskLog], list[Gap]]:
    """Return the logs and the gaps of a service that a query may need. The live files stay open.

    A file goes from live to plain to compressed, and is looked for in that order. A listing can miss a name that
    changes meanwhile, so there are two."""
    live = dict(_open_live_files(service, query))
    names = {*layout.list_names(service), *layout.list_names(service)}
    segments = [*filter(None, map(layout.parse_segment, names)), *live]
    once = {(segment.task, segment.inode, segment.first): segment for segment in segments}
    logs: dict[str, TaskLog] = {}
    for segment in sorted(once.values()):
        if segment.inode == HEALTH and not query.tasks:  # a service's log has only what its tasks have printed
            continue
        if _overlaps(segment, query) and (query.requests or query.selects_task(segment.slot, segment.task)):
            found = logs.setdefault(segment.task, TaskLog(service))
            found.segments.append(segment)
            if segment in live:
                found.live[segment] = live[segment]
    gaps = [gap for gap in filter(None, map(layout.parse_gap, names)) if _overlaps(gap, query)]
    return list(logs.values()), sorted(gaps)


def list_spans(stack: Path, query: LogQuery) -> list[tuple[str, str, str]]:
    """Return the task and the times of each file that an engine has written."""
    segments: set[Segment] = set()
    for service in list_services(stack, query):
        for segment, (descriptor, _) in _open_live_files(service, query):
            os.close(descriptor)
            segments.add(segment)
        segments.update(filter(None, map(layout.parse_segment, layout.list_names(service))))
    wanted = (it for it in sorted(segments) if _overlaps(it, query) and query.selects_task(it.slot, it.task))
    return [(it.task, rfc3339(it.first), rfc3339(it.last)) for it in wanted if it.inode != HEALTH]


def _open_live_files(service: Path, query: LogQuery) -> Iterator[tuple[Segment, tuple[int, int]]]:
    for live in layout.list_live_logs(service):
        for path in live.list_files() if query.requests or query.selects_task(live.slot, live.task) else ():
            with contextlib.suppress(FileNotFoundError):
                descriptor = os.open(path, os.O_RDONLY)
                status = os.fstat(descriptor)
                if span := read_time_span(descriptor):
                    yield Segment(*span, live.slot, live.task, status.st_ino), (descriptor, status.st_size)
                else:
                    os.close(descriptor)


def _overlaps(span: Segment | Gap, query: LogQuery) -> bool:
    return query.since <= span.last and (not query.until or span.first <= query.until)
