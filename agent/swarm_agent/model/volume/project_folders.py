"""The mounts that stand for folders of a Compose project.

*Content* is a mount of type `content`. Its source is an image that has the files below /content, and each task gets
a copy of its own. *Data* is a mount of a volume with the label `swarm.volumes.path`. As with a bind mount, its subpath
is created if it is missing. Data may be *merged* (merged_folders.py).
"""

from __future__ import annotations

from swarm_agent.model.specs import Mount, TaskSpec

from .merged_folders import files_of, is_merged

CONTENT = "content"
CONTENT_ROOT = "/content"

PATH = "swarm.volumes.path"
"""The folder's path in the project."""

OWNER = "swarm.volumes.owner"
"""UID:GID:MODE for a data folder that still belongs to root."""

MAX_WRITTEN = 5
"""How many of the files that a task wrote to its content its status names."""


def content_mounts(spec: TaskSpec) -> list[Mount]:
    return [it for it in spec.container.mounts if it.type == CONTENT]


def is_data(mount: Mount) -> bool:
    return mount.type == "volume" and mount.volume_options is not None and PATH in mount.volume_options.labels


def folder_images(spec: TaskSpec) -> list[str]:
    """The images with the files of a task's content and merged folders."""
    merged = [files_of(mount) for mount in spec.container.mounts if is_merged(mount)]
    return [*(mount.source for mount in content_mounts(spec)), *filter(None, merged)]


def images_of(spec: TaskSpec) -> list[str]:
    """All images that a task needs: its own, and then those of its folders."""
    own = [spec.container_spec.image] if spec.container_spec is not None else []
    return list(dict.fromkeys([*own, *folder_images(spec)]))
