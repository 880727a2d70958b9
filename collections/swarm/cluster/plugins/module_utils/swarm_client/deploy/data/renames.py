"""Keeps a renamed service from starting on empty or foreign data. No I/O.

A kept folder's volume has its service's name, and a named volume is often renamed with its service. The files do not
say whether a new service is an old one under another name, so only the user can tell.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from ...api.parts import image_of
from ...api.schema import ServiceSpec
from ...rules.findings import Finding
from ...rules.folders import clean_path
from ..changes import NEW_VOLUME, Plan
from ..desired import Desired
from ..state import SERVICE_NAME, SLOT, State, list_mounts
from .kept_folders import name_kept_volume, parse_kept_volume


@dataclass(frozen=True)
class _Folder:
    """Where a service writes to a volume, in its first slot."""

    service: str
    path: str
    volume: str


def check_renames(desired: Desired, state: State, plan: Plan) -> Iterator[Finding]:
    """Yield a refusal for each volume that would take the place of another service's data."""
    whole = desired.whole or desired
    declared = set(map(state.to_full_name, (*whole.services, *whole.inactive)))
    former = {name: it["Spec"] for name, it in (*state.departed.items(), *state.services.items())}
    planned = {change.name: change.spec for change in plan.services.values()}
    staying = {name: spec for name, spec in (former | planned).items() if name in declared}
    in_use = {folder.volume for spec in staying.values() for folder in _list_folders(spec)}
    used_before = [folder for spec in former.values() for folder in _list_folders(spec)]
    with_data = [folder for folder in used_before if folder.volume in state.managed_names]
    left_behind = [it for it in with_data if it.service not in declared and it.volume not in in_use]
    for change in plan.services.values():
        for folder in _list_folders(change.spec):
            givers = [it for it in with_data if _hands_over_image(it.service, change.name, former, planned)]
            is_joined = any(it.volume == folder.volume for it in used_before)
            if change.name not in former and not is_joined:
                givers += left_behind
                givers += _list_abandoned(folder, state, declared, in_use)
            giver = next((it for it in givers if it.path == folder.path and it.volume != folder.volume), None)
            if giver is not None:
                yield _describe_rename(giver, folder, desired, state)


def _list_folders(spec: ServiceSpec) -> Iterator[_Folder]:
    for mount in list_mounts(spec):
        if mount.get("Type") == "volume" and mount.get("Source") and not mount.get("ReadOnly"):
            volume = SLOT.sub("1", SERVICE_NAME.sub(spec["Name"], mount["Source"]))
            yield _Folder(spec["Name"], clean_path(mount["Target"]), volume)


def _list_abandoned(folder: _Folder, state: State, declared: set[str], in_use: set[str]) -> Iterator[_Folder]:
    """Yield the kept folders at the same path whose service an earlier deployment has removed."""
    if folder.volume in state.managed_names:  # the user has filled it, or the service returns to it
        return
    for name in sorted(state.managed_names - in_use):
        kept = parse_kept_volume(state.stack, name)
        if kept and kept.service not in declared and name == name_kept_volume(kept.service, folder.path, "1"):
            yield _Folder(kept.service, folder.path, name)


def _hands_over_image(giver: str, taker: str, former: dict[str, ServiceSpec], planned: dict[str, ServiceSpec]) -> bool:
    """Return whether one service gives up the image that another one gets, as when they swap their names."""
    if giver not in planned:
        return False
    repository = _read_repository(former[giver])
    is_given_up = _read_repository(planned[giver]) != repository
    return is_given_up and _read_repository(planned[taker]) == repository != _read_repository(former.get(taker))


def _read_repository(spec: ServiceSpec | None) -> str:
    folder, slash, last = image_of(spec).partition("@")[0].rpartition("/")
    return folder + slash + last.partition(":")[0]


def _describe_rename(giver: _Folder, taker: _Folder, desired: Desired, state: State) -> Finding:
    short, old = state.to_short_name(taker.service), state.to_short_name(giver.service)
    content = "has other data" if taker.volume in state.managed_names else "is new"
    text = f"{taker.path} would get volume {taker.volume}, which {content}; the data of {old} is in {giver.volume}"
    has_slots = (desired.services[short].get("replicas") or 1) > 1 and parse_kept_volume(state.stack, giver.volume)
    name = name_kept_volume(giver.service, giver.path) if has_slots else giver.volume
    remedy = f"If {short} is the renamed {old}, declare a volume with `name: {name}`, and mount it there."
    return Finding(NEW_VOLUME, taker.volume, desired.prefix_place(short, "Mounts", text), remedy)
