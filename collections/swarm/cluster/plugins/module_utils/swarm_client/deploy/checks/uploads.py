"""Keeps a merge from deleting files that another machine has sent from outside of git. No I/O.

A project that is first deployed from its server's own folder sends the uploads there as if they were its sources.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import PurePosixPath
from urllib.parse import unquote

from ...api.parts import spec_of
from ...resources import inputs
from ...resources.origins import Entry, Origin, Revision
from ...rules.findings import Finding, Kind, Severity
from ..changes import Plan
from ..data.merges import collect_wanted_versions, format_paths, list_volume_users
from ..data.project_folders import MOST_NAMED, format_folder
from ..desired import Desired
from ..state import State
from .ancestry import COMPLETE
from .machine import has_deployed_last

DELETE = Kind(
    "delete",
    Severity.CONSENT,
    "the folder",
    "A writable folder would lose files, such as uploads, that another machine has sent from outside of git.",
)


def check_deployment(desired: Desired, state: State, origin: Origin) -> Iterator[Finding]:
    """Yield each merged folder that loses files which may exist nowhere else. A preview has only copies."""
    if desired.preview:
        return
    departed = [it["Spec"] for name, it in state.departed.items() if name not in state.services]
    merged = collect_wanted_versions([*map(spec_of, state.services.values()), *departed])
    for folder in desired.folders:
        volume, path = folder["volume"], folder["path"]
        if not (files := state.volume_files.get(volume)):
            continue
        is_recorded = volume in merged or any(inputs.name_folder(path) in it.inputs.sources for it in state.history)
        entries = _list_deployments(list_volume_users(volume, desired), state)
        replaced = [it for it in files.changed if origin.commit_id and _may_be_untracked(origin, path, it)]
        foreign = [it for it in (*files.removed, *replaced) if _is_foreign(path, it, entries, origin)]
        if lost := foreign if is_recorded else files.removed:
            yield _describe_loss(path, f"this would delete or replace {format_paths(path, lost, MOST_NAMED)}")


def check_rollback(state: State, plan: Plan, user: str, checkout: str) -> Iterator[Finding]:
    """Yield each such folder that gets other files. The history does not say which of them go."""
    for short, change in plan.services.items():
        for volume, (path, digest) in collect_wanted_versions([change.spec]).items():
            files, entries = state.volume_files.get(volume), _list_deployments([short], state)
            senders = _list_senders(path, "", entries)
            is_own = all(it.user == user or checkout in it.inputs.checkouts[-1:] for it in senders)
            if files and files.version != digest and not is_own:
                yield _describe_loss(path, "the rollback deletes those that the restored deployment lacks")


def _list_deployments(services: list[str], state: State) -> list[Entry]:
    return [it for it in state.history if it.result != "removed" and any(map(it.has_deployed, services))]


def _is_foreign(folder: str, file: str, entries: list[Entry], origin: Origin) -> bool:
    return not all(has_deployed_last(origin, it) for it in _list_senders(folder, file, entries))


def _list_senders(folder: str, file: str, entries: list[Entry]) -> Iterator[Entry]:
    """Yield the deployments that may have sent an untracked file since the last merge without it."""
    for entry in reversed(entries):
        if _may_be_untracked(entry, folder, file):
            yield entry
        elif entry.result in COMPLETE and inputs.name_folder(folder) in entry.inputs.sources:
            return


def _may_be_untracked(revision: Revision, folder: str, file: str) -> bool:
    """Return whether git may lack a file of a listing, or with "" any file. Older releases record only the commit."""
    sources = revision.inputs.sources
    if revision.is_clean or inputs.name_folder(folder) not in sources:
        return not revision.is_clean
    path = PurePosixPath(unquote(file))
    names = [inputs.name_folder(folder, str(it)) for it in (path, *path.parents)]
    if not file:
        names = [name for name in sources if name.startswith(inputs.name_folder(folder, ""))]
    return any(sources.get(name) == inputs.CHECKOUT for name in names)


def _describe_loss(path: str, effect: str) -> Finding:
    folder = format_folder(path)
    fact = f"another machine may have sent files that git does not track to {folder}, and {effect}"
    return Finding(DELETE, folder, fact, f"To keep them, deploy with the label `swarm.volumes.data: {folder}`.")
