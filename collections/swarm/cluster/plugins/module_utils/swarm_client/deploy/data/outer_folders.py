"""Says that a folder outside of a project is not shared with other projects, as it would be on one machine. No I/O."""

from __future__ import annotations

from collections.abc import Iterator

from ...api.parts import spec_of
from ...rules.findings import Finding, Severity
from ..changes import UNSHARED, DeclareService, Plan
from ..desired import Desired
from ..state import list_mounts

_REMEDY = (
    "If another project has its data in that folder, both must mount one volume: take its name from `swarm volume ls`, "
    "and declare it with external: true."
)


def check_outer_folders(desired: Desired, plan: Plan) -> Iterator[Finding]:
    """Yield each such folder when a mount is new. One whose files are sent, as in a monorepo, gets only a note."""
    for folder in (it for it in plan.new_data if it["path"].startswith(("../", "~/"))):
        fact = f"{folder['place']}: {folder['path']} is volume {folder['volume']}, which only this stack has"
        yield Finding(UNSHARED, folder["path"], fact, _REMEDY, Severity.NOTE if folder["listing"] else None)
    if any(map(_gains_mount, plan.services.values())):
        for path, place in desired.outer_copies.items():
            yield Finding(UNSHARED, path, f"{place}: {path} is a copy from this machine", _REMEDY, Severity.NOTE)


def _gains_mount(change: DeclareService) -> bool:
    present = {mount["Target"] for mount in list_mounts(spec_of(change.current))}
    return any(mount["Target"] not in present for mount in list_mounts(change.spec))
