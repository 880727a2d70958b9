"""Warnings about data that the cluster does not protect, and about services whose volumes keep them from running.

A task *has left* its data if another host has a volume of its name that no task uses there. That ends when the volume
is removed from that host. The label `swarm.volumes=local` says that the data need not last, and ends all warnings.
"""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from swarm_agent.manager.orchestrator.tasks import is_waiting, may_run_on
from swarm_agent.manager.predicates import is_live, mode_of, occupies_node, still_stops
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.volume.kept_folders import covers
from swarm_agent.model.volume.volume_api import DataWarning
from swarm_agent.model.volume.volume_labels import (
    LABEL,
    LOCAL,
    MANAGED,
    SHARED,
    count_at_once,
    find_host_rule,
    is_managed,
    list_common_mounts,
    local_mounts,
    mounts_of,
)
from swarm_agent.model.volume.volumes import Volume, VolumeState
from swarm_agent.store.view import Reader
from swarm_client.rules.folders import SCRATCH, is_scratch

from .adoption import SHOWN
from .records import by_name, found_anywhere, found_on, hostname, names_of

_ADVICE = f"to keep the task with its data, label the service {LABEL}={MANAGED}"
_ADVICE_FOR_WRITERS = f"to give its replicas one volume on one host, label the service {LABEL}={SHARED}"


def _is_unprotected(service: Service) -> bool:
    """Whether the service has no label, and its tasks can change their node."""
    label = service.spec.labels.get(LABEL)
    return label != LOCAL and not is_managed(service.spec.labels) and not mode_of(service.spec).is_per_node


def _has_owner(volume: Volume | None) -> bool:
    return volume is not None and bool(volume.node_id)


def warnings_of(view: Reader, service: Service) -> list[DataWarning]:
    """Where the service's tasks have left data, and then where they would leave some."""
    if not local_mounts(service.spec.task_template):
        return []
    if not _is_unprotected(service):
        return list(_anonymous(view, service)) if is_managed(service.spec.labels) else []
    places: dict[str, set[str]] = {}
    for task in _placed(view, service):
        for name, mount in mounts_of(task).items():
            found = found_on(view, task.node_id, name)
            if not mount.read_only and not _has_owner(by_name(view, name)) and not (found and found.external):
                places.setdefault(name, set()).add(task.node_id)
    left = [it for name, nodes in sorted(places.items()) for it in _left(view, service, name, nodes)]
    return left + [
        _warning(view, service, name, node_id, f"would leave the data of volume {name} behind on {{}}; {_ADVICE}")
        for name, nodes in sorted(places.items())
        for node_id in sorted(nodes)
    ]


def _placed(view: Reader, service: Service) -> list[Task]:
    """The service's live tasks on nodes, without those that wait for a predecessor on another node."""
    tasks = view.find(Task, service_id=service.id)
    stopping = {task.slot: task.node_id for task in tasks if _still_stops(view, task)}
    placed = (task for task in tasks if is_live(task) and occupies_node(task))
    return [task for task in placed if not is_waiting(task) or stopping.get(task.slot) in (None, task.node_id)]


def _still_stops(view: Reader, task: Task) -> bool:
    return still_stops(task, view.get(Node, task.node_id))


def _anonymous(view: Reader, service: Service) -> Iterator[DataWarning]:
    """The folders that a user would take for part of a managed volume, but that are anonymous volumes."""
    for volume in filter(None, (by_name(view, name) for name in sorted(names_of(view, service)))):
        for folder in folders_outside(view, service, volume):
            text = (
                f"has {folder} in an anonymous volume on {{}}, not in volume {volume.name}, so each restart loses that "
                f"data, and no move or backup includes it; mount the volume at that path, or label the service "
                f"{SCRATCH}={folder}"
            )
            yield replace(_warning(view, service, volume.name, volume.node_id, text), folder=folder)


def folders_outside(view: Reader, service: Service, volume: Volume) -> list[str]:
    """The anonymous volumes that the service's tasks have inside or around their mount of this volume."""
    found, spec = found_on(view, volume.node_id, volume.name), service.spec
    folders = found.beside if found is not None else []
    return [it for it in folders if not is_scratch(spec.labels, it) and not covers(spec.task_template, it)]


def _left(view: Reader, service: Service, name: str, nodes: set[str]) -> Iterator[DataWarning]:
    users = view.find(Task, volume=name)
    used = {task.node_id for task in users if (is_live(task) and occupies_node(task)) or _still_stops(view, task)}
    now_on = ", ".join(sorted(hostname(view, node_id) for node_id in nodes)[:SHOWN])
    for node_id, found in found_anywhere(view, name).items():
        if found.exists and not found.external and node_id not in used:
            text = f"has left data in volume {name} on {{}} and runs on {now_on} with other data; {_ADVICE}"
            yield _warning(view, service, name, node_id, text, left=True)


def _warning(view: Reader, service: Service, name: str, node_id: str, text: str, *, left: bool = False) -> DataWarning:
    host = hostname(view, node_id)
    text = f"service {service.spec.name} {text.replace('{}', host, 1)}"
    return DataWarning(service.id, service.spec.name, name, node_id, host, left, text)


def all_warnings(view: Reader) -> list[DataWarning]:
    services = sorted(view.all(Service), key=lambda service: service.spec.name)
    return [warning for service in services for warning in warnings_of(view, service)]


def drain_warnings(view: Reader, node_id: str) -> list[DataWarning]:
    """The data that a drain of the node would leave behind."""
    return [warning for warning in all_warnings(view) if warning.node_id == node_id and not warning.left]


def on_declaration(view: Reader, service: Service) -> list[str]:
    """The warnings for the client that has just created or updated the service."""
    spec, old = service.spec, service.previous_spec
    if not spec.task_template.container.mounts and LABEL not in spec.labels:
        return []
    mounts = local_mounts(spec.task_template)
    named = [by_name(view, name) for name in sorted(names_of(view, service))]
    volumes = [volume for volume in named if volume and volume.node_id]
    texts = [text for volume in volumes[:SHOWN] if (text := _about(view, service, volume))]
    known = {mount.source for mount in local_mounts(old.task_template)} if old is not None else set()
    known.update(volume.name for volume in volumes)
    new = [mount.source for mount in mounts if not mount.read_only and mount.source not in known]
    if new and _is_unprotected(service) and not find_host_rule(spec) and not volumes and count_at_once(spec):
        advice = _ADVICE_FOR_WRITERS if list_common_mounts(spec) else _ADVICE
        texts.append(f"volume {new[0]} is not managed: on another node, the task starts without its data; {advice}")
    if not volumes and _is_unprotected(service):
        texts += _warn_of_lost_host_rule(service)
    if is_managed(spec.labels) and not mounts:
        texts.append(f"label {LABEL} has no effect: the service mounts no named volume without a driver or options")
    elif is_managed(spec.labels) and spec.update_config is not None and spec.update_config.order == "start-first":
        texts.append("tasks with managed volumes are updated stop-first, even if they only read or share them")
    return texts


def _warn_of_lost_host_rule(service: Service) -> list[str]:
    """Return the warning about an update that has removed the constraint on the host of the service's data."""
    rule = find_host_rule(service.previous_spec) if service.previous_spec is not None else ""
    written = [it.source for it in service.spec.task_template.container.mounts if it.source and not it.read_only]
    if not rule or not written or find_host_rule(service.spec):
        return []
    return [
        f"service {service.spec.name} has lost the constraint {rule}; if only that host has the data in "
        f"{', '.join(written)}, add the constraint again, or a task can start without the data"
    ]


def _about(view: Reader, service: Service, volume: Volume) -> str:
    name, owner = volume.name, view.get(Node, volume.node_id)
    if owner is not None and not may_run_on(service, owner):
        return (
            f"volume {name} is on {volume.hostname}, which does not meet the constraints, so new tasks wait; "
            f"move it with: swarm volume move {name}"
        )
    if not is_managed(service.spec.labels) and volume.state is not VolumeState.RELEASING:
        return (
            f"volume {name} is managed, so the service's tasks run only on its node, {volume.hostname}; "
            f"to stop managing the volume, run: swarm volume release {name}"
        )
    return ""
