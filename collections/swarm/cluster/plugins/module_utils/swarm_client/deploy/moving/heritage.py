"""Finds what a task inherits from the Compose container that it replaces, besides the data. No I/O."""

from __future__ import annotations

import posixpath
import stat

from ...api.answers import Json
from ...api.parts import container_of
from ...resources.patch import read
from ...resources.service_values import mode_of
from ...rules.findings import Finding
from ...rules.words import join_names
from ..changes import Plan
from ..data.storage import read_fixed_host
from ..state import FileOwner
from .checks import LEFT
from .mounts import find_slot, find_successors
from .project import Container, OwnFiles, Project


def collect_private_files(project: Project) -> dict[str, dict[str, FileOwner]]:
    """Return the owners of the files that not everybody may read on the server, by service and target."""
    found: dict[str, dict[str, FileOwner]] = {}
    for container in project.containers:
        private = {path: owner for path, owner in container.permissions.items() if not owner[2] & stat.S_IROTH}
        found.setdefault(container.service, {}).update(private)
    return found


def place_beside_files(container: Container, own: OwnFiles, plan: Plan, project: Project, is_only_host: bool) -> None:
    """Let the service begin on the host that has the container's own files, and say what becomes of them."""
    service, change = container.service, plan.services[container.service]
    subject, fact = f"{service}:{own.paths[0]}", f"{container.name} has {join_names(own.paths)} outside its mounts"
    has_constraints = bool(read(change.spec, "TaskTemplate.Placement.Constraints"))
    may_be_elsewhere = has_constraints and read_fixed_host(change.spec) != project.hostname and not is_only_host
    if may_be_elsewhere or mode_of(change.spec) != "replicated":
        remedy = "Save the data with `docker cp`, and mount a volume for it."
        left = Finding(LEFT, subject, f"{fact}, which the tasks of {service} may not get", remedy)
        plan.findings.append(left if own.is_data else left.to_warning())
        return
    plan.first_nodes[change.name] = project.node
    risk = "As under Compose, the next change of the service drops it, so data needs a volume."
    plan.warn(LEFT, subject, f"{fact}. Its task gets a copy. {risk}")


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
