"""Finds the anonymous volumes that are deleted with a task. Only its container shows those of the image's VOLUME."""

from __future__ import annotations

import re

from ...api.answers import Json
from ...api.client import Client
from ...api.parts import labels_of
from ...api.schema import Service, Task
from ...rules.folders import clean_path, is_scratch
from .writes import list_task_mounts


def is_anonymous(mount: Json) -> bool:
    """Return whether a container's volume has a name like those that the engine gives."""
    return bool(re.fullmatch(r"[0-9a-f]{64}", mount.get("Name", "")))


def list_anonymous_folders(client: Client, service: Service, task: Task) -> list[str]:
    """Return the paths of a running task's writable anonymous volumes, except scratch folders. Raises ClientError."""
    named = {clean_path(it["Target"]) for it in list_task_mounts(task["Spec"]) if it.get("Source")}  # or content
    found = []
    for mount in client.get(f"/containers/{task['ID']}/json").get("Mounts") or ():
        is_unnamed = is_anonymous(mount) and mount["Destination"] not in named
        if is_unnamed and mount.get("RW", True) and not is_scratch(labels_of(service), mount["Destination"]):
            found.append(mount["Destination"])
    return found
