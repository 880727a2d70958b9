"""Says that a folder outside of a project is not shared with other projects, as it would be on one machine. No I/O."""

from __future__ import annotations

from collections.abc import Iterator

from ...api.parts import spec_of
from ...rules.findings import Finding, Severity
from ..changes import NEW_VOLUME, UNSHARED, DeclareService, Plan
from ..desired import Desired
from ..state import State, list_mounts
from .project_folders import name_folder_volume

_OUTSIDE = ("../", "~/")
_REMEDY = (
    "If another project has its data in that folder, both must mount one volume: take its name from `swarm volume ls`, "
    "and declare it with external: true."
)


def check_outer_folders(desired: Desired, plan: Plan) -> Iterator[Finding]:
    """Yield each such folder when a mount is new. One whose files are sent, as in a monorepo, gets only a note."""
    for folder in (it for it in plan.new_data if it["path"].startswith(_OUTSIDE)):
        fact = f"{folder['place']}: {folder['path']} is volume {folder['volume']}, which only this stack has"
        yield Finding(UNSHARED, folder["path"], fact, _REMEDY, Severity.NOTE if folder["listing"] else None)
    if any(map(_gains_mount, plan.services.values())):
        for path, place in desired.outer_copies.items():
            yield Finding(UNSHARED, path, f"{place}: {path} is a copy from this machine", _REMEDY, Severity.NOTE)


def check_namesake_folders(state: State, plan: Plan) -> Iterator[Finding]:
    """Yield each new volume of such a folder that another stack has too. Only the user knows if it is one folder."""
    stacks = sorted({name.partition(".")[0] for name in state.managed_names})
    for folder in (it for it in plan.new_data if it["path"].startswith(_OUTSIDE)):
        namesakes = [name_folder_volume(stack, folder["path"]) for stack in stacks]
        if other := next((name for name in namesakes if name in state.managed_names), ""):
            fact = f"{folder['place']}: {folder['path']} would be a new volume, without the files of volume {other}"
            remedy = f"To share them, mount a volume that you declare with `name: {other}` and `external: true`."
            yield Finding(NEW_VOLUME, folder["volume"], fact, remedy)


def _gains_mount(change: DeclareService) -> bool:
    present = {mount["Target"] for mount in list_mounts(spec_of(change.current))}
    return any(mount["Target"] not in present for mount in list_mounts(change.spec))
