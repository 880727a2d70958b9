"""Finds the anonymous volumes that go with a task. Only its container tells those of the image's VOLUME."""

from __future__ import annotations

import re

from ...api.answers import Json
from ...api.client import Client
from ...resources.patch import labels_of
from .kept_folders import SCRATCH, cleaned
from .writes import mounts_of


def anonymous_folders(client: Client, service: Json, task: Json) -> list[str]:
    """The writable ones of a running task, without the service's scratch. Raises ClientError."""
    scratch = {it.strip().rstrip("/") for it in labels_of(service).get(SCRATCH, "").split(",")}
    named = {cleaned(it["Target"]) for it in mounts_of(task["Spec"]) if it.get("Source")}  # or content
    found = []
    for mount in client.get(f"/containers/{task['ID']}/json").get("Mounts") or ():
        is_anonymous = re.fullmatch(r"[0-9a-f]{64}", mount.get("Name", "")) and mount["Destination"] not in named
        if is_anonymous and mount.get("RW", True) and scratch.isdisjoint({"all", mount["Destination"]}):
            found.append(mount["Destination"])
    return found
