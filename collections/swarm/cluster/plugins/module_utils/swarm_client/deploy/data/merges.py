"""Plans how a project's files get into the volumes of its merged folders. No I/O.

The agents merge when a task starts (the agent's model/volume/merged_folders.py). So a plan only puts two labels on the
mounts: the image with the files, and an order. The order has the user's choices, and the revision of the volume that
the plan has seen. That makes the spec new whenever the volume needs other files, whatever the service was given before.
"""

from __future__ import annotations

import os
import posixpath
import shlex
from collections.abc import Collection, Iterator, Mapping
from pathlib import PurePosixPath
from urllib.parse import quote, unquote_to_bytes, urlencode

from ...api.answers import Json
from ..changes import Plan
from ..desired import Desired, Options, ProjectFolder
from ..state import FILES, NO_FILES, Donor, State, VolumeFiles, mounts_in, repository_of
from .kept_folders import FOLDER, cleaned
from .project_folders import (
    CONTENT,
    MERGE_LEVEL,
    MERGED,
    MOST_NAMED,
    ORDER,
    OWNER,
    PATH,
    is_data,
    labels_on,
    shown,
    version_of,
)
from .writes import content_of, running


def donors(desired: Desired, state: State, written: Mapping[str, list[str]]) -> dict[str, Donor]:
    """By volume: the task whose copy of content a new volume takes over. One that has written comes first."""
    found: dict[str, Donor] = {}
    existing = {volume["Name"] for volume in state.volumes if volume["NodeID"]}
    for folder in (it for it in desired.folders if it["volume"] and it["volume"] not in existing):
        candidates = list(_candidates(folder, desired, state)) if state.level >= MERGE_LEVEL else []
        if candidates:
            taken = {it.service: it.task for it in found.values()}  # an update begins with one task
            usable = [it for it in candidates if taken.get(it.service, it.task) == it.task]
            found[folder["volume"]] = min(usable, key=lambda it: it.task not in written)
    return found


def previewed(answer: Json, folder: ProjectFolder) -> VolumeFiles:
    """A host's answer about the folder's listing. A file that stays behind on this machine also stays in the volume."""
    behind = {posixpath.normpath(quote(os.fsencode(path))) for path in folder["behind"]}
    leaving = {path: _closest(path, behind) for path in (*answer["Removed"], *answer["Conflicts"])}
    return VolumeFiles(
        version_of(answer["Files"]),
        answer["Revision"],
        conflicts=[path for path in answer["Conflicts"] if not leaving[path]],
        changed=answer["Changed"],
        removed=[path for path in answer["Removed"] if not leaving[path]],
        released=sorted(set(leaving.values()) - {""}),
        is_due=True,
    )


def _closest(path: str, places: Collection[str]) -> str:
    """The place that is the path, or else the nearest folder around it; "" if there is none."""
    return next((str(it) for it in (PurePosixPath(path), *PurePosixPath(path).parents) if str(it) in places), "")


def users_of(volume: str, desired: Desired) -> list[str]:
    """The services that mount a volume."""
    return [short for short, it in desired.services.items() if volume in (m.get("source") for m in it["mounts"])]


def _candidates(folder: ProjectFolder, desired: Desired, state: State) -> Iterator[Donor]:
    """The volume begins with the first task that needs it. So a donor must not wait for another of its users."""
    users = users_of(folder["volume"], desired)
    for short in (it for it in users if _awaited(it, desired).isdisjoint(users)):
        whole = (it for it in desired.services[short]["mounts"] if it.get("source") == folder["volume"])
        targets = {cleaned(mount["target"]) for mount in whole if not mount.get("subpath")}
        for task in (it for it in running(state) if it["ServiceID"] == (state.service(short) or {}).get("ID")):
            for mount in content_of(task["Spec"]):
                if labels_on(mount).get(PATH) == folder["path"] and cleaned(mount["Target"]) in targets:
                    yield Donor(short, task["ID"], task["NodeID"], mount["Target"], mount["Source"])


def _awaited(short: str, desired: Desired) -> set[str]:
    found: set[str] = set()
    waiting = [short]
    while waiting:
        new = desired.steps[waiting.pop()]["after"].keys() - found
        found |= new
        waiting += [it for it in new if it in desired.steps]
    return found


def after_donors(desired: Desired, state: State) -> dict[str, dict[str, str]]:
    """What each service waits for: its dependencies, and the donors of its volumes."""
    needs = {short: dict(step["after"]) for short, step in desired.steps.items()}
    givers = {volume: files.donor.service for volume, files in state.volume_files.items() if files.donor}
    for volume, donor in givers.items():
        for short in (it for it in users_of(volume, desired) if it not in givers.values()):
            needs[short][donor] = "healthy"
    return needs


def completed(short: str, mount: Json, desired: Desired, state: State, options: Options) -> Json:
    """Content gets its image. A volume keeps what it began with, because another machine may lack the folder."""
    if mount["type"] == CONTENT:
        return {**mount, "source": _image(mount["source"], state)}
    if not is_data(mount):
        return mount
    present = (it for it in mounts_in(state.spec(short)) if it["Target"] == mount["target"])
    before = next((labels_on(it) for it in present if it.get("Source") == mount["source"]), {})
    labels = {name: before[name] for name in (OWNER, FOLDER) if name in before} | mount["labels"]
    files = state.volume_files.get(mount["source"], VolumeFiles())
    if files.donor and (files.donor.service, cleaned(files.donor.target)) == (short, cleaned(mount["target"])):
        labels[FOLDER] = cleaned(mount["target"])
    digest = labels.pop(FILES, "")
    if digest and state.level >= MERGE_LEVEL:
        labels[FILES] = NO_FILES if digest == NO_FILES else _image(digest, state)
    if files.is_due:
        labels[ORDER] = order_for(files, _choices(labels[PATH], options) if files.conflicts else [])
    elif ORDER in before and version_of(before.get(FILES, "")) == version_of(labels.get(FILES, "")):
        labels[ORDER] = before[ORDER]
    return {**mount, "labels": labels}


def _image(digest: str, state: State) -> str:
    name, built = f"{repository_of(state.stack)}:{digest}", state.built.get(digest)
    return f"{name}@{built['Id']}" if built else name


def order_for(files: VolumeFiles, choices: list[tuple[str, str]]) -> str:
    """The value of the label ORDER."""
    takeover = [("base", files.donor.image), ("donor", files.donor.task)] if files.donor else []
    return urlencode([("after", files.revision), *choices, *(("released", it) for it in files.released), *takeover])


def _rooted(path: str) -> str:
    """An absolute form of a project's path, so that paths outside the project compare too."""
    return posixpath.normpath(posixpath.join("/project" * 64, path))


def _choices(folder: str, options: Options) -> list[tuple[str, str]]:
    """The user's choices that concern a folder: each side with a path of a listing, or with "." for all."""
    found: dict[str, str] = {}
    given = [("task", it) for it in options.keep_task] + [("project", it) for it in options.keep_project]
    for side, path in sorted(given, key=lambda it: len(_rooted(it[1]))):  # the closer one wins
        relative = posixpath.relpath(_rooted(path), _rooted(folder))
        if set(relative.split("/")) == {".."}:
            found["."] = side
        elif relative.partition("/")[0] != "..":
            found[quote(os.fsencode(relative))] = side
    return [(side, path) for path, side in found.items()]


def _winner(path: str, choices: list[tuple[str, str]]) -> str:
    sides = {place: side for side, place in choices}
    return sides.get(_closest(path, sides), "")


def _named(folder: str, path: str) -> str:
    return shown(posixpath.normpath(f"{folder}/{unquote_to_bytes(path).decode(errors='replace')}"))


def _listed(folder: str, paths: list[str]) -> str:
    """All of them, because a choice for their folder covers each one."""
    return ", ".join(_named(folder, it) for it in paths)


def _both_changed(folder: str, paths: list[str], has_base: bool = True) -> str:
    path = shlex.quote(_named(folder, paths[0]))
    fact = "a task and the project have both changed" if has_base else "the volume and the project both have their own"
    return (
        f"{fact} {_listed(folder, paths)}. Choose a side for each file, or for a "
        f"folder around it: deploy with `--keep-task {path}` or `--keep-project {path}` (keep_task and keep_project in "
        f"Ansible). `swarm exec` shows the task's version."
    )


def review(desired: Desired, state: State, options: Options, plan: Plan) -> None:
    """Add the conflicts, and what the user's choices do."""
    merged = [it for it in desired.folders if it["kind"] == MERGED]
    plan.refusals += _wrong_choices(merged, options)
    for folder in merged:
        path, files = folder["path"], state.volume_files.get(folder["volume"], VolumeFiles())
        if files.error and _is_changed(folder, desired, state):
            text = f"cannot compare {shown(path)} with volume {folder['volume']}: {files.error}"
            plan.refusals.append(f"{folder['place']}: {text}")
        choices, has_base = _choices(path, options), files.version != NO_FILES or files.donor is not None
        sides = {
            side: [it for it in files.conflicts if _winner(it, choices) == side] for side in ("", "task", "project")
        }
        if sides[""]:
            plan.refusals.append(f"{folder['place']}: {_both_changed(path, sides[''], has_base)}")
        plan.notes += _summary(path, files)
        if sides["task"]:
            plan.notes.append(f"The task's version stays: {_listed(path, sides['task'])}.")
        if sides["project"]:
            plan.refusals += _unknown_exceptions(folder, files, choices)
            plan.notes.append(f"The project's version replaces the task's: {_listed(path, sides['project'])}.")
    for volume, files in state.volume_files.items():
        if files.donor:
            donor = files.donor
            plan.notes.append(f"Volume {volume} takes over {donor.target} of {donor.service}'s task {donor.task}.")


def _summary(folder: str, files: VolumeFiles) -> Iterator[str]:
    for verb, paths in (("adds or updates", files.changed), ("removes", files.removed)):
        more = f" and {len(paths) - MOST_NAMED} more" if len(paths) > MOST_NAMED else ""
        if paths:
            yield f"The deployment {verb} {_listed(folder, paths[:MOST_NAMED])}{more}."
    if files.released:
        yield f"The volume keeps what it has of {_listed(folder, files.released)}, which no longer travels."


def _unknown_exceptions(folder: ProjectFolder, files: VolumeFiles, choices: list[tuple[str, str]]) -> Iterator[str]:
    """After a typo in a path to keep, the choice for the folder around it would replace that file."""
    for place in (place for side, place in choices if side == "task" and place not in (".", *folder["listing"])):
        if not any(_closest(path, [place]) for path in files.conflicts):
            name = _named(folder["path"], place)
            yield f"{name} is not in the project and has no conflict; correct or remove that --keep-task"


def _wrong_choices(merged: list[ProjectFolder], options: Options) -> Iterator[str]:
    for path in set(map(_rooted, options.keep_task)) & set(map(_rooted, options.keep_project)):
        yield f"{shown(posixpath.relpath(path, _rooted('.')))} cannot keep both the task's version and the project's"
    known = ", ".join(shown(it["path"]) for it in merged) or "none"
    for path in (*options.keep_task, *options.keep_project):
        if not path.strip() or not any(_choices(it["path"], Options(keep_task=(path,))) for it in merged):
            yield f"{path!r} is in no merged folder. Write it as in the compose file, which has {known}."


def _is_changed(folder: ProjectFolder, desired: Desired, state: State) -> bool:
    """Whether a service gets other files than it has been given."""
    for short in users_of(folder["volume"], desired):
        given = [labels_on(it) for it in mounts_in(state.spec(short)) if it.get("Source") == folder["volume"]]
        if not given or any(version_of(it.get(FILES, "")) != folder["digest"] for it in given):
            return True
    return False


def wanted_versions(specs: list[Json]) -> dict[str, tuple[str, str]]:
    """By volume: the folder's path, and the digest of the files that these specs bring."""
    mounts = [(it["Source"], labels_on(it)) for spec in specs for it in mounts_in(spec) if FILES in labels_on(it)]
    return {volume: (labels.get(PATH, "."), version_of(labels[FILES])) for volume, labels in mounts}


def shortfalls(wanted: Mapping[str, tuple[str, str]], state: State) -> Iterator[str]:
    """After a rollout: the files that have not arrived, as when a task has changed one while it stopped."""
    started = [{"TaskTemplate": it["Spec"]} for it in state.tasks if it["Status"]["State"] in ("running", "complete")]
    for volume, (path, digest) in wanted.items():
        files = state.volume_files.get(volume)
        if files is None or not any(wanted_versions([spec]).get(volume) == (path, digest) for spec in started):
            continue  # no task has started yet, as with a scheduled job
        if files.error:
            yield f"cannot check that the files of {shown(path)} are in volume {volume}: {files.error}"
        elif files.version != digest:
            yield f"volume {volume} has other files of {shown(path)} than these; deploy again"
        elif files.conflicts:
            yield f"volume {volume} keeps the task's version, because {_both_changed(path, files.conflicts)}"
