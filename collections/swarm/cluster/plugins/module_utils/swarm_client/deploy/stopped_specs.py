"""The spec that a service has while a restore replaces its project's data. Pure."""

from __future__ import annotations

import copy

from ..api.parts import constraints_of
from ..api.schema import ServiceSpec

NOWHERE = "node.id==stopped-for-a-restore-of-"
"""No node meets this constraint. It ends with the number of replicas, so a repeated restore can start them again."""


def make_stopped(spec: ServiceSpec) -> ServiceSpec:
    """Return a spec without tasks."""
    stopped, count = copy.deepcopy(without_stop(spec)), "all"
    if "Global" not in stopped.get("Mode", {}):
        replicated = stopped.setdefault("Mode", {}).setdefault("Replicated", {})
        count, replicated["Replicas"] = str(replicated.get("Replicas", 1)), 0
    stopped["TaskTemplate"].setdefault("Placement", {}).setdefault("Constraints", []).append(f"{NOWHERE}{count}")
    return stopped


def without_stop(spec: ServiceSpec) -> ServiceSpec:
    """Return a spec as it was before `make_stopped`."""
    stop = next((text for text in constraints_of(spec) if text.startswith(NOWHERE)), "")
    if not stop:
        return spec
    running, count = copy.deepcopy(spec), stop.removeprefix(NOWHERE)
    placement = running["TaskTemplate"]["Placement"]
    placement["Constraints"].remove(stop)
    if not placement["Constraints"]:
        del placement["Constraints"]
    if count.isdecimal():
        running["Mode"]["Replicated"]["Replicas"] = int(count)
    return running
