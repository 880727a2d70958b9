# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The folders of a project in the cluster: which kind each was deployed as, and what the user must know. No I/O.

*Data* is a managed volume whose name spells the folder's path. The volume outlasts the stack, and so does the kind.
*Content* is an image, of which each task gets a copy. plugin_utils/compose/folder_kinds.py chooses between them.
"""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Iterator

from ansible_collections.swarm.cluster.plugins.module_utils.patch import read

from .changes import Plan
from .desired import Desired, Json, ProjectFolder
from .images import repository_of
from .state import LEVEL, State, mounts_in

DATA, CONTENT = "data", "content"
KIND_LABELS = {"swarm.volumes.data": DATA, "swarm.volumes.content": CONTENT}
"""On a service: paths in its container, with commas between them."""
PATH, OWNER = "swarm.volumes.path", "swarm.volumes.owner"
"""On a mount: the folder in the project, and the UID:GID:MODE that it begins with."""


def volume_of(stack: str, path: str) -> str:
    """A slash becomes a dot. A byte that a name cannot have, or a dot, becomes two dots and its number."""
    escaped = re.sub(rb"[^a-zA-Z0-9_/-]", lambda found: b"..%02x" % ord(found[0]), os.fsencode(path))
    return f"{stack}.{escaped.decode().replace('/', '.')}"


def path_of(stack: str, volume: str) -> str:
    """The reverse of `volume_of`; "" for another volume."""
    spelled = volume.removeprefix(f"{stack}.").encode()
    path = re.sub(rb"\.\.([0-9a-f]{2})|\.", lambda found: bytes([int(found[1], 16)]) if found[1] else b"/", spelled)
    return os.fsdecode(path) if volume_of(stack, os.fsdecode(path)) == volume else ""


def shown(path: str) -> str:
    """A folder as a compose file writes it."""
    return path if path.partition("/")[0] in (".", "..", "~") else f"./{path}"


def is_data(mount: Json) -> bool:
    """Whether a translated mount is a data folder."""
    return mount["type"] == "volume" and PATH in mount.get("labels", {})


def _labels(mount: Json) -> Json:
    return dict(read(mount, "VolumeOptions.Labels") or {})


def deployed_kinds(state: State) -> dict[str, str]:
    """The kind of each folder that the cluster has, by path."""
    kinds = {path: DATA for volume in state.volumes if (path := path_of(state.stack, volume["Name"]))}
    mounts = [it for service in state.services.values() for it in mounts_in(service["Spec"]) if PATH in _labels(it)]
    kinds.update({_labels(mount)[PATH]: CONTENT for mount in mounts if mount["Type"] == CONTENT})
    return kinds | {_labels(mount)[PATH]: DATA for mount in mounts if mount["Type"] != CONTENT}


def completed(mount: Json, current: Json | None, state: State) -> Json:
    """Content gets its image. Data keeps its first owner, because another machine may lack the folder."""
    if mount["type"] == CONTENT:
        name, built = f"{repository_of(state.stack)}:{mount['source']}", state.built.get(mount["source"])
        return {**mount, "source": f"{name}@{built['Id']}" if built else name}
    before = next((_labels(it) for it in mounts_in(current) if it["Target"] == mount["target"]), {})
    return (
        {**mount, "labels": {OWNER: before[OWNER], **mount["labels"]}} if is_data(mount) and OWNER in before else mount
    )


def review(desired: Desired, state: State, plan: Plan) -> None:
    """Add what the user must know about the folders."""
    deployed = deployed_kinds(state)
    for folder in desired.folders:
        path, place = shown(folder["path"]), folder["place"]
        if state.level < LEVEL:
            plan.refusals.append(f"{place}: {path} needs feature level {LEVEL}; upgrade all hosts first")
        elif deployed.get(folder["path"], folder["kind"]) != folder["kind"] and not folder["labelled"]:
            plan.refusals.append(f"{place}: another deployment has just given {path} another kind; deploy again")
        if folder["kind"] == DATA and deployed.get(folder["path"]) != DATA:
            plan.new_data.append(folder)
        plan.notes += _notes(folder, is_new=folder in plan.new_data)
    plan.warnings += _left_behind(desired, state)


def _notes(folder: ProjectFolder, is_new: bool) -> Iterator[str]:
    path, volume = shown(folder["path"]), folder["volume"]
    if folder["kind"] == CONTENT and folder["writers"]:
        yield (
            f"{path} is content: each task gets its own copy, and what {', '.join(folder['writers'])} writes there is "
            f"lost when the task is replaced. Add :ro, or mount a volume where writes must last."
        )
    if folder["kind"] == DATA and folder["has_files"]:
        yield f"{path} is data: its files on this machine stay here, and the tasks use volume {volume}."
    if folder["kind"] == DATA and folder["has_files"] and is_new:
        quoted = f"~/{shlex.quote(path[2:])}" if path.startswith("~/") else shlex.quote(path)
        yield f"To import them, run: swarm volume import {volume} {quoted}"


def _left_behind(desired: Desired, state: State) -> Iterator[str]:
    mounted = {mount.get("source") for given in desired.services.values() for mount in given["mounts"]}
    resting = set(map(desired.full, desired.inactive))
    for volume in (it for it in state.volumes if it["Name"] not in mounted and resting.isdisjoint(it["Services"])):
        if path := path_of(state.stack, name := volume["Name"]):
            yield (
                f"volume {name} has the data of {shown(path)}, but the files no longer mount it. To use it, declare a "
                f"volume with that name. To delete it, run `swarm volume rm {name}`."
            )
    for short, given in desired.services.items():
        before = {it["Target"]: it.get("Source") for it in mounts_in(state.spec(short)) if PATH not in _labels(it)}
        for mount in given["mounts"]:
            if PATH in mount.get("labels", {}) and (old := before.get(mount["target"])) and old != mount["source"]:
                yield desired.at(short, "Mounts", f"{mount['target']} will no longer have the data of {old}")
