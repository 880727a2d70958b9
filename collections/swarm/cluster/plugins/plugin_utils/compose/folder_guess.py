# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Guesses from the user's disk whether a writable folder is data or content.

Content that is taken for data is missing at once. Data that is taken for content is lost later. So a folder with any
sign of data is never content without a label.
"""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Collection, Iterator
from pathlib import PurePosixPath

from ansible_collections.swarm.cluster.plugins.module_utils.deployment.project_folders import CONTENT, DATA

_PLACEHOLDERS = (".gitkeep", ".keep", ".gitignore", ".placeholder", ".empty", ".DS_Store", "Thumbs.db", "desktop.ini")
_DATABASE = re.compile(r"PG_VERSION|ibdata1|aria_log_control|WiredTiger|acme\.json|.*\.(sqlite3?|db|rdb|aof)")
_DATA_NAME = re.compile(
    r"^/var/lib/[^/]+$|(data|(^|[-_/.])(db|database|uploads?|media|storage|backups?|state|volumes?))$"
)
_FILE_NAME = re.compile(r".*\.(conf|cfg|cnf|crt|env|ini|js|json|key|pem|php|py|sh|sql|toml|txt|xml|ya?ml)|.*/Caddyfile")


class Unclear(ValueError):
    """The folder may be either kind. The message is the reason."""


def is_file_name(path: str) -> bool:
    """Whether a missing path was meant to be a file."""
    return bool(_FILE_NAME.fullmatch(path))


def files_in(folder: str, skipped: Collection[str] = ()) -> Iterator[str]:
    """The files and links below a folder, except those that only keep it in git. An unreadable folder counts as one."""
    try:
        entries = list(os.scandir(folder))
    except FileNotFoundError:
        return
    except OSError:
        yield folder
        return
    for entry in (it for it in entries if it.name not in (*_PLACEHOLDERS, ".git") and it.path not in skipped):
        yield from files_in(entry.path, skipped) if entry.is_dir(follow_symlinks=False) else [entry.path]


def guess(folder: str, project: str, targets: Collection[str], skipped: Collection[str]) -> str:
    """`targets`: where services mount it. `skipped`: data folders inside it. Raises Unclear."""
    if not any(files_in(folder, skipped)):
        return DATA
    has_git = _git(project, "check-ignore", "--quiet", ".") == (1, [])  # an ignored project tells nothing
    if has_git and _is_ignored(folder, project):
        return DATA
    if database := next((it for it in _near_top(folder, skipped) if _DATABASE.fullmatch(os.path.basename(it))), ""):
        raise Unclear(f"{os.path.relpath(database, project)} looks like data")
    path, signs = os.path.relpath(folder, project), [PurePosixPath(target) for target in targets]
    # For files that git tracks, only the place of the mount counts: ./db often has the scripts for a database.
    if all(name.upper().startswith("README") for name in _listed(folder, "--cached") or ()):
        if path.partition("/")[0] == "..":
            raise Unclear("it is outside the project, and git does not track its files")
        signs = [it for sign in (PurePosixPath(path), *signs) for it in (sign, *sign.parents)]
    if sign := next((it for it in signs if _DATA_NAME.search(str(it).lower())), None):
        raise Unclear(f"it has files, but the name {sign} suggests data")
    return CONTENT


def _near_top(folder: str, skipped: Collection[str]) -> Iterator[str]:
    """Deeper databases are mostly the test data of libraries."""
    for parent, folders, names in os.walk(folder):
        is_deep = parent.removeprefix(folder).count("/") >= 2
        folders[:] = [it for it in folders if not is_deep and it[0] != "." and os.path.join(parent, it) not in skipped]
        yield from (os.path.join(parent, name) for name in names if name not in _PLACEHOLDERS)


def _is_ignored(folder: str, project: str) -> bool:
    """Whether git ignores the folder, or all that is in it."""
    is_named = _git(project, "check-ignore", "--quiet", "--", folder)[0] == 0
    return is_named or _listed(folder, "--cached", "--others", "--exclude-standard") == []


def _listed(folder: str, *options: str) -> list[str] | None:
    """The names of the files that git lists there; None outside a repository. It may be a submodule."""
    code, paths = _git(folder, "ls-files", "-z", *options)
    return None if code else [name for name in map(os.path.basename, paths) if name not in _PLACEHOLDERS]


def _git(folder: str, *arguments: str) -> tuple[int, list[str]]:
    # In a hook, git's variables would name the repository relative to another folder.
    variables = {
        key: text for key, text in os.environ.items() if key not in ("GIT_DIR", "GIT_INDEX_FILE", "GIT_WORK_TREE")
    }
    try:
        done = subprocess.run(["git", "-C", folder, *arguments], capture_output=True, env=variables, check=False)
    except OSError:
        return 128, []
    return done.returncode, os.fsdecode(done.stdout).split("\0")[:-1]
