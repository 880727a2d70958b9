"""Keeps a deployment from putting nothing in the place of a mount's files or data. No I/O."""

from __future__ import annotations

import posixpath
from collections.abc import Iterator

from ...api.answers import Json
from ...resources.patch import read
from ..changes import Plan
from ..desired import ALLOW_EMPTY, Desired, Gap, Options
from ..state import FILES, NO_FILES, SLOT, State, mounts_in
from .project_folders import CONTENT, PATH, labels_on, version_of


def review(desired: Desired, state: State, options: Options, plan: Plan) -> None:
    """Refuse a mount that lacks files here, if it would replace deployed ones. It needs the planned services."""
    for gap in desired.gaps:
        if _replaces_files(gap, state, plan) and not options.allow_empty:
            advice = f"It would replace deployed files; to allow that, deploy with {ALLOW_EMPTY}."
            plan.refusals.append(f"{gap['place']}: {gap['text']}. {advice}")
        elif gap["is_odd"]:
            plan.warnings.append(f"{gap['place']}: {gap['text']}")
    if not options.allow_empty:
        plan.refusals += _empty_successors(desired, state)


def _former_spec(short: str, state: State) -> Json | None:
    """A service's present spec, or the one that it had before `down`."""
    return state.spec(short) or read(state.departed.get(state.full(short)), "Spec")


def _replaces_files(gap: Gap, state: State, plan: Plan) -> bool:
    if (change := plan.services.get(gap["service"])) is None:
        return False
    former = _former_spec(gap["service"], state)
    before, after = _files_at(former, gap["target"]), _files_at(change.spec, gap["target"])
    for mount in (it for it in mounts_in(change.spec) if it["Target"] == gap["target"]):
        if (files := state.volume_files.get(mount.get("Source", ""))) and files.version:  # it outlasts its services
            before = {files.version} - {NO_FILES}
    return bool(before - after)


def _files_at(spec: Json | None, target: str) -> set[str]:
    """The versions of the project's files that a spec shows at a path."""
    target = posixpath.normpath(target)
    mounts = [it for it in mounts_in(spec) if posixpath.normpath(it["Target"]) == target]
    images = [it["Source"] if it.get("Type") == CONTENT else labels_on(it).get(FILES, "") for it in mounts]
    configs = read(spec, "TaskTemplate.ContainerSpec.Configs") or []
    names = {it["ConfigName"] for it in configs if f"{read(it, 'File.Name')}/".startswith(f"{target}/")}
    return (names | set(map(version_of, images))) - {NO_FILES}


def _place(source: str | None, subpath: str | None) -> str:
    """VOLUME[/SUBPATH] in the first slot."""
    return SLOT.sub("1", posixpath.join(source or "", subpath or "")).rstrip("/") or "/"


def _place_of(mount: Json) -> str:
    return _place(mount.get("Source"), read(mount, "VolumeOptions.Subpath"))


def _empty_successors(desired: Desired, state: State) -> Iterator[str]:
    """A renamed folder or volume leads to a new place, and a typo does too."""
    volumes = {volume["Name"] for volume in state.volumes}
    in_use = {_place_of(mount) for service in state.services.values() for mount in mounts_in(service["Spec"])}
    for short, given in desired.services.items():
        former = [it for it in mounts_in(_former_spec(short, state)) if not it.get("ReadOnly") or PATH in labels_on(it)]
        before = {mount["Target"]: _place_of(mount) for mount in former}
        for mount in (
            it for it in given["mounts"] if it["type"] == "bind" or (it["type"] == "volume" and "labels" in it)
        ):
            old, new = before.get(mount["target"], ""), _place(mount.get("source"), mount.get("subpath"))
            if old.partition("/")[0] in volumes and new not in {old, *volumes, *in_use} and "{{" not in new:
                yield desired.at(short, "Mounts", _about_successor(short, mount["target"], old, new))


def _about_successor(short: str, target: str, old: str, new: str) -> str:
    fact = f"{target} has the data of volume {old}, and would get {new}"
    if "/" in old + new:
        return f"{fact}, which may be empty. Once the data is there, or to begin without it, deploy with {ALLOW_EMPTY}."
    return (
        f"{fact}, which is new. To take the data along, first run `swarm down {short}` and `swarm volume export {old} "
        f"- | swarm volume import --yes {new} -`. To begin without it, deploy with {ALLOW_EMPTY}."
    )
