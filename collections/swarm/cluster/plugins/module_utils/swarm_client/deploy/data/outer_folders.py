"""Says that a folder outside of a project is not shared with other projects, as it would be on one machine. No I/O."""

from __future__ import annotations

from collections.abc import Iterator

from ...rules.findings import Finding, Severity
from ..changes import UNSHARED, Plan
from ..desired import Desired

_REMEDY = (
    "If another project has its data in that folder, both must mount one volume: take its name from `swarm volume ls`, "
    "and declare it with external: true."
)


def check_outer_folders(desired: Desired, plan: Plan) -> Iterator[Finding]:
    """Yield each such folder when mounts change. One whose files are sent, as in a monorepo, gets only a note."""
    for folder in (it for it in plan.new_data if it["path"].startswith(("../", "~/"))):
        fact = f"{folder['place']}: {folder['path']} is volume {folder['volume']}, which only this stack has"
        yield Finding(UNSHARED, folder["path"], fact, _REMEDY, Severity.NOTE if folder["listing"] else None)
    if any("mounts" in change.after for change in plan.services.values()):
        for path, place in desired.outer_copies.items():
            yield Finding(UNSHARED, path, f"{place}: {path} is a copy from this machine", _REMEDY, Severity.NOTE)
