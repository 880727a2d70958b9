"""Finds the local data of services that is no managed volume: plain volumes, and labelled paths of the hosts. Pure.

Such data does not move, so each host that runs a task has a `HostFolder` of its own.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import PurePosixPath

from swarm_agent.manager.predicates import is_live, node_is_lost
from swarm_agent.model.backup.backups import BackupPlan, BackupState, HostFolder, mark_member
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.service.runs import stack_in
from swarm_agent.model.specs import Mount
from swarm_agent.model.volume import volume_labels
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.view import Reader

_LONGEST_STEM = 150  # characters of a folder's name before that of its host


def read_bound_path(mount: Mount) -> str:
    """Return the host's path of a bind mount, or of a volume whose options bind it to one; otherwise ""."""
    driver = mount.volume_options.driver_config if mount.volume_options is not None else None
    if mount.type == "bind":
        return mount.source
    if driver is None or driver.name not in ("", "local") or not mount.source:
        return ""
    is_bound = not {"bind", "rbind"}.isdisjoint(driver.options.get("o", "").split(","))
    device = driver.options.get("device", "")
    return device if is_bound and device.startswith("/") else ""


def _is_data(path: str) -> bool:
    is_system = volume_labels.is_on_every_host(path) or PurePosixPath("/var/lib/docker").is_relative_to(path)
    return bool(path) and not is_system


def list_folder_mounts(service: Service, plan: BackupPlan) -> list[Mount]:
    """Return the writable mounts that the plan asks for, unless the service has them as managed volumes."""
    spec, found = service.spec, []
    plain = [] if volume_labels.is_managed(spec.labels) else volume_labels.local_mounts(spec.task_template)
    for mount in (it for it in spec.task_template.container.mounts if not it.read_only):
        is_local_volume = mount in plain or (mount.type == "volume" and _is_data(read_bound_path(mount)))
        is_listed = not plan.targets or mount.target in plan.targets or bool(plan.command)
        if plan.lists_path(mount.target) if mount.type == "bind" else is_local_volume and is_listed:
            found.append(mount)
    return found


def list_folders(view: Reader, service: Service, mount: Mount) -> Iterator[HostFolder]:
    """Yield a mount's data on each host with a task. While a task lacks a host, the last folders count too."""
    stack, tasks = stack_in(service.spec.labels), [it for it in view.find(Task, service_id=service.id) if is_live(it)]
    known = [state.folder for state in view.find(BackupState, folder=f"/{stack}") if state.folder is not None]
    path = str(PurePosixPath(read_bound_path(mount))) if read_bound_path(mount) else ""
    volumes = set()
    for task in tasks or [Task(slot=1)]:
        volume = volume_labels.name_of(mount, service.spec.name, task.slot) if mount.type == "volume" else ""
        if (mount.type == "volume" and not volume) or "{{" in path or view.find(Volume, volume=volume):
            continue
        volumes.add(volume)
        if (node := view.get(Node, task.node_id)) is not None:
            folder = _describe_folder(stack, volume, path, node)
            if task.container_id or any(it.name == folder.name for it in known):  # else it may not exist yet
                yield folder
    if not tasks or not all(task.node_id for task in tasks):
        last = (it for it in known if not it.is_left and not node_is_lost(view.get(Node, it.node_id)))
        yield from (folder for folder in last if folder.volume in volumes and folder.path == path)


def _describe_folder(stack: str, volume: str, path: str, node: Node) -> HostFolder:
    host = node.description.hostname
    stem = volume or f"{stack or 'host'}_{PurePosixPath(path).name[:40]}-{mark_member(path)}"
    name = re.sub(r"[^a-zA-Z0-9_.-]", "-", f"{stem[:_LONGEST_STEM]}.{host[:64]}")
    return HostFolder(name=name, stack=stack, volume=volume, path=path, hostname=host, node_id=node.id)
