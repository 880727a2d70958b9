"""Asks git who deploys which commit of which repository, for the history of a stack."""

from __future__ import annotations

import glob
import os
import re
import subprocess
from collections.abc import Iterable
from dataclasses import replace
from itertools import zip_longest
from pathlib import Path

from ..compose.build_context import Context
from ..compose.builds import Build
from ..compose.content import Content, MergedFiles
from ..compose.folder_kinds import is_inside
from ..compose.project import Project
from ..resources.inputs import CHECKOUT, PROJECT, is_env_name, name_folder
from ..resources.origins import Lineage, Origin, Source, identify_user
from ..resources.repositories import normalize_remote
from .inputs import describe_inputs

MOST_ANCESTORS = 1000
MOST_RECORDED = 100  # ancestors in an entry of the history
MOST_NEARBY = 1000  # YAML files
MOST_UNTRACKED = 50  # paths of a merged folder in an entry of the history
MOST_CLONES = 5  # in a chain of local remotes
_PLACES = ("GIT_DIR", "GIT_WORK_TREE")
_SUBMODULE = "160000"  # its mode in the index
_BATCH = 200  # paths in one command line
_DIGITS = 12  # of a commit


def read_origin(project: Project, builds: Iterable[Build]) -> Origin:
    """Return the project's origin for the history and the plan.

    Call it after the translation, which reads the mounted files. The commit ends in -dirty if anything that is deployed
    differs from it. Env files and secrets do not belong into git, so they may be ignored or elsewhere. Ignored files
    in a build context or in a folder's image do not count either."""
    folder = project.request.folder
    has_files = any(isinstance(source, str) for source in project.request.sources)
    origin = read_checkout(folder) if has_files else Origin()  # an inline definition has only the shell's folder
    files = [_format_path(path, folder) for path in (*project.compose_files, *project.env_files)]
    origin = replace(origin, user=identify_user(), files=files, is_named=bool(project.request.name))
    tree = _WorkTree(folder) if origin.ancestors else None
    if not project.request.stack_file:
        inputs = describe_inputs(project, tree.is_tracked if tree else None)
        origin = replace(origin, inputs=inputs, nearby=_list_yaml_files(folder, tree.tracked if tree else []))
    contexts: list[Context | Content] = []
    for sent in (build.context for build in builds if build.context):
        contexts += sent.parts if isinstance(sent, Context) else [sent]
    for merged in (it.folder for it in contexts if isinstance(it, MergedFiles)):
        origin.inputs.sources.update(_describe_merged_folder(merged, folder, tree))
    if project.preview:
        untracked = (path for context in contexts for path in _list_private_paths(context, tree))
        origin = replace(origin, private_paths=[_format_path(path, folder) for path in untracked])
    if tree is None:
        return origin
    secrets = [entry.get("file") for _key, entry in project.document["secrets"].items() if entry["file"]]
    settings = {*project.env_files, *secrets, *filter(is_env_name, project.request.opened)}
    uncommitted = [path for path in project.request.opened if tree.has_changed(path)]
    uncommitted += [path for path in project.request.opened if path not in settings and tree.lacks_path(path)]
    for context in contexts:
        recipe = context.recipe_file if isinstance(context, Context) else ""
        if recipe and (tree.has_changed(recipe) or tree.lacks_path(recipe)):
            uncommitted.append(recipe)
        if tree.has_changed(context.folder) or tree.lacks_path(context.folder):
            uncommitted.append(context.folder)
    committed = [it for it in dict.fromkeys(project.request.opened) if it not in uncommitted and tree.is_tracked(it)]
    is_dirty = uncommitted or tree.has_changed(folder)
    return replace(
        _add_related_commits(folder, origin),
        commit=origin.ancestors[0] + ("-dirty" if is_dirty else ""),
        uncommitted=[_format_path(path, folder) for path in dict.fromkeys(uncommitted)],
        committed=[_format_path(path, folder) for path in committed],
        converted=_find_converted(project, contexts, tree),
    )


def _list_private_paths(sent: Context | Content, tree: _WorkTree | None) -> list[str]:
    """Return the paths that git lacks and that may have production's values.

    All of a mounted folder counts, as it does if its files become configs. Of a build context, only env files count."""
    if isinstance(sent, Context):
        env_files = (os.path.join(sent.folder, path) for path in sent.paths if is_env_name(path))
        return [it for it in env_files if os.path.isfile(it) and not (tree and tree.is_tracked(it))]
    paths = {os.path.join(sent.folder, path) for path in sent.paths if path != "."}
    if tree and tree.is_tracked(sent.folder):
        return list(tree.select_missing(paths))
    return [os.path.commonpath(list(paths))] if paths else []


def _describe_merged_folder(merged: str, folder: str, tree: _WorkTree | None) -> dict[str, str]:
    """Return the sources of a merged folder and of its untracked paths. With too many, all of it is untracked."""
    path, untracked = _format_path(merged, folder), tree.list_untracked(merged) if tree else ["."]
    if len(untracked) > MOST_UNTRACKED or not all(map(str.isprintable, untracked)):
        untracked = ["."]
    return {name_folder(path): PROJECT} | {name_folder(path, inner): CHECKOUT for inner in untracked}


def _find_converted(project: Project, contexts: list[Context | Content], tree: _WorkTree) -> list[str]:
    """Return the files that tasks get with CRLF only because of this clone's settings."""
    request, parsed = project.request, {*project.compose_files, *project.env_files}
    sent = {path for path, data in request.files.items() if b"\r\n" in data and path not in parsed}
    if contexts and _read_git_output(request.folder, "config", "--type=bool", "core.autocrlf") == "true":
        sent.update(os.path.join(context.folder, path) for context in contexts for path in context.paths)
    converted = tree.list_converted() if sent else set()
    return sorted(_format_path(path, request.folder) for path in sent if os.path.realpath(path) in converted)


def _list_yaml_files(folder: str, tracked: list[str]) -> list[str]:
    """Return the YAML files in a folder and in its repository, the nearest first."""
    found = {*glob.glob("*.y*ml", root_dir=folder), *glob.glob("*compose*", root_dir=folder)}
    real = os.path.realpath(folder)
    found.update(os.path.relpath(path, real) for path in tracked if path.endswith((".yml", ".yaml")))
    nearest = sorted(filter(str.isprintable, found), key=lambda path: (path.count("/"), path))[:MOST_NEARBY]
    return [path for path in nearest if os.path.isfile(os.path.join(folder, path))]


def _format_path(path: str, folder: str) -> str:
    """Return the path relative to the folder. A pipe keeps its name."""
    return path if path.startswith(("/dev/fd/", "/dev/stdin")) else os.path.relpath(path, folder)


def read_checkout(folder: str) -> Origin:
    """Return a folder's repository and its last commits."""
    if not _is_below(folder, ".git", "HEAD") and not all(map(os.environ.get, _PLACES)):  # git would find nothing
        return Origin(source=Source())
    ancestors = _list_commits(folder, "--date-order", "HEAD")
    parents, time = _read_head(folder)
    ancestors += [parent for parent in parents if parent not in ancestors]
    remotes, roots = _read_repository(folder, MOST_CLONES)
    answer = _read_git_output(folder, "rev-parse", "--is-shallow-repository", "--show-prefix")
    shallow, _newline, prefix = answer.partition("\n")
    path = prefix.rstrip("/")
    source = Source(next(iter(remotes), ""), tuple(roots), path.encode(errors="replace").decode())
    origin = Origin(source=source, remotes=remotes, ancestors=ancestors, is_full=shallow == "false")
    if not ancestors:
        return replace(origin, git_error=_explain_git_error(folder))
    return replace(origin, lineage=Lineage(tuple(ancestors[1 : MOST_RECORDED + 1]), time))


def _add_related_commits(folder: str, origin: Origin) -> Origin:
    """Return the origin with the branch and the commits that deploy/checks/ancestry.py reads."""
    ancestors = origin.ancestors
    branch = _read_git_output(folder, "symbolic-ref", "--short", "HEAD")
    if not branch and os.environ.get("CI_COMMIT_SHA", "").startswith(ancestors[0]):  # GitLab checks out no branch
        branch = os.environ.get("CI_COMMIT_BRANCH", "")
    lineage = replace(origin.lineage, branch=branch.encode(errors="replace").decode())
    beyond = _list_commits(folder, "--all", "^HEAD")
    descendants = _list_commits(folder, "--ancestry-path", "--all", "^HEAD") if beyond else []
    others = [it for it in beyond if it not in descendants] if len(descendants) < MOST_ANCESTORS else []
    if not origin.is_full:
        others = []
    former = _list_commits(folder, "--walk-reflogs", f"refs/heads/{branch}") if branch else []
    tips = [it for it in dict.fromkeys(former) if it not in ancestors][:_BATCH]
    rewritten = _list_commits(folder, *tips, "^HEAD") if tips else []
    origin = replace(origin, lineage=lineage, descendants=descendants, others=others, rewritten=rewritten)
    return _measure_past(folder, origin)


def _measure_past(folder: str, origin: Origin) -> Origin:
    """Return the origin with how much of the past its ancestors cover."""
    ancestors = origin.ancestors
    if origin.is_full:
        if len(ancestors) < MOST_ANCESTORS:
            return replace(origin, complete_since=0)
        last_commit = ancestors[MOST_ANCESTORS - 1]
        oldest = _read_git_output(folder, "rev-list", "--timestamp", "--max-count=1", last_commit, "--")
        return replace(origin, complete_since=int(oldest.split()[0])) if oldest else origin
    parents = {ancestors[0]: _read_head(folder)[0]}
    listing = _read_git_output(folder, "rev-list", "--parents", f"--max-count={MOST_RECORDED}", "HEAD", "--")
    for line in listing.splitlines():
        commit, *known = (word[:_DIGITS] for word in line.split())
        if known:
            parents[commit] = known
    return replace(origin, parents=parents)


def _list_commits(folder: str, *selection: str) -> list[str]:
    listed = _read_git_output(folder, "rev-list", f"--max-count={MOST_ANCESTORS}", *selection, "--")
    return [commit[:_DIGITS] for commit in listed.split()]


def _read_head(folder: str) -> tuple[list[str], int]:
    """Return the parents and the time of the raw commit. It names the parents also where a shallow clone lacks them."""
    headers = _read_git_output(folder, "cat-file", "commit", "HEAD").partition("\n\n")[0]
    time = re.search(r"(?m)^committer .*> (\d{1,12}) ", headers)
    return [parent[:_DIGITS] for parent in re.findall(r"(?m)^parent (\w+)", headers)], int(time[1]) if time else 0


def _is_below(folder: str, *names: str) -> bool:
    """Return whether this folder or one above it has one of these entries."""
    real = Path(folder).resolve()
    return any(os.path.lexists(it / name) for it in (real, *real.parents) for name in names)


def _explain_git_error(folder: str) -> str:
    if not _is_below(folder, ".git"):
        return ""
    try:
        done = _run_git(folder, "rev-parse", "--git-dir")
    except OSError as error:
        return f"git cannot be run: {error.strerror}"
    return f"git says: {' '.join(os.fsdecode(done.stderr).split())}" if done.returncode else ""


def _read_repository(folder: str, clones: int) -> tuple[list[str], list[str]]:
    """Return the remotes, origin first, and the roots.

    A clone of a local repository takes what it lacks from that one."""
    roots = []
    if _read_git_output(folder, "rev-parse", "--is-shallow-repository") == "false":
        first = ("rev-list", "--max-parents=0", "--max-count=10")
        found = _read_git_output(folder, *first, "HEAD", "--") or _read_git_output(folder, *first, "--branches")
        roots = sorted(commit[:_DIGITS] for commit in found.split())
    names = sorted(_read_git_output(folder, "remote").split(), key=lambda name: name != "origin")
    urls = [url for name in names if (url := _read_git_output(folder, "remote", "get-url", "--", name))]
    remotes = list(filter(None, map(normalize_remote, urls)))
    if not urls or normalize_remote(urls[0]) or not clones:
        return remotes, roots
    top = _read_git_output(folder, "rev-parse", "--show-toplevel") or folder
    its_remotes, its_roots = _read_repository(os.path.join(top, urls[0].removeprefix("file://")), clones - 1)
    return [*its_remotes, *remotes], roots or its_roots


class _WorkTree:
    """How the files of a repository differ from its commit."""

    def __init__(self, folder: str) -> None:
        self._top = os.path.realpath(_read_git_output(folder, "rev-parse", "--show-toplevel") or folder)
        options = ("-z", "--no-renames", "--untracked-files=normal", "--ignored=matching", "--ignore-submodules=none")
        status = _read_git_output(folder, "--no-optional-locks", "status", "--porcelain", *options)
        entries = [(it[:2], os.path.normpath(os.path.join(self._top, it[3:]))) for it in status.split("\0") if it]
        self._index = list(filter(None, _read_git_output(self._top, "ls-files", "-z", "--stage", "-v").split("\0")))
        self.tracked = [os.path.join(self._top, line.partition("\t")[2]) for line in self._index]
        self._changed = [path for code, path in entries if code != "!!"] + self._find_hidden_changes()
        self._ignored = {path for code, path in entries if code == "!!"}
        self._untracked = {path for code, path in entries if code == "??"}
        for submodule in map(_WorkTree, self._list_submodules()):  # the status names none of their files
            self._ignored |= submodule._ignored
            self._untracked |= submodule._untracked

    def _list_submodules(self) -> list[str]:
        """Return the folders of the submodules that are checked out."""
        folders = (path for line, path in zip(self._index, self.tracked, strict=True) if line.split()[1] == _SUBMODULE)
        return [folder for folder in folders if _read_git_output(folder, "rev-parse", "--show-toplevel") == folder]

    def _find_hidden_changes(self) -> list[str]:
        """Return the changed files with skip-worktree or assume-unchanged, which `git status` skips.

        Files that a sparse checkout lacks do not count."""
        hashes = {}
        for line in self._index:
            facts, _tab, name = line.partition("\t")
            tag, mode, blob, _stage = facts.split()
            path = os.path.join(self._top, name)
            if (tag == "S" or tag.islower()) and mode.startswith("100") and os.path.isfile(path):
                hashes[path] = blob
        paths = list(hashes)
        batches = (paths[start : start + _BATCH] for start in range(0, len(paths), _BATCH))
        outputs = (_read_git_output(self._top, "hash-object", "--", *batch) for batch in batches)
        present = [blob for output in outputs for blob in output.split()]
        return [path for path, blob in zip_longest(paths, present) if blob != hashes[path]]

    def list_converted(self) -> set[str]:
        """Return the files with LF in git and CRLF here, unless the project's attributes ask for that."""
        entries = (line.partition("\t") for line in _read_git_output(self._top, "ls-files", "-z", "--eol").split("\0"))
        return {
            os.path.join(self._top, name)
            for facts, _tab, name in entries
            if facts.split()[:2] == ["i/lf", "w/crlf"] and "eol=crlf" not in facts
        }

    def has_changed(self, path: str) -> bool:
        """Return whether git shows a change of this file or in this folder."""
        real = os.path.realpath(path)
        return any(is_inside(real, it) or is_inside(it, real) for it in self._changed)

    def lacks_path(self, path: str) -> bool:
        """Return whether a path is ignored, outside of the repository, or no file at all, as standard input is."""
        real = os.path.realpath(path)
        is_ignored = any(is_inside(real, it) for it in self._ignored)
        return is_ignored or not is_inside(real, self._top) or not os.path.exists(real)

    def is_tracked(self, path: str) -> bool:
        """Return whether every clone has a version of this file."""
        real = os.path.realpath(path)
        return not self.lacks_path(path) and not any(is_inside(real, it) for it in self._untracked)

    def select_missing(self, paths: set[str]) -> set[str]:
        """Return the untracked and the ignored among these real paths. Such a folder stands for its content."""
        return paths & (self._untracked | self._ignored)

    def list_untracked(self, folder: str) -> list[str]:
        """Return the paths in a folder that git neither tracks nor ignores, relative to it."""
        real = os.path.realpath(folder)
        inner = [os.path.relpath(it, real) for it in self._untracked if is_inside(it, real)]
        return inner if self.is_tracked(folder) else ["."]


def _read_git_output(folder: str, *arguments: str) -> str:
    """Return git's output, or "" after a failure."""
    try:
        done = _run_git(folder, *arguments)
    except OSError:
        return ""
    return "" if done.returncode else os.fsdecode(done.stdout).rstrip("\n")


def _run_git(folder: str, *arguments: str) -> subprocess.CompletedProcess[bytes]:
    """Run git in a folder.

    In a hook, GIT_DIR alone would make `folder` the top of the work tree, and its path may be relative."""
    variables = {key: text for key, text in os.environ.items() if key not in (*_PLACES, "GIT_INDEX_FILE")}
    if all(map(os.environ.get, _PLACES)):
        variables.update({key: os.path.abspath(os.environ[key]) for key in _PLACES})
    command = ["git", "-C", folder, *arguments]
    return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, env=variables, check=False)
