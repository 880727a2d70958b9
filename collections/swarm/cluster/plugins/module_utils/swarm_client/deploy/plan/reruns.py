"""Decides whether a job must run again because the stack has other data than in its last run. No I/O.

A job seldom mounts the data that it migrates, so all volumes of the stack count. Its label remembers the generation of
each one whose first data has been replaced.
"""

from __future__ import annotations

from ...api.parts import labels_of, replicas_of
from ...api.schema import ServiceSpec
from .. import progress
from ..desired import Desired
from ..state import State, list_mounts

DATA_LABEL = "swarm.deploy.data"


def follows_data(spec: ServiceSpec) -> bool:
    """Return whether a deployment runs this service to its end."""
    is_active = replicas_of(spec) != 0 and progress.CRON_LABEL not in labels_of(spec)
    return is_active and progress.runs_once({"Spec": spec})


def make_data_label(current: ServiceSpec | None, state: State) -> str:
    """Return the label for the stack's present data. It changes only if a volume has new data."""
    pairs = (entry.partition("=") for entry in labels_of(current or {}).get(DATA_LABEL, "").split(",") if entry)
    seen = {name: generation for name, _sign, generation in pairs}
    for volume in state.volumes:
        is_own = volume.get("Stack") == state.stack or not state.services.keys().isdisjoint(volume["Services"])
        generation = volume.get("DataGeneration", 0)
        if is_own and (generation > 1 or (generation and volume["Name"] in seen)):
            seen[volume["Name"]] = str(generation)
    return ",".join(f"{name}={generation}" for name, generation in sorted(seen.items()))


def gets_other_volume(short: str, desired: Desired, state: State) -> bool:
    """Return whether a service that the job needs is about to mount a volume that it does not have now."""
    needed = list(desired.steps[short]["after"])
    for other in needed:
        mounted = {mount.get("Source") for mount in list_mounts(state.find_spec(other))}
        if not mounted.issuperset(desired.steps[other]["volumes"]):
            return True
        needed.extend(desired.steps[other]["after"].keys() - set(needed))
    return False
