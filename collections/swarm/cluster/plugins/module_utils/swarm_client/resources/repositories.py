"""Checks whether a project is the one that a stack was deployed from. No I/O.

Projects that began as clones of one template share their roots, so commits alone decide only if a remote is missing.
A project outside of git has only its *checkouts*: the folders, each of one user on one machine, that have deployed it.
"""

from __future__ import annotations

import re
from typing import TypeGuard

from .inputs import PIPELINE
from .origins import Entry, Origin, Source

_URL = re.compile(r"[a-z+]+://(?:[^/]*@)?(?P<host>[^/]*?)(?::\d*)?/(?P<path>[^?#]*).*")
_SCP = re.compile(r"(?:[^/]*@)?(?P<host>[^/:]+):(?P<path>.*)")
_PROTOCOL_PARTS = re.compile(r"^(v3|scm)/|(?<=/)_git/")  # Azure DevOps and Bitbucket have them in one protocol only


def normalize_remote(url: str) -> str:
    """Return HOST/PATH without the protocol, the port and the login, which may be a token; "" for a local path."""
    found = _URL.fullmatch(url.lower()) or _SCP.fullmatch(url.lower())
    if not found or not found["host"]:
        return ""
    host = re.sub(r"^(www|ssh|altssh)\.", "", found["host"])
    return f"{host}/{found['path'].strip('/').removeprefix('~/').removesuffix('.git')}"


def is_known(source: Source | None) -> TypeGuard[Source]:
    """Return whether the source has a remote or root commits that identify it."""
    return source is not None and bool(source.remote or source.roots)


def read_last_source(entries: list[Entry]) -> Source | None:
    """Return the source in a stack's history, if it has one."""
    return entries[-1].source if entries else None


def is_same(origin: Origin, entries: list[Entry]) -> bool:
    """Return whether the stack with this history belongs to the origin's project. Without a known source, it does."""
    ours, theirs = origin.source, read_last_source(entries)
    if not is_known(theirs):
        return True
    if not is_known(ours) or ours.path != theirs.path:
        return False
    deployed = {entry.commit_id for entry in entries if entry.source == theirs}
    if ours.roots and theirs.roots:  # an entry that inherited its source may have another repository's commit
        deployed = set()
    is_related = not {*deployed, *theirs.roots}.isdisjoint([*origin.ancestors, *ours.roots])
    if not ours.remote or not theirs.remote:
        return is_related
    return any(_is_same_remote(remote, theirs.remote, is_related) for remote in origin.remotes)


def _is_same_remote(one: str, other: str, is_related: bool) -> bool:
    """Return whether two remotes name one repository. An ssh alias of github.com may be "work" or "github.com-work"."""
    (host, path), (other_host, other_path) = sorted(it.partition("/")[::2] for it in (one, other))
    is_alias = ("." in host) != ("." in other_host) or other_host.startswith(f"{host}-")
    is_same_path = _PROTOCOL_PARTS.sub("", path) == _PROTOCOL_PARTS.sub("", other_path)
    return is_same_path and (host == other_host or is_alias or is_related)


def choose_next_source(origin: Origin, entries: list[Entry]) -> Source | None:
    """Return the source for the next entry. Another clone of the same project only fills in missing fields."""
    ours, theirs = origin.source or Source(), read_last_source(entries)
    if is_known(theirs) and (origin.git_error or is_same(origin, entries)):
        return Source(theirs.remote or ours.remote, theirs.roots or ours.roots, theirs.path or ours.path)
    return ours if is_known(ours) or theirs else None


def describe_mismatch(stack: str, origin: Origin, entries: list[Entry]) -> str:
    """Return why the stack belongs to another project, or ""."""
    if is_same(origin, entries):
        return ""
    ours, theirs = _describe_source(origin.source), _describe_source(read_last_source(entries))
    if error := origin.git_error:
        return f"stack {stack} was deployed from {theirs}, but these files may come from elsewhere, because {error}"
    return f"stack {stack} was deployed from {theirs}, but these files come from {ours}"


def find_last_deployment(entries: list[Entry]) -> Entry | None:
    """Return the last entry that names its checkout, if the stack is from outside of git."""
    if is_known(read_last_source(entries)):
        return None
    return next((entry for entry in reversed(entries) if entry.inputs.checkouts), None)


def is_stranger(checkout: str, entries: list[Entry]) -> bool:
    """Return whether the stack is from outside of git, and only other checkouts have deployed it.

    A pipeline has no lasting folder, so it is no stranger."""
    is_recorded = any(checkout in entry.inputs.checkouts for entry in entries)
    return find_last_deployment(entries) is not None and checkout != PIPELINE and not is_recorded


def is_new_checkout(origin: Origin, entries: list[Entry]) -> bool:
    """Return whether nothing but the name of the folder, or a name in its files, links the origin to the stack."""
    return not origin.is_named and any(is_stranger(checkout, entries) for checkout in origin.inputs.checkouts)


def describe_stranger(stack: str, entries: list[Entry]) -> str:
    """Return why a stack from outside of git may belong to another project."""
    last = find_last_deployment(entries)
    by = f" by {last.user}" if last and last.user else ""
    return f"stack {stack} was deployed{by} from another folder, which is not in git and may hold another project"


def find_unknown_commit(origin: Origin, entries: list[Entry]) -> str:
    """Return the last commit of a history that has no source yet, if a full clone descends from none of its commits."""
    commits = [entry.commit_id for entry in entries if entry.commit_id]
    if is_known(read_last_source(entries)) or not (origin.source and origin.source.roots):
        return ""
    return commits[-1] if commits and set(commits).isdisjoint(origin.ancestors) else ""


def _describe_source(source: Source | None) -> str:
    if not is_known(source):
        return "no git repository with a commit or a remote"
    repository = source.remote or f"the repository that begins with commit {source.roots[0]}"
    return f"{source.path} in {repository}" if source.path else repository
