"""Lists, hashes and packs the files of a build context, without those that `.dockerignore` excludes."""

from __future__ import annotations

import contextlib
import hashlib
import os
import posixpath
import re
import stat
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import IO, TYPE_CHECKING

from ..deploy.image.build_script import CONTEXT, NO_CACHE, NO_IGNORE_FILE, OWN_DOCKERFILE
from .context_copy import CopyWriter

if TYPE_CHECKING:
    from .context_archive import ArchiveWriter

_CHUNK = 1 << 16  # bytes
_TOKEN = re.compile(r"\*\*/?|\[\^?[^\]]+\]|\\.|.", re.DOTALL)
_WILDCARDS = {"**/": "(.*/)?", "**": ".*", "*": "[^/]*", "?": "[^/]"}
_OF_ONE_CLONE = re.compile(r"(^|/)\.git/(?!(HEAD|packed-refs|shallow)$|refs/)")
"""Git's files that differ between two clones of one commit, such as the index and the packs."""


@dataclass(frozen=True)
class Rule:
    """A line of `.dockerignore`. It matches a path and everything below it."""

    pattern: str
    excludes: bool
    regex: re.Pattern[str]


def parse_ignore_rules(text: str) -> list[Rule]:
    """Parse a `.dockerignore`. Raises re.error."""
    rules = []
    for line in text.splitlines():
        if line.startswith("#") or not line.strip().lstrip("!"):
            continue
        pattern = posixpath.normpath(line.strip().removeprefix("!").strip()).lstrip("/")
        regex = "".join(_translate_token(token) for token in _TOKEN.findall(pattern))
        rules.append(Rule(pattern, not line.strip().startswith("!"), re.compile(f"{regex}(/.*)?", re.DOTALL)))
    return rules


def _translate_token(token: str) -> str:
    if token in _WILDCARDS:
        return _WILDCARDS[token]
    return token if token[0] == "[" and len(token) > 1 else re.escape(token[-1])


def is_excluded(path: str, rules: Sequence[Rule]) -> bool:
    """Return whether the rules exclude a path. The last rule that matches decides."""
    return next((rule.excludes for rule in reversed(rules) if rule.regex.fullmatch(path)), False)


def _may_have_exception(folder: str, rules: Sequence[Rule]) -> bool:
    """Return whether an exception can match something in an excluded folder."""
    starts = (re.split(r"[*?\[\\]", rule.pattern)[0] for rule in rules if not rule.excludes)
    return any(start.startswith(f"{folder}/") or f"{folder}/".startswith(start) for start in starts)


def walk_folder(folder: str, rules: Sequence[Rule], prefix: str = "") -> Iterator[str]:
    """Yield the files, links and folders that the rules do not exclude, relative to the folder. Raises OSError."""
    for entry in sorted(os.scandir(os.path.join(folder, prefix)), key=lambda entry: entry.name):
        path, is_folder = prefix + entry.name, entry.is_dir(follow_symlinks=False)
        excluded = is_excluded(path, rules)
        if not excluded and (is_folder or entry.is_symlink() or entry.is_file()):
            yield path
        if is_folder and (not excluded or _may_have_exception(path, rules)):
            yield from walk_folder(folder, rules, f"{path}/")


def normalize_mode(mode: int) -> int:
    """Clear the group's write permission unless everybody may write. It depends on the umask of each checkout."""
    return mode if mode & stat.S_IWOTH else mode & ~stat.S_IWGRP


def find_mask(project: str) -> int:
    """Return the permissions to take from a project's files. If everybody may write to its own folder, the checkout was
    made without a umask, as on GitLab's runners. Those permissions are then not the user's choice."""
    try:
        mode = os.stat(project).st_mode
    except OSError:
        return 0
    is_open = mode & stat.S_IWOTH and not mode & stat.S_ISVTX  # a folder like /tmp is open on purpose
    return stat.S_IWGRP | stat.S_IWOTH if is_open else 0


def read_content(path: str, mode: int) -> str:
    """Return a file's SHA-256, a link's target, or "" for a folder. Raises OSError.

    Each deployment reads each file, because sizes and times can hide a change."""
    if not stat.S_ISREG(mode):
        return os.readlink(path) if stat.S_ISLNK(mode) else ""
    digest, descriptor = hashlib.sha256(), os.open(path, os.O_RDONLY)
    try:
        while chunk := os.read(descriptor, _CHUNK):  # hashlib.file_digest clears 256 KiB for each file
            digest.update(chunk)
    finally:
        os.close(descriptor)
    return digest.hexdigest()


def hash_files(files: Iterable[tuple[str, int, str]], more: bytes, mask: int) -> str:
    """Hash these names, modes and contents. A link's mode does not count, because macOS applies the umask to it."""
    total = hashlib.sha256(more)
    for path, mode, content in files:
        portable = stat.S_IFLNK | 0o777 if stat.S_ISLNK(mode) else normalize_mode(mode & ~mask)
        total.update(os.fsencode(f"\0{path}\0{portable}\0{content}"))
    return total.hexdigest()


@contextlib.contextmanager
def open_archive(target: IO[bytes], choose_mode: Callable[[int], int]) -> Iterator[ArchiveWriter]:
    """Yield the writer of a compressed tar archive."""
    # These are slow to load, and most deployments pack nothing.
    import gzip

    from .context_archive import ArchiveWriter

    with gzip.GzipFile("", "wb", 1, target) as compressed:
        archive = ArchiveWriter(compressed.write, choose_mode)
        yield archive
        archive.write_end()


@dataclass(frozen=True)
class Context:
    """The local files of a build. Methods raise OSError."""

    folder: str  # "" if the context is a URL
    dockerfile: str  # its path in the folder; "" if the builder gets `recipe` apart from the context
    recipe: bytes
    rules: Sequence[Rule]
    recipe_file: str = ""  # unless it is inline
    mask: int = 0  # from find_mask
    additional: tuple[Context, ...] = ()  # each is sent as a folder with its index as the name

    @cached_property
    def paths(self) -> list[str]:
        """Return the files, links and folders to send, relative to the folder."""
        return list(walk_folder(self.folder, self.rules)) if self.folder else []

    @property
    def parts(self) -> list[Context]:
        """Return the contexts of the build that are folders."""
        return [part for part in (self, *self.additional) if part.folder]

    def compute_digest(self) -> str:
        """Hash everything that a build can see. Of a repository, its branches and tags count."""
        counted = (path for path in self.paths if path != self.dockerfile and not _OF_ONE_CLONE.search(path))
        own = hash_files(map(self._read_file, counted), self.recipe, self.mask)
        return own + "".join(part.compute_digest() for part in self.additional)

    def _read_file(self, path: str) -> tuple[str, int, str]:
        full = os.path.join(self.folder, path)
        mode = os.lstat(full).st_mode
        return path, mode, read_content(full, mode)

    def list_classic_workarounds(self) -> Iterator[str]:
        """Yield what the classic builder needs for these files.

        Its cache knows a link only by the file that it leads to. Its CLI applies .dockerignore again, and misses
        exceptions in ignored folders. For a Dockerfile outside the context, it adds a random line to that file."""
        sent = {"", *self.paths}
        if not self.dockerfile or any(posixpath.dirname(path) not in sent for path in self.paths):
            yield NO_IGNORE_FILE
        links = (path for path in self.paths if os.path.islink(f"{self.folder}/{path}"))
        targets = (posixpath.join(posixpath.dirname(path), os.readlink(f"{self.folder}/{path}")) for path in links)
        if not sent.issuperset(map(posixpath.normpath, targets)):
            yield NO_CACHE

    def pack(self, target: IO[bytes]) -> None:
        """Write the folder build_script.FILES as a compressed tar archive."""
        with open_archive(target, self._choose_mode) as archive:
            self._write_files(archive)

    def copy(self, target: str) -> None:
        """Write the same files into an empty folder."""
        writer = CopyWriter(target, self._choose_mode)
        self._write_files(writer)
        writer.write_end()

    def _choose_mode(self, mode: int) -> int:
        return stat.S_IMODE(mode) & ~self.mask

    def _write_files(self, writer: ArchiveWriter | CopyWriter) -> None:
        for name, part in ((CONTEXT, self), *enumerate(self.additional)):
            writer.add_folder(str(name))
            for path in _include_parents(part.paths):
                writer.add_path(os.path.join(part.folder, path), f"{name}/{path}")
        if not self.dockerfile:
            writer.add_folder(posixpath.dirname(OWN_DOCKERFILE))
            writer.add_bytes(OWN_DOCKERFILE, self.recipe)
            writer.add_bytes(f"{OWN_DOCKERFILE}.dockerignore", b"# The context has no ignored files.\n")


def _include_parents(paths: Iterable[str]) -> list[str]:
    """Add the excluded folders that have an exception. Each folder comes directly before its files."""
    found: set[str] = set()
    for path in paths:
        ancestor = path
        while ancestor and ancestor not in found:
            found.add(ancestor)
            ancestor = posixpath.dirname(ancestor)
    return sorted(found, key=lambda path: path.split("/"))
