"""Holds the engine's log files with hard links, so that they outlive their rotation and their container. It blocks.

The engine rotates by renaming. A file whose only name is ours has been released, and becomes a segment. An inode cannot
be reused while we hold it, so each file is kept once, whenever the agent or the host restarts.

The files are watched, not their folder, in which older engines write at each health check.
"""

from __future__ import annotations

import contextlib
import os
import re
import shutil
from collections.abc import Iterable, Mapping
from pathlib import Path

from . import inotify, layout
from .layout import COMPRESSED, ENGINE, Gap, GapReason, LiveLog
from .records import blank_out, read_time_span
from .segments import SegmentStore, note_gap

_ROTATION_OR_RELEASE = inotify.MOVE_SELF | inotify.ATTRIB


class EngineLinks:
    """The methods raise OSError."""

    def __init__(self, segments: SegmentStore, watches: inotify.FileWatches[LiveLog]) -> None:
        self._segments, self._watches = segments, watches
        self._single: set[LiveLog] = set()  # the engine releases their files at once, so that is no sign of a gap

    def adopt(self, live: LiveLog, current: Path, options: Mapping[str, str]) -> None:
        """Begin or continue to keep a container's log. `options` are those of its log driver."""
        if _find_current(live) != current:
            live.folder.mkdir(parents=True, exist_ok=True)
            (live.folder / ENGINE).unlink(missing_ok=True)
            (live.folder / ENGINE).symlink_to(current)
            if times := [file.stat().st_mtime_ns for file in _list_compressed_files(current)]:
                note_gap(live.service, Gap(min(times), max(times), GapReason.ROTATED))
        compresses = options.get("compress", "").lower() in ("1", "t", "true")
        if "max-size" in options and (options.get("max-file", "1") == "1" or compresses):
            self._single.add(live)
        self.update(live)

    def update(self, live: LiveLog) -> None:
        """Link the engine's new files, and hand the released ones to the segments."""
        current, held = _find_current(live), live.list_files()
        if current is not None:
            added = self._link_new(live, current, held)
            if added and held and live not in self._single and all(map(_is_released, held)):
                note_gap(live.service, Gap(max(_read_times(held)), min(_read_times(added)), GapReason.ROTATED))
            held += added
        for file in filter(_is_released, held):
            self._segments.add(live, file)
        if (current is None or not current.parent.exists()) and not live.list_files():
            self._single.discard(live)
            shutil.rmtree(live.folder, ignore_errors=True)

    def _link_new(self, live: LiveLog, current: Path, held: list[Path]) -> list[Path]:
        """Return the new links. Each watch is set before the last look, so that no rotation goes unnoticed."""
        for file in held:
            self._watches.add(file, _ROTATION_OR_RELEASE, live)
        inodes = {file.stat().st_ino for file in held}
        added: list[Path] = []
        while True:
            if not current.exists():  # it is being rotated or removed
                with contextlib.suppress(FileNotFoundError):
                    self._watches.add(current.parent, inotify.CREATE | inotify.DELETE_SELF, live)
            files = (_link_file(live, path, inodes) for path in _list_engine_files(current))
            if not (linked := list(filter(None, files))):
                return added
            for file in linked:
                self._watches.add(file, _ROTATION_OR_RELEASE, live)
            added += linked

    def take_all(self, live: LiveLog, current: Path) -> None:
        """Take the files of a stopped container from its engine, which begins a new file at the next start."""
        self.update(live)
        (live.folder / ENGINE).unlink(missing_ok=True)
        for file in (*_list_engine_files(current), *_list_compressed_files(current)):
            file.unlink(missing_ok=True)
        self.update(live)

    def erase(self, live: LiveLog) -> None:
        """Erase the lines that the engine still has, so that `docker service logs` does not show them either."""
        current, files = _find_current(live), live.list_files()
        try:
            self.update(live)
            files = live.list_files()
        except OSError:  # as on a full disk; the engine may have files without a link
            files += _list_engine_files(current) if current else []
        for file in files:
            with contextlib.suppress(FileNotFoundError):
                blank_out(file)
        for compressed in _list_compressed_files(current) if current else ():
            compressed.unlink(missing_ok=True)


def _list_compressed_files(current: Path) -> list[Path]:
    return list(current.parent.glob(f"{current.name}.*{COMPRESSED}"))


def _find_current(live: LiveLog) -> Path | None:
    try:
        return (live.folder / ENGINE).readlink()
    except FileNotFoundError:
        return None


def _list_engine_files(current: Path) -> list[Path]:
    names = (name for name in layout.list_names(current.parent) if name.startswith(current.name))
    return [current.parent / name for name in names if re.fullmatch(r"(\.[0-9]+)?", name[len(current.name) :])]


def _link_file(live: LiveLog, path: Path, inodes: set[int]) -> Path | None:
    """Link a file unless it is among `inodes`, and add it to them. Its name can pass to another file at any moment."""
    try:
        with path.open("rb") as file:
            inode = os.fstat(file.fileno()).st_ino
            if inode in inodes:
                return None
            link = live.folder / str(inode)
            # The folder's descriptor is unused. It makes Python call linkat, which can follow the link in /proc.
            os.link(f"/proc/self/fd/{file.fileno()}", link, src_dir_fd=file.fileno(), follow_symlinks=True)
    except FileNotFoundError:
        return None
    inodes.add(inode)
    return link


def _is_released(file: Path) -> bool:
    return file.stat().st_nlink == 1


def _read_times(files: Iterable[Path]) -> list[int]:
    """Return the times of the files' first and last lines. An empty file has the time of its last change."""
    times: list[int] = []
    for path in files:
        with path.open("rb") as file:
            times += read_time_span(file.fileno()) or [path.stat().st_mtime_ns]
    return times
