"""All changes to one host's kept logs. The methods block and raise OSError, and only one may run at a time."""

from __future__ import annotations

import contextlib
import os
import shutil
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import TypeVar

import msgspec

from swarm_agent.model.stack.logs import MOST_PURGES, KeptRequest, LogNotice, LogQuery, NoticeKind
from swarm_agent.model.times import SECOND, rfc3339
from swarm_agent.pki.files import sync_folder, write_vital

from . import layout
from .inotify import FileWatches
from .layout import REQUESTS, Gap, LiveLog
from .links import EngineLinks
from .records import OutputRecord
from .segments import SegmentStore, note_gap
from .task_logs import list_spans

T = TypeVar("T")

DAY = 24 * 3600 * SECOND
REQUESTS_FILE = 1 << 20  # bytes after which the router's file becomes a segment
REMEMBERED_TOKENS = 20  # of one stack; a restore of the cluster brings back an earlier one


class LogKeeper:
    """`root` is this node's folder, on the engine's file system. `purges_file` remembers the purges that are done."""

    def __init__(self, root: Path, budget: int, days: int, purges_file: Path) -> None:
        self.root, self._days, self._purges_file = root, days, purges_file
        self._purged: dict[str, list[str]] = {}
        self._has_unsaved_purges = False
        with contextlib.suppress(FileNotFoundError, msgspec.MsgspecError):
            self._purged = msgspec.json.decode(purges_file.read_bytes(), type=dict[str, list[str]])
        self.watches: FileWatches[LiveLog] = FileWatches()
        self.segments = SegmentStore(root, budget)
        self._links = EngineLinks(self.segments, self.watches)

    def find_stack(self, stack: str) -> Path:
        return self.root / layout.name_folder(stack)

    def _make_service(self, stack: str, service: str, suffix: str = "") -> Path:
        self.root.parent.mkdir(mode=0o700, exist_ok=True)
        folder = self.find_stack(stack) / (layout.name_folder(service) + suffix)
        folder.mkdir(parents=True, exist_ok=True)
        return folder

    def adopt(self, stack: str, service: str, slot: int, task: str, file: Path, options: Mapping[str, str]) -> None:
        """Keep the log of a task's container. `file` is the engine's current one."""
        self._links.adopt(LiveLog(self._make_service(stack, service), slot, task), file, options)

    def close(self, stack: str, service: str, slot: int, task: str, file: Path) -> None:
        self._links.take_all(LiveLog(self._make_service(stack, service), slot, task), file)

    def follow_rotations(self) -> None:
        _try_each(self._links.update, self.watches.take_fired())

    def add_requests(self, stack: str, service: str, requests: Sequence[KeptRequest]) -> None:
        live = LiveLog(self._make_service(stack, service, REQUESTS), 0, "")
        live.folder.mkdir(parents=True, exist_ok=True)
        records = [OutputRecord(f"{it.text}\n", "request", rfc3339(it.time), it.task, it.slot) for it in requests]
        with (live.folder / "0").open("ab") as file:
            file.write(msgspec.json.Encoder().encode_lines(records))
            is_full = file.tell() >= REQUESTS_FILE
        if is_full:
            self._links.update(live)

    def add_health(self, stack: str, service: str, slot: int, task: str, lines: Sequence[str], now: int) -> None:
        records = [OutputRecord(f"[health check] {line}\n", "health", rfc3339(now)) for line in lines]
        live = LiveLog(self._make_service(stack, service), slot, task)
        self.segments.add_health(live, now, msgspec.json.Encoder().encode_lines(records))

    def note_lost_requests(self, stack: str, service: str, gap: Gap) -> None:
        note_gap(self._make_service(stack, service, REQUESTS), gap)

    def sweep(self, now: int) -> None:
        """Catch up with all files of the engine, and delete what has expired."""
        before = now - self._days * DAY
        services = [service for stack in _list_paths(self.root) for service in _list_paths(stack)]
        try:
            _try_each(self._links.update, [live for service in services for live in layout.list_live_logs(service)])
        finally:
            _try_each(lambda service: self.segments.expire(service, before), services)
        for node in _list_paths(self.root.parent):
            if node == self.root:
                os.utime(node)
            elif node.stat().st_mtime_ns < before:  # of a membership that ended without a clean-up
                shutil.rmtree(node, ignore_errors=True)

    def purge(self, tokens: Mapping[str, str]) -> None:
        """Delete all lines of each stack whose token is new."""
        due = [stack for stack, token in tokens.items() if token not in self._purged.get(stack, ())]
        try:
            _try_each(lambda stack: self._purge_stack(stack, tokens[stack]), due)
        finally:
            if self._has_unsaved_purges:
                self._save_purges()

    def _purge_stack(self, stack: str, token: str) -> None:
        _try_each(self._purge_service, _list_paths(self.find_stack(stack)))
        self._purged[stack] = [*self._purged.pop(stack, ()), token][-REMEMBERED_TOKENS:]
        self._has_unsaved_purges = True

    def _purge_service(self, service: Path) -> None:
        try:
            _try_each(self._links.erase, layout.list_live_logs(service))
        finally:
            self.segments.expire(service, sys.maxsize)
        sync_folder(service if service.exists() else self.root)

    def _save_purges(self) -> None:
        self._purged = dict(list(self._purged.items())[-4 * MOST_PURGES :])
        write_vital(self._purges_file, msgspec.json.encode(self._purged))
        self._has_unsaved_purges = False

    def list_sources(self, query: LogQuery) -> LogNotice:
        services = _list_paths(self.find_stack(query.stack))
        lives = [live for service in services for live in layout.list_live_logs(service)]
        names = sorted({service.name.removesuffix(REQUESTS) for service in services})
        kept = [it.task for it in lives if it.list_files()]
        spans = list_spans(self.find_stack(query.stack), query) if query.spans else []
        return LogNotice(NoticeKind.SOURCES, services=names, kept=kept, spans=spans)

    def remove_all(self) -> None:
        shutil.rmtree(self.root, ignore_errors=True)
        self._purges_file.unlink(missing_ok=True)
        with contextlib.suppress(OSError):
            self.root.parent.rmdir()


def _list_paths(folder: Path) -> list[Path]:
    return [folder / name for name in layout.list_names(folder)]


def _try_each(action: Callable[[T], None], subjects: Iterable[T]) -> None:
    """Apply an action to all subjects, and then raise the first error."""
    errors = []
    for subject in subjects:
        try:
            action(subject)
        except OSError as error:
            errors.append(error)
    if errors:
        raise errors[0]
