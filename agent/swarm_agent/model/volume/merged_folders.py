"""Merged folders: data folders (project_folders.py) into which a project's files are brought, as by `git pull`.

The mount's label FILES names an image like that of content. The host merges its files into the volume before a task
starts. So a deployment, a rollback and the first start after a restore all bring the files of their spec.

A *listing* describes files by path. A path is relative, and percent-encoded because a file's name may be any bytes.
An *entry* is MODE:CONTENT, with an octal mode. CONTENT is FOLDER, or `f` for a file or `l` for a link, followed by the
first 32 digits of the SHA-256 of its bytes or its target. The collection writes the same form.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated
from urllib.parse import parse_qs

import msgspec

from swarm_agent.model.base import Object, always
from swarm_agent.model.specs import Mount, TaskSpec

FILES = "swarm.volumes.files"
"""The image with the project's files, or NO_FILES."""
NO_FILES = "none"

ORDER = "swarm.volumes.files.order"
"""An `Order`, as a URL's query."""

FOLDER = "d"
Listing = dict[str, Annotated[str, msgspec.Meta(pattern=r"^[0-7]{1,3}:(d|[fl][0-9a-f]{32})$")]]


@dataclass(frozen=True, slots=True)
class Order:
    """What a deployment has decided. `task` and `project` are the paths below which that side wins a conflict.

    They count only while the volume has the revision `after`, so a user's consent never covers a later write.
    The files below the `released` paths have left the project, but stay as the task's.
    A new volume takes over the copy of content that the task `donor` has, and `base` is that content."""

    after: str = ""
    task: tuple[str, ...] = ()
    project: tuple[str, ...] = ()
    base: str = ""
    donor: str = ""
    released: tuple[str, ...] = ()


class FolderState(Object, frozen=True):
    """The project's files in a volume. `conflicts` are paths where they have not arrived, or would not."""

    files: str = always(str)  # the image that was merged last
    revision: str = always(str)
    conflicts: list[str] = always(list)
    changed: list[str] = always(list)  # of a preview: the files that it would add or update
    removed: list[str] = always(list)  # of a preview
    written: list[str] = always(list)  # on request: some paths that the project has not brought like that


def _labels(mount: Mount) -> dict[str, str]:
    return mount.volume_options.labels if mount.type == "volume" and mount.volume_options is not None else {}


def is_merged(mount: Mount) -> bool:
    return FILES in _labels(mount)


def files_of(mount: Mount) -> str:
    """The image; "" if the project has no files there."""
    image = _labels(mount).get(FILES, "")
    return "" if image == NO_FILES else image


def order_of(mount: Mount) -> Order:
    query = parse_qs(_labels(mount).get(ORDER, ""))
    after, base, donor = (query.get(key, [""])[0] for key in ("after", "base", "donor"))
    tasks = tuple(query.get("task", ()))
    projects = tuple(query.get("project", ()))
    released = tuple(query.get("released", ()))
    return Order(after, tasks, projects, base, donor, released)


def donors_of(spec: TaskSpec) -> set[str]:
    """The ids of the tasks whose copies the spec's volumes take over."""
    return {order_of(mount).donor for mount in spec.container.mounts if ORDER in _labels(mount)} - {""}


def request_of(mount: Mount) -> str:
    """All that a mount asks for, as one value."""
    return f"{files_of(mount)} {_labels(mount).get(ORDER, '')}"
