"""Kept folders: folders that would be anonymous volumes, and that a deployment gives managed volumes of their own.

Such a mount has the volume label `swarm.volumes.folder`, whose value is the folder. The label changes four things:

* The new volume takes over the anonymous volume, or the copy of content, that the slot's last task had there.
* A rollback keeps the mount, because the data is no longer anywhere else.
* A backup of the folder above it includes it.
* A service's dump belongs to its named volume, if it has one.
"""

from __future__ import annotations

import posixpath
from collections.abc import Mapping

from swarm_agent.model.specs import Mount, TaskSpec

from .project_folders import CONTENT
from .volume_labels import local_mounts

FOLDER = "swarm.volumes.folder"

SCRATCH = "swarm.volumes.scratch"
"""On a service: the folders whose data need not last, with commas between them, or "all"."""


def is_kept(mount: Mount) -> bool:
    return mount.volume_options is not None and FOLDER in mount.volume_options.labels


def kept_mounts(spec: TaskSpec) -> list[Mount]:
    return list(filter(is_kept, local_mounts(spec)))


def cleaned(path: str) -> str:
    """A path in a container as the engine understands it."""
    return posixpath.normpath("/" + path.lstrip("/"))


def is_inside(path: str, folder: str) -> bool:
    return f"{cleaned(path)}/".startswith(f"{cleaned(folder).rstrip('/')}/")


def is_anonymous(mount: Mount) -> bool:
    return mount.type == "volume" and not mount.source


def covers(spec: TaskSpec, folder: str) -> bool:
    """Whether the spec mounts something at exactly this folder that is not the task's own. Only that replaces an
    image's VOLUME."""
    return any(
        cleaned(mount.target) == cleaned(folder) and not _goes_with_its_task(mount) for mount in spec.container.mounts
    )


def _goes_with_its_task(mount: Mount) -> bool:
    return is_anonymous(mount) or (mount.type == CONTENT and not mount.read_only)


def is_scratch(labels: Mapping[str, str], folder: str) -> bool:
    return "all" in _scratch(labels) or cleaned(folder) in map(cleaned, _scratch(labels))


def is_in_scratch(labels: Mapping[str, str], file: str) -> bool:
    return any(word == "all" or is_inside(file, word) for word in _scratch(labels))


def _scratch(labels: Mapping[str, str]) -> list[str]:
    return [word.strip() for word in labels.get(SCRATCH, "").split(",") if word.strip()]
