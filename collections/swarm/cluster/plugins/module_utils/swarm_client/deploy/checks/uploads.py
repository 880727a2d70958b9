"""Keeps a merge from deleting files that another machine has sent from outside of git. No I/O.

A project that is first deployed from its server's own folder sends the uploads there as if they were its sources.
"""

from __future__ import annotations

from collections.abc import Iterator

from ...resources import inputs
from ...resources.origins import Entry, Origin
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
    """Yield each merged folder that loses files which may exist nowhere else."""
    merged = collect_wanted_versions([service["Spec"] for service in (state.departed | state.services).values()])
    for folder in desired.folders:
        volume, path = folder["volume"], folder["path"]
        if not (files := state.volume_files.get(volume)) or not files.removed:
            continue
        is_recorded = volume in merged or any(inputs.name_folder(path) in it.inputs.sources for it in state.history)
        senders = _list_untracked_senders(path, list_volume_users(volume, desired), state)
        if not is_recorded or not all(has_deployed_last(origin, it) for it in senders):
            yield _describe_loss(path, f"this deployment would delete {format_paths(path, files.removed, MOST_NAMED)}")


def check_rollback(state: State, plan: Plan, user: str, checkout: str) -> Iterator[Finding]:
    """Yield each such folder that gets other files. The history does not say which of them go."""
    for short, change in plan.services.items():
        for volume, (path, digest) in collect_wanted_versions([change.spec]).items():
            files, senders = state.volume_files.get(volume), _list_untracked_senders(path, [short], state)
            is_own = all(it.user == user or checkout in it.inputs.checkouts[-1:] for it in senders)
            if files and files.version != digest and not is_own:
                yield _describe_loss(path, "the rollback deletes those that the restored deployment lacks")


def _list_untracked_senders(path: str, services: list[str], state: State) -> list[Entry]:
    """Return the last deployment that has merged the folder and the later ones, unless git had all their files."""
    name = inputs.name_folder(path)
    entries = [it for it in state.history if it.result != "removed" and any(map(it.has_deployed, services))]
    last = max((it.number for it in entries if it.result in COMPLETE and name in it.inputs.sources), default=0)
    unclean = [it for it in entries if it.number >= last and not it.is_clean]
    return [it for it in unclean if it.inputs.sources.get(name) != inputs.PROJECT]


def _describe_loss(path: str, effect: str) -> Finding:
    folder = format_folder(path)
    fact = f"another machine may have sent files that git does not track to {folder}, and {effect}"
    return Finding(DELETE, folder, fact, f"To keep them, deploy with the label `swarm.volumes.data: {folder}`.")
