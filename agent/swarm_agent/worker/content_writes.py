"""Finds what a task has written to its copy of some content. Blocking.

Every copy of an image has the same sizes and modification times. A file beside the copy notes them before the task
starts. So a file that arrives with an old time counts as written, and a `chown -R` does not.
"""

from __future__ import annotations

import posixpath
import stat
from collections.abc import Iterator, Mapping
from pathlib import Path

import msgspec

from swarm_client.rules.folders import is_in_scratch

from .trees import Tree, shown

_CACHES = {"__pycache__"}
Stamps = dict[str, tuple[int, int]]


def _note_of(copy: Path) -> Path:
    """The engine removes it with the volume."""
    return copy.with_name("stamps.json")


def _stamps(folder: Path) -> Iterator[tuple[str, tuple[int, int]]]:
    for path, status in Tree(folder).statuses():
        if (stat.S_ISREG(status.st_mode) or stat.S_ISLNK(status.st_mode)) and _CACHES.isdisjoint(path.split("/")):
            yield path, (status.st_size, status.st_mtime_ns if stat.S_ISREG(status.st_mode) else 0)


def is_noted(copy: Path) -> bool:
    return _note_of(copy).exists()


def note(copy: Path, untouched: Path) -> None:
    """Note the files of an untouched copy of the same image."""
    unfinished = _note_of(copy).with_suffix(".new")
    unfinished.write_bytes(msgspec.json.encode(dict(_stamps(untouched))))
    unfinished.replace(_note_of(copy))


def written(copy: Path, target: str, labels: Mapping[str, str]) -> Iterator[str]:
    """The new and changed files by their paths in the container, except the scratch that these labels name."""
    noted = msgspec.json.decode(_note_of(copy).read_bytes(), type=Stamps)
    for path, stamp in _stamps(copy):
        is_new_and_empty = path not in noted and not stamp[0]  # such as the engine's mount points
        is_written = noted.get(path) != stamp and not is_new_and_empty
        if is_written and not is_in_scratch(labels, full := posixpath.join(target, shown(path))):
            yield full
