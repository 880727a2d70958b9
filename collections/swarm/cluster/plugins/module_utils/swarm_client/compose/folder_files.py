"""Finds the files of a folder that are sent to its volume: those that git does not ignore.

Git is asked because it alone knows all rules, and that a tracked file is never ignored. Outside a repository nothing is
ignored. The functions raise OSError.
"""

from __future__ import annotations

import contextlib
import os
import posixpath
import re
import subprocess
import unicodedata
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field

from ..rules.markers import MARKERS

_NEVER_SENT = (*MARKERS, ".git", ".swarm-files")  # an export of the volume has the agent's record
_FILE_NAME = re.compile(r".*\.(conf|cfg|cnf|crt|env|ini|js|json|key|pem|php|py|sh|sql|toml|txt|xml|ya?ml)|.*/Caddyfile")


class GitFailed(ValueError):
    """The folder is in a repository, but git cannot say what it ignores. The message is the reason."""


def is_file_name(path: str) -> bool:
    """Return whether a missing path was meant to be a file."""
    return bool(_FILE_NAME.fullmatch(path))


def list_files(folder: str, skipped: Collection[str] = ()) -> Iterator[str]:
    """Yield the files and links below a folder, except those that only keep it in git.

    An unreadable folder counts as one."""
    try:
        entries = list(os.scandir(folder))
    except FileNotFoundError:
        return
    except OSError:
        yield folder
        return
    for entry in (it for it in entries if it.name not in _NEVER_SENT and it.path not in skipped):
        yield from list_files(entry.path, skipped) if entry.is_dir(follow_symlinks=False) else [entry.path]


@dataclass
class Selection:
    """Relative paths. A folder in `behind` ends with a slash, and "./" means all of the selected folder."""

    paths: list[str] = field(default_factory=list)
    behind: list[str] = field(default_factory=list)
    has_files: bool = False  # among the paths; the others are folders


def select_files(folder: str, project: str, left_out: Collection[str], sent: Collection[str], most: int) -> Selection:
    """Select the paths to send: never `left_out`, and always `sent`. Stop after `most` paths. Raises GitFailed."""
    folder, found = os.path.realpath(folder), Selection()
    if not os.path.isdir(folder):
        return found
    known = None if "." in sent or not _has_rules(folder, project) else _Known(folder)
    if known is not None and not known.paths and not sent:  # such a folder may be unreadable
        return Selection(behind=["./"] if any(list_files(folder)) else [])
    waiting = [("", known)]
    while waiting and len(found.paths) <= most:
        prefix, known = waiting.pop()
        for entry in os.scandir(os.path.join(folder, prefix)):
            path, is_folder = prefix + entry.name, entry.is_dir(follow_symlinks=False)
            if entry.name in _NEVER_SENT or path in left_out:
                continue
            if not (is_folder or entry.is_symlink() or entry.is_file()):
                continue
            rules = None if path in sent else known
            has_sent_path = any(it.startswith(f"{path}/") for it in sent)
            if rules is not None and not rules.has_path(entry.path) and not has_sent_path:
                if not is_folder or any(list_files(entry.path)):
                    found.behind.append(f"{path}/" if is_folder else path)
                    continue
                if rules.ignores_path(entry.path):  # git lists no empty folder
                    continue
            found.paths.append(path)
            found.has_files |= not is_folder
            if is_folder:
                is_repository = rules is not None and os.path.lexists(os.path.join(entry.path, ".git"))
                waiting.append((f"{path}/", _Known(entry.path) if is_repository else rules))
    is_all = found.behind and not found.paths
    return Selection(sorted(found.paths), ["./"] if is_all else sorted(found.behind), found.has_files)


class _Known:
    """The paths below a folder that its repository tracks or would add, with their folders."""

    def __init__(self, folder: str) -> None:
        self._folder, self._prefix = folder, os.path.join(folder, "")
        self.paths: set[str] = set()
        for name in _run_git(folder, "ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0"):
            path = posixpath.normpath(unicodedata.normalize("NFC", name))  # as git does on macOS
            while path not in ("", ".") and path not in self.paths:
                self.paths.add(path)
                path = posixpath.dirname(path)

    def has_path(self, path: str) -> bool:
        """Return whether git has this absolute path."""
        return unicodedata.normalize("NFC", path.removeprefix(self._prefix)) in self.paths

    def ignores_path(self, path: str) -> bool:
        """Return whether a rule names this absolute path."""
        relative = os.path.relpath(path, self._folder)
        return bool(_run_git(self._folder, "check-ignore", "--no-index", "--", f"./{relative}"))


def is_tracked(path: str) -> bool:
    """Return whether git has a file. If git cannot say, it has not."""
    folder, name = os.path.split(os.path.realpath(path))
    try:
        return bool(_find_repository_root(folder) and _run_git(folder, "ls-files", "--", f":(literal){name}"))
    except GitFailed:
        return False


def find_sparse_omission(folder: str) -> str:
    """Return the absolute path of a tracked file that a sparse checkout leaves out; "" if there is none."""
    with contextlib.suppress(GitFailed):
        is_in_repository = _find_repository_root(os.path.realpath(folder))
        for line in _run_git(folder, "ls-files", "-z", "-t").split("\0") if is_in_repository else ():
            if line.startswith("S ") and not os.path.lexists(path := os.path.join(folder, line[2:])):
                return path
    return ""


def _find_repository_root(folder: str) -> str:
    """Return the top of the repository that has a folder; "" if there is none."""
    while not os.path.lexists(os.path.join(folder, ".git")):
        if folder == os.path.dirname(folder):
            return ""
        folder = os.path.dirname(folder)
    return folder


def _has_rules(folder: str, project: str) -> bool:
    """Return whether git's ignore rules apply. They do not if they ignore the whole project, as in a home folder."""
    project, top = os.path.realpath(project), _find_repository_root(folder)
    if not top or top == project or top != _find_repository_root(project):
        return bool(top)
    return bool(_run_git(project, "ls-files", "--cached", "--others", "--exclude-standard", "--directory"))


def _run_git(folder: str, *arguments: str) -> str:
    # In a hook, git's variables would name the repository relative to another folder.
    redirections = ("GIT_DIR", "GIT_INDEX_FILE", "GIT_WORK_TREE")
    variables = {key: text for key, text in os.environ.items() if key not in redirections}
    try:
        done = subprocess.run(["git", "-C", folder, *arguments], capture_output=True, env=variables, check=False)
    except OSError as error:
        raise GitFailed(f"cannot run git: {error.strerror}") from None
    if done.returncode > 1:
        raise GitFailed(" ".join(os.fsdecode(done.stderr).split()))
    return os.fsdecode(done.stdout)
