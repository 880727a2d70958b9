"""Lists, hashes and packs the files that are sent in an image."""

from __future__ import annotations

import hashlib
import json
import os
import posixpath
import re
import stat
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import PurePosixPath
from typing import IO
from urllib.parse import quote

from .build_context import Rule, hash_files, normalize_mode, open_archive, parse_ignore_rules, read_content, walk_folder

MOST_FILES, MOST_BYTES = 200_000, 4 * 2**30
"""Limits for one folder. Each task gets a copy."""
ROOT = "content"  # where agents expect the files
MANY_FILES, MANY_BYTES = 200, 2**20
"""Beyond either, only the changes of a folder are sent."""
MOUNT_POINT = "755:d"  # its entry in a listing
BLANK = f"644:f{hashlib.sha256().hexdigest()[:32]}"  # that of an empty file


class TooLarge(ValueError):
    """The content is past a limit, which the message names."""


class CannotTravel(ValueError):
    """An image cannot carry one of the files, which the message names."""


def _read_statuses(folder: str, found: Iterable[str]) -> dict[str, os.stat_result]:
    statuses, size = {}, 0
    for path in found:
        if os.path.basename(path).startswith(".wh."):
            raise CannotTravel(
                f"cannot send {path} in {folder}: in an image, a name that begins with .wh. deletes a file; rename it"
            )
        statuses[path] = os.lstat(os.path.join(folder, path))
        size += statuses[path].st_size
        if len(statuses) > MOST_FILES or size > MOST_BYTES:
            raise TooLarge(f"{MOST_FILES:,} files or {MOST_BYTES >> 30} GiB")
    return {".": os.stat(folder), **statuses}


def _add_parents(paths: Iterable[str]) -> set[str]:
    return {str(it) for path in map(PurePosixPath, paths) for it in (path, *path.parents)}


@dataclass(frozen=True)
class Content:
    """Paths in `folder`, and empty folders for the mounts inside it. Methods raise OSError."""

    folder: str
    statuses: Mapping[str, os.stat_result]  # by path; the first is "."
    mount_points: Sequence[str] = ()
    mask: int = 0  # from build_context.find_mask
    blanks: Sequence[str] = ()  # empty files, for the mounts of configs

    @classmethod
    def from_source(cls, source: str, mount_points: Sequence[str], left_out: Sequence[str], mask: int) -> Content:
        """Read a file, or a folder without git's own files and these relative paths. Raises TooLarge, CannotTravel."""
        source, exact = os.path.realpath(source), (*mount_points, *left_out)
        rules = [*parse_ignore_rules("**/.git"), *(Rule(path, True, re.compile(re.escape(path))) for path in exact)]
        folder, file = (source, "") if os.path.isdir(source) else os.path.split(source)
        statuses = _read_statuses(folder, [file] if file else walk_folder(folder, rules))
        return cls(folder, statuses, sorted(mount_points), mask)

    def leave_out(self, paths: Collection[str], blanks: Collection[str]) -> Content:
        """Return the content without these files, and with empty files in the place of `blanks`."""
        statuses = {path: status for path, status in self.statuses.items() if path not in paths and path not in blanks}
        return replace(self, statuses=statuses, blanks=sorted(blanks))

    @cached_property
    def paths(self) -> list[str]:
        return list(self.statuses)

    @cached_property
    def _files(self) -> list[tuple[str, int, str]]:
        """Return the path, the mode and the content of each file."""
        modes = ((path, status.st_mode) for path, status in self.statuses.items())
        return [(path, mode, read_content(os.path.join(self.folder, path), mode)) for path, mode in modes]

    @cached_property
    def listing(self) -> dict[str, str]:
        """Return the files in the form of the agent's model/volume/merged_folders.py."""
        entries = {path: self.format_entry(mode, content) for path, mode, content in self._files[1:]}
        folders = _add_parents([*self.mount_points, *map(posixpath.dirname, self.blanks)])
        entries |= dict.fromkeys(sorted(folders - self.statuses.keys()), MOUNT_POINT)
        entries |= dict.fromkeys(self.blanks, BLANK)
        return {quote(os.fsencode(path)): entry for path, entry in entries.items()}

    @cached_property
    def sizes(self) -> dict[str, int]:
        """Return the bytes of each file, by its path in the listing."""
        return {quote(os.fsencode(path)): it.st_size for path, it in self.statuses.items() if stat.S_ISREG(it.st_mode)}

    @property
    def is_large(self) -> bool:
        return len(self.sizes) > MANY_FILES or sum(self.sizes.values()) > MANY_BYTES

    def choose_mode(self, mode: int) -> int:
        """Return the permissions that a file or folder has in the image."""
        return stat.S_IMODE(mode) & ~self.mask

    def format_entry(self, mode: int, content: str) -> str:
        """Return a listing's entry. `content` is as `read_content` returns it."""
        if stat.S_ISLNK(mode):
            return f"777:l{hashlib.sha256(os.fsencode(content)).hexdigest()[:32]}"
        return f"{self.choose_mode(mode):o}:{'d' if stat.S_ISDIR(mode) else 'f'}{content[:32]}"

    def compute_digest(self, path: str) -> str:
        """Hash the files and the folder's path.

        Folders never share an image: writes to one must not show in another."""
        return hash_files(self._files, ascii((path, self.mount_points, *self.blanks)).encode(), self.mask)[:16]

    def pack(self, target: IO[bytes]) -> None:
        """Write a compressed tar archive for `docker import`."""
        with open_archive(target, self.choose_mode) as archive:
            for path in self.paths:
                archive.add_path(os.path.join(self.folder, path), posixpath.normpath(f"{ROOT}/{path}"))
            for path in self.mount_points:
                archive.add_folder(f"{ROOT}/{path}")
            for path in self.blanks:
                archive.add_bytes(f"{ROOT}/{path}", b"")


@dataclass(frozen=True)
class MergedFiles(Content):
    """The files that are brought into a volume."""

    @classmethod
    def from_paths(cls, source: str, paths: Sequence[str], mount_points: Sequence[str], mask: int) -> MergedFiles:
        """Read these paths of a folder. Raises TooLarge, CannotTravel."""
        folder = os.path.realpath(source)
        return cls(folder, _read_statuses(folder, paths), sorted(_add_parents(mount_points) - {".", *paths}), mask)

    def choose_mode(self, mode: int) -> int:
        return normalize_mode(mode & ~self.mask) & 0o777

    def compute_digest(self, path: str) -> str:
        """Return a hash that is the same for every checkout of these files."""
        return hashlib.sha256(json.dumps([path, self.listing], sort_keys=True).encode()).hexdigest()[:16]
