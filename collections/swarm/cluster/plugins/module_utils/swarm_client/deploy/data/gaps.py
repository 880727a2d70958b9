"""Keeps a deployment from replacing a mount's files or data with an empty folder or volume. No I/O."""

from __future__ import annotations

import posixpath
from collections.abc import Iterator

from ...api.parts import container_of, file_name_of, image_of, volume_options_of
from ...api.schema import Mount, ServiceSpec
from ...resources import inputs
from ...resources.origins import Origin
from ...rules.findings import Finding, Kind, Severity
from ..changes import NEW_VOLUME, Plan
from ..desired import Desired, Gap
from ..state import FILES, NO_FILES, SLOT, State, list_mounts
from .imports import check_imports
from .outer_folders import check_namesake_folders
from .project_folders import (
    CONTENT,
    PATH,
    find_deployed_kinds,
    format_folder,
    is_newly_shared,
    parse_files_version,
    read_mount_labels,
)

MISSING = Kind(
    "missing",
    Severity.CONSENT,
    "the path or service",
    "This machine lacks a deployed folder, compose file, profile, submodule or Git LFS file.",
    flag="allow_empty",
)


def check_gaps(desired: Desired, state: State, plan: Plan, origin: Origin) -> Iterator[Finding]:
    """Yield the mounts and builds that lack files here. They only warn if they replace nothing that is deployed."""
    for gap in desired.gaps:
        fact = f"{gap['place']}: {gap['text']}"
        if _replaces_files(gap, state, plan) and not _is_committed(gap, state, origin):
            yield Finding(MISSING, gap["path"], f"{fact}. It would replace deployed files")
        elif gap["is_odd"]:
            yield Finding(MISSING, gap["path"], fact).to_warning()
    for short, step in desired.steps.items():
        deployed = image_of(state.find_spec(short))
        for path, text in desired.builds[step["build"]].get("placeholders", {}).items() if step["build"] else ():
            finding = Finding(MISSING, path, desired.prefix_place(short, "", text))
            yield finding if deployed and deployed != state.images[short].reference else finding.to_warning()
    yield from _reject_empty_successors(desired, state)
    yield from _ask_before_sharing(desired, state)
    if not desired.preview:  # it is meant to have its own data
        yield from check_namesake_folders(state, plan)
        yield from check_imports(desired, state, plan)


def _ask_before_sharing(desired: Desired, state: State) -> Iterator[Finding]:
    """Yield each folder whose replicas would leave their own copies, which moves them all to one host."""
    deployed = find_deployed_kinds(state)
    for folder in (it for it in desired.folders if is_newly_shared(it, desired, deployed)):
        path = format_folder(folder["path"])
        fact = (
            f"{folder['place']}: each replica has its own copy of {path}, which loses what it writes. They would share "
            f"volume {folder['volume']}, and so move to one host"
        )
        if folder["behind"]:
            fact += ". The volume keeps the copy's files that git ignores, which later deployments do not update"
        remedy = f"If they only read it, add :ro. To keep the copies, add the label `swarm.volumes.{CONTENT}: {path}`."
        yield Finding(NEW_VOLUME, folder["volume"], fact, remedy)


def _is_committed(gap: Gap, state: State, origin: Origin) -> bool:
    """Return whether a commit has emptied a folder of configs. The history has no files of other kinds of folders."""
    prefix = inputs.name_file(f"{posixpath.normpath(gap['path'])}/")
    recorded = state.history[-1].inputs.sources if state.history else {}
    sources = {source for name, source in recorded.items() if name.startswith(prefix)}
    return origin.is_clean and not gap["is_odd"] and sources == {inputs.PROJECT}


def _replaces_files(gap: Gap, state: State, plan: Plan) -> bool:
    if (change := plan.services.get(gap["service"])) is None:
        return False
    former = state.find_last_spec(gap["service"])
    before, after = _list_file_versions(former, gap["target"]), _list_file_versions(change.spec, gap["target"])
    for mount in (it for it in list_mounts(change.spec) if it["Target"] == gap["target"]):
        if (files := state.volume_files.get(mount.get("Source", ""))) and files.version:  # it outlasts its services
            before = {files.version} - {NO_FILES}
    return bool(before - after)


def _list_file_versions(spec: ServiceSpec | None, target: str) -> set[str]:
    """Return the versions of the project's files that a spec shows at a path."""
    target = posixpath.normpath(target)
    mounts = [it for it in list_mounts(spec) if posixpath.normpath(it["Target"]) == target]
    images = [it["Source"] if it.get("Type") == CONTENT else read_mount_labels(it).get(FILES, "") for it in mounts]
    configs = container_of(spec).get("Configs") or []
    names = {it["ConfigName"] for it in configs if f"{file_name_of(it)}/".startswith(f"{target}/")}
    return (names | set(map(parse_files_version, images))) - {NO_FILES}


def _format_place(source: str | None, subpath: str | None) -> str:
    """Return VOLUME[/SUBPATH] for the first slot."""
    return SLOT.sub("1", posixpath.join(source or "", subpath or "")).rstrip("/") or "/"


def _locate_mount(mount: Mount) -> str:
    return _format_place(mount.get("Source"), volume_options_of(mount).get("Subpath"))


def _reject_empty_successors(desired: Desired, state: State) -> Iterator[Finding]:
    """Yield a refusal for each mount that would switch from its data to a new place, as after a rename or a typo."""
    volumes = state.managed_names
    in_use = {_locate_mount(mount) for service in state.services.values() for mount in list_mounts(service["Spec"])}
    for short, given in desired.services.items():
        last_mounts = list_mounts(state.find_last_spec(short))
        former = [it for it in last_mounts if not it.get("ReadOnly") or PATH in read_mount_labels(it)]
        before = {mount["Target"]: _locate_mount(mount) for mount in former}
        wanted = [it for it in given["mounts"] if it["type"] == "bind" or (it["type"] == "volume" and "labels" in it)]
        for mount in wanted:
            old, new = before.get(mount["target"], ""), _format_place(mount.get("source"), mount.get("subpath"))
            if old.partition("/")[0] in volumes and new not in {old, *volumes, *in_use} and "{{" not in new:
                text = f"{mount['target']} has the data of volume {old}, and would get {new}"
                fact = desired.prefix_place(short, "Mounts", text)
                if "/" in old + new:
                    yield Finding(NEW_VOLUME, new, f"{fact}, which may be empty", "Copy the data there first.")
                else:
                    copy = f"`swarm down {short}` and `swarm volume export {old} - | swarm volume import --yes {new} -`"
                    yield Finding(NEW_VOLUME, new, f"{fact}, which is new", f"To copy the data, first run {copy}.")
