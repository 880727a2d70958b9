"""Keeps a new service from starting empty beside data that was imported under a wrong name. No I/O.

An imported volume has no stack until a task uses it. It may also wait for another project, so its name must point here.
"""

from __future__ import annotations

from collections.abc import Iterator

from ...rules.findings import Finding
from ..changes import NEW_VOLUME, Plan
from ..desired import Desired
from ..state import State, expand_slots, list_mounts
from .kept_folders import parse_kept_volume

_ALIKE = 0.85  # one wrong letter in seven


def check_imports(desired: Desired, state: State, plan: Plan) -> Iterator[Finding]:
    """Yield a finding for each unused import that may be meant for an empty volume of a new service."""
    new_specs = [change.spec for short, change in plan.services.items() if state.find_last_spec(short) is None]
    sources = {mount.get("Source", "") for spec in new_specs for mount in list_mounts(spec)}
    empty = sorted(expand_slots(sources, 1) & (plan.volumes - state.managed_names))
    for name in _list_unused_imports(desired, state, plan) if empty else ():
        nearest = max(empty, key=lambda volume: _compare_names(name, volume))
        is_of_stack = name.startswith((f"{state.stack}_", f"{state.stack}."))
        lacks_prefix = name == nearest[len(state.stack) + 1 :]
        if is_of_stack or lacks_prefix or _compare_names(name, nearest) >= _ALIKE:
            fact = f"volume {nearest} would start empty, and no service uses volume {name}"
            copy = f"`swarm volume export {name} - | swarm volume import --yes {nearest} -`"
            yield Finding(NEW_VOLUME, nearest, fact, f"If you imported that under a wrong name, first run {copy}.")


def _list_unused_imports(desired: Desired, state: State, plan: Plan) -> Iterator[str]:
    whole = desired.whole or desired
    mounted = plan.volumes.union(*(step["volumes"] for step in whole.steps.values()))
    # The plan lacks the kept folders of an image that it has not read, and of a service that it does not deploy.
    unknown = {*plan.unread, *whole.inactive, *(whole.services.keys() - desired.services.keys())}
    for volume in state.volumes:
        kept = parse_kept_volume(state.stack, volume["Name"])
        may_be_kept = kept is not None and state.to_short_name(kept.service) in unknown
        if not (volume.get("Stack") or volume["Services"] or volume["Name"] in mounted or may_be_kept):
            yield volume["Name"]


def _compare_names(one: str, other: str) -> float:
    import difflib  # slow to load, and few clusters have an unused import

    return difflib.SequenceMatcher(None, one.replace("-", "_"), other.replace("-", "_")).ratio()
