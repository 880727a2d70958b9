"""Decides what becomes of the data in each mount of the Compose containers. No I/O.

A mount's successor is what the same service mounts at the same path in the stack. If both have one source, the data
stays in place. If the successor is another volume, it gets a copy. All other data stays behind.
"""

from __future__ import annotations

import base64
import posixpath
from collections.abc import Iterator
from dataclasses import dataclass, field

from ...api.answers import Json
from ...api.parts import labels_of, replicas_of, volume_options_of
from ...api.schema import Mount, ServiceSpec
from ...resources.service_values import mode_of
from ...resources.stack_successors import is_system_path
from ...rules.folders import clean_path, is_in_scratch, is_inside
from ..changes import Plan
from ..data.anonymous_volumes import is_anonymous
from ..data.project_folders import PATH, read_mount_labels
from ..data.storage import read_fixed_host
from ..desired import EMPTY, Desired
from ..state import SLOT, list_mounts
from .project import Container, Files, Project, name_source


@dataclass(frozen=True)
class LeftMount:
    """A mount whose data the stack would not have."""

    service: str
    target: str
    source: str
    reason: str


@dataclass
class DataPlan:
    """A source is a volume's name or a path of the host."""

    copies: dict[str, str] = field(default_factory=dict)  # the source of each volume that gets a copy
    in_place: set[str] = field(default_factory=set)  # the sources that the stack mounts too
    left: list[LeftMount] = field(default_factory=list)


def is_part_of(source: str, other: str) -> bool:
    """Return whether a source is the other one, or a path below it."""
    return source == other or (source.startswith("/") and other.startswith("/") and is_inside(source, other))


def list_sent_files(desired: Desired) -> dict[str, dict[str, Files]]:
    """Return the files that travel as secrets and configs, by service and by the target of the mount they replace."""
    found = {}
    for short, given in desired.services.items():
        files = dict(_list_blobs(given, desired))
        folders = [clean_path(it["target"]) for it in given["mounts"] if it["type"] == "tmpfs"]  # they lie on one
        groups = {top: {it: files[it] for it in files if is_inside(it, top)} for top in (*files, *folders)}
        found[short] = {target: group for target, group in groups.items() if group}
    return found


def _list_blobs(given: Json, desired: Desired) -> Iterator[tuple[str, bytes]]:
    for kind, folder in (("secrets", "/run/secrets"), ("configs", "/")):
        for entry in given.get(kind) or ():
            if encoded := desired.contents.get(f"{kind}/{entry['key']}"):
                content = base64.b64decode(encoded)
                target = clean_path(posixpath.join(folder, entry.get("target") or entry["key"]))
                yield target, b"" if content == EMPTY else content


def plan_data(project: Project, desired: Desired, plan: Plan, is_only_host: bool) -> DataPlan:
    """Return the fate of each mount. `plan` creates all services of the stack."""
    mounts = [(container, mount) for container in project.containers for mount in container.mounts]
    successors = {container.id: find_successors(container, project, plan) for container in project.containers}
    mounted = {_read_source(it) for change in plan.services.values() for it in list_mounts(change.spec)}
    data = DataPlan(in_place=mounted & {name_source(mount) for _container, mount in mounts})
    for container, mount in mounts:
        successor = successors[container.id].get(mount["Destination"], {})
        if (source := _find_copy_source(mount, successor)) and successor["Source"] not in data.in_place:
            data.copies.setdefault(successor["Source"], source)
    files = list_sent_files(desired)
    for container, mount in mounts:
        service, target, source = container.service, mount["Destination"], name_source(mount)
        spec = plan.services[service].spec if service in plan.services else {}
        if target in files.get(service, {}) or _is_temporary(mount, spec):  # checks.py compares the files
            continue
        successor = successors[container.id].get(target, {})
        if _read_source(successor) == source:
            is_tied = is_only_host or source in plan.volumes or read_fixed_host(spec) == project.hostname
            is_remote = mount.get("Driver", "local") != "local" or volume_options_of(successor).get("DriverConfig")
            reason = "" if is_tied or is_remote or not mount["RW"] else "the service may run on another host"
        else:
            reason = _explain_absence(mount, successor, data)
        if reason:
            data.left.append(LeftMount(service, target, source, reason))
        data.left += _find_hidden_folders(container, mount, successors[container.id], data)
    return data


def _read_source(successor: Mount) -> str:
    return posixpath.normpath(successor["Source"]) if successor.get("Source") else ""


def find_slot(container: Container, project: Project) -> int:
    """Return the slot of the task that replaces a container. Compose's numbers may have gaps."""
    replicas = project.list_containers(container.service)
    return sorted(replicas, key=lambda it: it.read_label("container-number").zfill(9)).index(container) + 1


def find_successors(container: Container, project: Project, plan: Plan) -> dict[str, Mount]:
    """Return the mounts of the task that replaces a container, by target."""
    if container.service not in plan.services:
        return {}
    spec = plan.services[container.service].spec
    slot = find_slot(container, project)
    has_task = slot <= (replicas_of(spec) or 1)
    mounts = [it for it in list_mounts(spec) if has_task or not SLOT.search(it.get("Source", ""))]
    return {clean_path(it["Target"]): {**it, "Source": SLOT.sub(str(slot), it.get("Source", ""))} for it in mounts}


def _find_copy_source(mount: Json, successor: Mount) -> str:
    """Return what the successor's whole volume must be a copy of; "" if it cannot get one."""
    name, driver = successor.get("Source", ""), volume_options_of(successor).get("DriverConfig") or {}
    is_plain = driver.get("Name", "") in ("", "local") and not driver.get("Options")
    if successor.get("Type") != "volume" or not name or "{{" in name or not is_plain:
        return ""
    source, subpath = name_source(mount), volume_options_of(successor).get("Subpath")
    if not subpath:
        return source
    return source.removesuffix(f"/{subpath}") if source.endswith(f"/{subpath}") else ""


def _is_temporary(mount: Json, spec: ServiceSpec) -> bool:
    if mount["Type"] == "bind":
        return is_system_path(mount["Source"])
    if not spec or not is_anonymous(mount):
        return False
    return mode_of(spec).endswith("-job") or is_in_scratch(labels_of(spec), mount["Destination"])


def _explain_absence(mount: Json, successor: Mount, data: DataPlan) -> str:
    """Return why the stack lacks the data of a mount that it does not take as it is; "" if it has the data."""
    if successor.get("Type") in ("volume", "bind") and successor["Source"]:
        is_copied = data.copies.get(successor["Source"]) == _find_copy_source(mount, successor)
        return "" if is_copied else f"the service mounts {successor['Source']} there, which cannot get a copy of it"
    if successor:
        return "the service has only this machine's files there, or an empty folder"
    is_elsewhere = any(is_part_of(name_source(mount), it) for it in {*data.in_place, *data.copies.values()} - {"/"})
    return "the stack does not mount it" if mount["RW"] and not is_elsewhere else ""


def _find_hidden_folders(
    container: Container, mount: Json, successors: dict[str, Mount], data: DataPlan
) -> Iterator[LeftMount]:
    """Yield the subfolders of a mount that get volumes of their own, although no container mounts them."""
    for target, successor in successors.items():
        is_empty = successor.get("Type") == "volume" and successor["Source"] not in {*data.copies, *data.in_place}
        is_below = target != mount["Destination"] and is_inside(target, mount["Destination"])
        if is_empty and is_below and PATH in read_mount_labels(successor):
            source = posixpath.join(name_source(mount), posixpath.relpath(target, mount["Destination"]))
            yield LeftMount(container.service, target, source, f"the new volume {successor['Source']} hides it")
