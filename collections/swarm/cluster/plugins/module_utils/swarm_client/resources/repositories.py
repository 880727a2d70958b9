"""Checks whether a project is the one that a stack was deployed from. No I/O.

A *source* has the `Remote` of a git repository in one spelling, its first commits as `Roots`, and the project's `Path`
in it. A shallow clone has no roots, and a project outside of git has neither. Projects that began as clones of one
template share their roots, so commits alone decide only if a remote is missing.
"""

from __future__ import annotations

import re

from ..api.answers import Json

LEVEL = 5
_ONLY = "(only "
_URL = re.compile(r"[a-z+]+://(?:[^/]*@)?(?P<host>[^/]*?)(?::\d*)?/(?P<path>[^?#]*).*")
_SCP = re.compile(r"(?:[^/]*@)?(?P<host>[^/:]+):(?P<path>.*)")
_PROTOCOL_PARTS = re.compile(r"^(v3|scm)/|(?<=/)_git/")  # Azure DevOps and Bitbucket have them in one protocol only


def read_commit(entry: Json) -> str:
    """Return the commit of an origin or a history entry, without "-dirty" and the list of services; "" if none."""
    return str(entry.get("Commit", "")).partition(_ONLY)[0].strip().removesuffix("-dirty")


def limit_origin(origin: Json, services: list[str]) -> Json:
    """Mark the origin as a deployment of only these services, if any. Other services may run another commit."""
    commit = f"{origin.get('Commit', '')} {_ONLY}{', '.join(services)})".strip()
    return {**origin, "Commit": commit} if services else origin


def is_partial(entry: Json) -> bool:
    """Return whether an origin or an entry is about only some services."""
    return _ONLY in entry.get("Commit", "")


def has_deployed(entry: Json, service: str) -> bool:
    """Return whether an entry deployed this service from the files, and did not just record its existing spec."""
    named = str(entry.get("Commit", "")).partition(_ONLY)[2]
    return not named.endswith(")") or service in named[:-1].split(", ")  # the cluster cuts a long list off


def normalize_remote(url: str) -> str:
    """Return HOST/PATH without the protocol, the port and the login, which may be a token; "" for a local path."""
    found = _URL.fullmatch(url.lower()) or _SCP.fullmatch(url.lower())
    if not found or not found["host"]:
        return ""
    host = re.sub(r"^(www|ssh|altssh)\.", "", found["host"])
    return f"{host}/{found['path'].strip('/').removeprefix('~/').removesuffix('.git')}"


def is_known(source: Json) -> bool:
    """Return whether the source has a remote or root commits that identify it."""
    return bool(source.get("Remote") or source.get("Roots"))


def read_last_source(entries: list[Json]) -> Json:
    """Return the source in a stack's history; {} if it has none."""
    return dict(entries[-1].get("Source") or {}) if entries else {}


def is_same(origin: Json, entries: list[Json]) -> bool:
    """Return whether the stack with this history belongs to the origin's project. Without a known source, it does."""
    ours, theirs = origin.get("Source") or {}, read_last_source(entries)
    if not is_known(theirs):
        return True
    if not is_known(ours) or ours["Path"] != theirs["Path"]:
        return False
    deployed = {read_commit(entry) for entry in entries if entry.get("Source") == theirs}
    if ours["Roots"] and theirs["Roots"]:  # an entry that inherited its source may have another repository's commit
        deployed = set()
    is_related = not {*deployed, *theirs["Roots"]}.isdisjoint([*origin["Ancestors"], *ours["Roots"]])
    if not ours["Remote"] or not theirs["Remote"]:
        return is_related
    return any(_is_same_remote(remote, theirs["Remote"], is_related) for remote in origin["Remotes"])


def _is_same_remote(one: str, other: str, is_related: bool) -> bool:
    """Return whether two remotes name one repository. An ssh alias of github.com may be "work" or "github.com-work"."""
    (host, path), (other_host, other_path) = sorted(it.partition("/")[::2] for it in (one, other))
    is_alias = ("." in host) != ("." in other_host) or other_host.startswith(f"{host}-")
    is_same_path = _PROTOCOL_PARTS.sub("", path) == _PROTOCOL_PARTS.sub("", other_path)
    return is_same_path and (host == other_host or is_alias or is_related)


def choose_next_source(origin: Json, entries: list[Json]) -> Json:
    """Return the source for the next entry. Another clone of the same project only fills in missing fields."""
    ours, theirs = origin.get("Source") or {"Remote": "", "Roots": [], "Path": ""}, read_last_source(entries)
    if is_known(theirs) and (origin.get("GitError") or is_same(origin, entries)):
        return {key: theirs[key] or ours[key] for key in theirs}
    return dict(ours) if is_known(ours) or theirs else {}


def describe_mismatch(stack: str, origin: Json, entries: list[Json]) -> str:
    """Return why the stack belongs to another project, or ""."""
    if is_same(origin, entries):
        return ""
    ours, theirs = _describe_source(origin.get("Source") or {}), _describe_source(read_last_source(entries))
    if error := origin.get("GitError"):
        return f"stack {stack} was deployed from {theirs}, but these files may come from elsewhere, because {error}"
    return f"stack {stack} was deployed from {theirs}, but these files come from {ours}"


def find_unknown_commit(origin: Json, entries: list[Json]) -> str:
    """Return the last commit of a history that has no source yet, if a full clone descends from none of its commits."""
    commits = [read_commit(entry) for entry in entries if read_commit(entry)]
    if is_known(read_last_source(entries)) or not (origin.get("Source") or {}).get("Roots"):
        return ""
    return commits[-1] if commits and set(commits).isdisjoint(origin["Ancestors"]) else ""


def _describe_source(source: Json) -> str:
    if not is_known(source):
        return "no git repository with a commit or a remote"
    repository = source["Remote"] or f"the repository that begins with commit {source['Roots'][0]}"
    return f"{source['Path']} in {repository}" if source["Path"] else repository
