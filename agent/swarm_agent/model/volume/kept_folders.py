"""Kept folders: folders that would be anonymous volumes, and that a deployment gives managed volumes of their own.

Such a mount has the volume label `swarm.volumes.folder`, whose value is the folder. The label changes four things:

* The new volume takes over the anonymous volume, or the copy of content, that the slot's last task had there.
* A rollback keeps the mount, because the data is no longer anywhere else.
* A backup of the folder above it includes it.
* A service's dump belongs to its named volume, if it has one.
"""

from __future__ import annotations

from swarm_agent.model.specs import Mount, TaskSpec
from swarm_client.rules.folders import clean_path

from .project_folders import CONTENT
from .volume_labels import local_mounts

FOLDER = "swarm.volumes.folder"


def is_kept(mount: Mount) -> bool:
    return mount.volume_options is not None and FOLDER in mount.volume_options.labels


def kept_mounts(spec: TaskSpec) -> list[Mount]:
    return list(filter(is_kept, local_mounts(spec)))


def is_anonymous(mount: Mount) -> bool:
    return mount.type == "volume" and not mount.source


def covers(spec: TaskSpec, folder: str) -> bool:
    """Whether the spec mounts something at exactly this folder that is not the task's own. Only that replaces an
    image's VOLUME."""
    return any(
        clean_path(mount.target) == clean_path(folder) and not _goes_with_its_task(mount)
        for mount in spec.container.mounts
    )


def _goes_with_its_task(mount: Mount) -> bool:
    return is_anonymous(mount) or (mount.type == CONTENT and not mount.read_only)
