"""Finds what a task inherits from the Compose container that it replaces, besides the data. No I/O."""

from __future__ import annotations

import posixpath
import stat
from collections.abc import Iterator

from ...api.answers import Json
from ...api.parts import container_of
from ...api.schema import ServiceSpec
from ...resources.patch import read
from ...resources.service_values import mode_of
from ...rules.findings import Finding
from ...rules.words import join_names
from ..changes import Plan
from ..data.storage import ON_HOST, read_fixed_host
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


def place_beside_files(
    container: Container, own: OwnFiles, spec: ServiceSpec, project: Project, is_only_host: bool
) -> Iterator[Finding]:
    """Keep the planned service on the host that can give it the container's own files, and say what becomes of them."""
    service, host = container.service, read_fixed_host(spec)
    subject, fact = f"{service}:{own.paths[0]}", f"{container.name} has {join_names(own.paths)} outside its mounts"
    if host not in ("", project.hostname) or mode_of(spec) != "replicated":
        remedy = "Save the data with `docker cp`, and mount a volume for it."
        left = Finding(LEFT, subject, f"{fact}, which the tasks of {service} would not get", remedy)
        yield left if own.is_data else left.to_warning()
        return
    if not host and not is_only_host:
        placement = spec["TaskTemplate"].setdefault("Placement", {})
        placement["Constraints"] = [*(placement.get("Constraints") or ()), ON_HOST + project.hostname]
    stay = "" if host or is_only_host else f", and stays on {project.hostname} until the next deployment"
    risk = "As under Compose, the next change of the service drops it, so data needs a volume."
    yield Finding(LEFT, subject, fact, f"Its task gets a copy{stay}. {risk}").to_warning()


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
