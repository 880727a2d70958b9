"""The spec that a service has while a restore replaces its project's data. Pure."""

from __future__ import annotations

import copy

from ..api.parts import constraints_of
from ..api.schema import ServiceSpec

NOWHERE = "node.id==stopped-for-a-restore"


def make_stopped(spec: ServiceSpec) -> ServiceSpec:
    """Return a spec without tasks. A global service gets a constraint that no node meets."""
    stopped = copy.deepcopy(without_stop(spec))
    if "Global" not in spec.get("Mode", {}):
        stopped.setdefault("Mode", {}).setdefault("Replicated", {})["Replicas"] = 0
    else:
        stopped["TaskTemplate"].setdefault("Placement", {}).setdefault("Constraints", []).append(NOWHERE)
    return stopped


def without_stop(spec: ServiceSpec) -> ServiceSpec:
    """Return a global service's spec as it was before `make_stopped`."""
    if NOWHERE not in constraints_of(spec):
        return spec
    running = copy.deepcopy(spec)
    placement = running["TaskTemplate"]["Placement"]
    placement["Constraints"].remove(NOWHERE)
    if not placement["Constraints"]:
        del placement["Constraints"]
    return running
