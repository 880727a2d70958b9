"""Refuses replicas of a database that would open the same files. No I/O.

Their locks do not work across containers, so both servers start, and each overwrites what the other has written.
"""

from __future__ import annotations

from collections.abc import Iterator

from ...api.parts import labels_of
from ...resources.volumes import LABEL, SHARED
from ...rules.findings import Finding
from ...rules.programs import select_data_targets
from ..changes import TWO_WRITERS, Plan
from ..desired import Desired
from ..state import list_mounts
from .conversions import collect_data
from .storage import read_fixed_host
from .stores import find_declared_database

_REMEDY = f"Run one replica, or put {{{{.Task.Slot}}}} in a volume's name. If they only read, add `{LABEL}: {SHARED}`."


def check_database_replicas(desired: Desired, plan: Plan) -> Iterator[Finding]:
    """Yield each volume or host path that a database's replicas would share without the user's label."""
    for short, change in plan.services.items():
        given, spec = desired.services[short], change.spec
        has_twins = given["mode"] == "replicated" and (given.get("replicas") or 1) > 1
        are_together = labels_of(spec).get(LABEL) == SHARED or read_fixed_host(spec)
        is_ordered = given["labels"].get(LABEL) == SHARED
        if not has_twins or not are_together or is_ordered or not (program := find_declared_database(desired, short)):
            continue
        data = collect_data(spec)
        sources = {mount["Target"]: mount["Source"] for mount in list_mounts(spec) if mount.get("Source") in data}
        for target in sorted(select_data_targets(program, sources)):
            if ".Task." not in sources[target]:
                text = f"several servers of {program.title} would write to {sources[target]}, which destroys the data"
                yield Finding(TWO_WRITERS, sources[target], desired.prefix_place(short, "Mounts", text), _REMEDY)
