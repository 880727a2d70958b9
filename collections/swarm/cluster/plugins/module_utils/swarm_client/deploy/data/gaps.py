"""Keeps a deployment from replacing a mount's files or data with an empty folder or volume. No I/O."""

from __future__ import annotations

import posixpath
from collections.abc import Iterator

from ...api.answers import Json
from ...resources.patch import read
from ..changes import Plan
from ..desired import ALLOW_EMPTY, Desired, Gap, Options
from ..state import FILES, NO_FILES, SLOT, State, list_mounts
from .project_folders import CONTENT, PATH, parse_files_version, read_mount_labels


def review_gaps(desired: Desired, state: State, options: Options, plan: Plan) -> None:
    """Refuse a mount that lacks files here, if it would replace deployed ones. It needs the planned services."""
    for gap in desired.gaps:
        if _replaces_files(gap, state, plan) and not options.allow_empty:
            advice = f"It would replace deployed files; to allow that, deploy with {ALLOW_EMPTY}."
            plan.refusals.append(f"{gap['place']}: {gap['text']}. {advice}")
        elif gap["is_odd"]:
            plan.warnings.append(f"{gap['place']}: {gap['text']}")
    if not options.allow_empty:
        plan.refusals += _reject_empty_successors(desired, state)


def _find_former_spec(short: str, state: State) -> Json | None:
    """Return a service's present spec, or the one that it had before `down`."""
    return state.find_spec(short) or read(state.departed.get(state.to_full_name(short)), "Spec")


def _replaces_files(gap: Gap, state: State, plan: Plan) -> bool:
    if (change := plan.services.get(gap["service"])) is None:
        return False
    former = _find_former_spec(gap["service"], state)
    before, after = _list_file_versions(former, gap["target"]), _list_file_versions(change.spec, gap["target"])
    for mount in (it for it in list_mounts(change.spec) if it["Target"] == gap["target"]):
        if (files := state.volume_files.get(mount.get("Source", ""))) and files.version:  # it outlasts its services
            before = {files.version} - {NO_FILES}
    return bool(before - after)


def _list_file_versions(spec: Json | None, target: str) -> set[str]:
    """Return the versions of the project's files that a spec shows at a path."""
    target = posixpath.normpath(target)
    mounts = [it for it in list_mounts(spec) if posixpath.normpath(it["Target"]) == target]
    images = [it["Source"] if it.get("Type") == CONTENT else read_mount_labels(it).get(FILES, "") for it in mounts]
    configs = read(spec, "TaskTemplate.ContainerSpec.Configs") or []
    names = {it["ConfigName"] for it in configs if f"{read(it, 'File.Name')}/".startswith(f"{target}/")}
    return (names | set(map(parse_files_version, images))) - {NO_FILES}


def _format_place(source: str | None, subpath: str | None) -> str:
    """Return VOLUME[/SUBPATH] for the first slot."""
    return SLOT.sub("1", posixpath.join(source or "", subpath or "")).rstrip("/") or "/"


def _locate_mount(mount: Json) -> str:
    return _format_place(mount.get("Source"), read(mount, "VolumeOptions.Subpath"))


def _reject_empty_successors(desired: Desired, state: State) -> Iterator[str]:
    """Yield a refusal for each mount that would switch from its data to a new place, as after a rename or a typo."""
    volumes = {volume["Name"] for volume in state.volumes}
    in_use = {_locate_mount(mount) for service in state.services.values() for mount in list_mounts(service["Spec"])}
    for short, given in desired.services.items():
        former = [
            it
            for it in list_mounts(_find_former_spec(short, state))
            if not it.get("ReadOnly") or PATH in read_mount_labels(it)
        ]
        before = {mount["Target"]: _locate_mount(mount) for mount in former}
        for mount in (
            it for it in given["mounts"] if it["type"] == "bind" or (it["type"] == "volume" and "labels" in it)
        ):
            old, new = before.get(mount["target"], ""), _format_place(mount.get("source"), mount.get("subpath"))
            if old.partition("/")[0] in volumes and new not in {old, *volumes, *in_use} and "{{" not in new:
                yield desired.prefix_place(short, "Mounts", _describe_successor(short, mount["target"], old, new))


def _describe_successor(short: str, target: str, old: str, new: str) -> str:
    fact = f"{target} has the data of volume {old}, and would get {new}"
    if "/" in old + new:
        return f"{fact}, which may be empty. Once the data is there, or to begin without it, deploy with {ALLOW_EMPTY}."
    return (
        f"{fact}, which is new. To copy the data, first run `swarm down {short}` and `swarm volume export {old} "
        f"- | swarm volume import --yes {new} -`. To begin without it, deploy with {ALLOW_EMPTY}."
    )
