"""Finds what a task inherits from the Compose container that it replaces, besides the data. No I/O."""

from __future__ import annotations

import posixpath
import stat

from ...api.answers import Json
from ...api.parts import container_of
from ...resources.patch import read
from ...resources.service_values import mode_of
from ..changes import Plan
from ..state import FileOwner
from .mounts import find_slot, find_successors
from .project import Container, Project


def collect_private_files(project: Project) -> dict[str, dict[str, FileOwner]]:
    """Return the owners of the files that not everybody may read on the server, by service and target."""
    found: dict[str, dict[str, FileOwner]] = {}
    for container in project.containers:
        private = {path: owner for path, owner in container.permissions.items() if not owner[2] & stat.S_IROTH}
        found.setdefault(container.service, {}).update(private)
    return found


def list_host_names(project: Project, plan: Plan) -> list[Json]:
    """Return the containers' names with their tasks' data, as the agent's api/host_names.py takes them."""
    names: list[Json] = []
    for container in project.containers:
        if sources := _list_written(container, project, plan):
            is_replicated = mode_of(plan.services[container.service].spec) == "replicated"
            slot = find_slot(container, project) if is_replicated else 0
            hostname = container.inspected["Config"]["Hostname"]
            names.append({"Service": container.service, "Slot": slot, "Hostname": hostname, "Sources": sources})
    return names


def _list_written(container: Container, project: Project, plan: Plan) -> list[str]:
    """Return the data of a container's task, unless the task gets its name from elsewhere."""
    mounts = find_successors(container, project, plan).values()
    if not mounts or read(container.inspected, "HostConfig.NetworkMode") == "host":
        return []
    if container_of(plan.services[container.service].spec).get("Hostname"):
        return []
    writable = (it for it in mounts if it.get("Type") in ("volume", "bind") and not it.get("ReadOnly"))
    return [posixpath.normpath(it["Source"]) for it in writable if it["Source"] and "{{" not in it["Source"]]
