"""Says that a folder outside of a project is not shared with other projects, as it would be on one machine. No I/O."""

from __future__ import annotations

import re

from ...rules.findings import Finding, Severity
from ..changes import UNSHARED, Plan
from ..desired import Desired
from ..state import State
from .project_folders import format_folder, parse_folder_path

_WAY_OUT = re.compile(r"(\.\./|~/)+")


def review_outer_folders(desired: Desired, state: State, plan: Plan) -> None:
    """Add a warning for each folder that another stack seems to mount too. An access key sees no other stack, and the
    other project may come later, so a new volume for a folder outside of the project gets a warning as well."""
    others = {}
    for name in (volume["Name"] for volume in state.volumes):
        stack = name.partition(".")[0]
        if stack != state.stack and (path := parse_folder_path(stack, name)):
            others[name] = path
    in_use = {volume["Name"] for volume in state.volumes if volume["Services"]}
    for folder in (it for it in desired.folders if it["volume"]):
        path, is_new = folder["path"], folder in plan.new_data
        twins = sorted(
            name for name, other in others.items() if _may_be_same(path, other) and (is_new or name in in_use)
        )
        fact = f"{folder['place']}: {format_folder(path)} is volume {folder['volume']}"
        if twins:
            severity = Severity.WARNING if is_new else Severity.NOTE
            plan.findings.append(Finding(UNSHARED, path, f"{fact}, {_describe_twin(twins[0])}", "", severity))
        elif is_new and _WAY_OUT.match(path) and not folder["listing"]:
            text = (
                f"{fact}, which only this stack has. If another project mounts that folder too, one of them must "
                f"mount the other's volume, declared with external: true."
            )
            plan.warn(UNSHARED, path, text)
    for path, place in desired.outer_copies.items():
        if twins := sorted(name for name, other in others.items() if _may_be_same(path, other)):
            plan.warn(UNSHARED, path, f"{place}: {path} is a copy from this machine, {_describe_twin(twins[0])}")


def _describe_twin(volume: str) -> str:
    return (
        f"and shares no files with volume {volume} of stack {volume.partition('.')[0]}. To use those files, mount a "
        f"volume that is declared as {{external: true, name: {volume}}}."
    )


def _may_be_same(one: str, other: str) -> bool:
    """Return whether two projects' paths can mean one folder, as ../uploads twice, or ../shop/uploads and ./uploads."""
    for outer, second in ((one, other), (other, one)):
        can_reach = _WAY_OUT.match(second) or "/" in _WAY_OUT.sub("", outer)
        if _WAY_OUT.match(outer) and can_reach and outer.endswith(f"/{_WAY_OUT.sub('', second)}"):
            return True
    return False
