"""Decides how a project's files get into a folder that tasks write to (model/volume/merged_folders.py). Pure.

It compares three versions of each path: the one that was brought last (the base), the project's, and the folder's.
A path that the project has not changed is never touched. If both sides have changed it, the folder's version stays,
and so does its base. The next merge then finds the same conflict.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Protocol

from swarm_agent.model.volume.merged_folders import FOLDER, Listing, Order

EMPTY_FILE = "f" + hashlib.sha256().hexdigest()[:32]


class Folder(Protocol):
    """The folder as it is now."""

    def entry(self, path: str) -> str:
        """Returns "" if there is nothing."""

    def paths(self, below: str = "") -> Iterable[str]:
        """Everything below a folder, at any depth."""


@dataclass
class Merge:
    """Carry out the lists in this order. `base` is the folder's base afterwards."""

    base: Listing
    removals: list[str] = field(default_factory=list)  # each with all that is below it
    writes: list[str] = field(default_factory=list)  # a folder comes before its files
    modes: list[str] = field(default_factory=list)  # paths that get the project's mode
    prunes: list[str] = field(default_factory=list)  # folders that go if they are empty, the inner ones first
    conflicts: list[str] = field(default_factory=list)


def content_of(entry: str) -> str:
    return entry.partition(":")[2]


def mode_of(entry: str) -> int:
    return int(entry.partition(":")[0], 8)


def merge(base: Mapping[str, str], wanted: Mapping[str, str], folder: Folder, order: Order) -> Merge:
    """What brings the `wanted` files into the folder."""
    found = Merge(dict(base))
    cleared: set[str] = set()  # the same as found.removals
    for path in sorted(it for it in base.keys() | wanted.keys() if base.get(it) != wanted.get(it)):
        old, new = base.get(path, ""), wanted.get(path, "")
        now = "" if not cleared.isdisjoint(_parents(path)) else folder.entry(path)
        if not new and not {path, ".", *_parents(path)}.isdisjoint(order.released):
            pass
        elif content_of(new) in (content_of(now), content_of(old)):
            is_same_type = content_of(now)[:1] == content_of(new)[:1]
            if old and new and is_same_type and mode_of(old) != mode_of(new):
                found.modes.append(path)
        elif not new and content_of(old) == FOLDER:
            found.prunes.insert(0, path)
        else:
            obstacle = "" if now else _obstacle(path, folder, cleared)
            winner = _winner(path, order) if obstacle or _is_touched(path, base, now, folder) else "project"
            if not winner:
                found.conflicts.append(path)
                continue
            if winner == "project":
                is_replaceable = new and FOLDER not in (content_of(new), content_of(now))  # by a rename
                if gone := obstacle or (path if now and not is_replaceable else ""):
                    found.removals.append(gone)
                    cleared.add(gone)
                found.writes += [path] if new else []
                found.modes += [path] if new and (not old or mode_of(old) != mode_of(new)) else []
        if new:
            found.base[path] = new
        else:
            del found.base[path]
    return found


def _parents(path: str) -> Iterator[str]:
    while path := path.rpartition("/")[0]:  # with dirname, an absolute path would never end the loop
        yield path


def _obstacle(path: str, folder: Folder, cleared: set[str]) -> str:
    """The file or link that stands where one of the path's folders should be."""
    if not cleared.isdisjoint(_parents(path)):
        return ""
    return next((it for it in _parents(path) if content_of(folder.entry(it)) not in ("", FOLDER)), "")


def _is_touched(path: str, base: Mapping[str, str], now: str, folder: Folder) -> bool:
    """Whether replacing the path would undo something that a task has done. The engine's mount points are empty."""
    if content_of(now) == FOLDER:
        return any(written(base, folder, path))
    old = content_of(base.get(path, ""))
    return content_of(now) != old and (bool(old) or content_of(now) != EMPTY_FILE)


def _winner(path: str, order: Order) -> str:
    """The closest of the order's paths decides; "" if none covers this one."""
    if any(kept.startswith(f"{path}/") for kept in order.task):  # a folder cannot go without what is in it
        return "task"
    for place in (path, *_parents(path), "."):
        if place in order.task or place in order.project:
            return "task" if place in order.task else "project"
    return ""


def written(base: Mapping[str, str], folder: Folder, below: str = "") -> Iterator[str]:
    """The files and links that the project has not brought as they are."""
    for path in folder.paths(below):
        now = content_of(folder.entry(path))
        if now not in ("", FOLDER, content_of(base.get(path, ""))) and (path in base or now != EMPTY_FILE):
            yield path
