"""Which tasks can change their node without leaving data behind. Pure."""

from __future__ import annotations

import posixpath

from swarm_agent.manager.predicates import Mode, is_live, mode_of
from swarm_agent.model.objects import Service, Task
from swarm_agent.model.service.extensions import may_rebalance
from swarm_agent.model.volume.volume_labels import LABEL, LOCAL, is_on_every_host, local_mounts
from swarm_agent.store.view import Reader


def host_folders(task: Task) -> list[str]:
    """The task's bind mounts that may have other files on another host."""
    paths = (posixpath.normpath(one.source) for one in task.spec.container.mounts if one.type == "bind")
    return [path for path in paths if not is_on_every_host(path)]


def has_data(service: Service, task: Task) -> bool:
    """Whether another host would lack something that the task mounts, or data in its container."""
    if service.spec.labels.get(LABEL) == LOCAL and not task.claims:
        return False
    return bool(local_mounts(task.spec) or host_folders(task) or task.status.own_data)


def may_move(service: Service, task: Task) -> bool:
    return mode_of(service.spec) is Mode.REPLICATED and not has_data(service, task)


def services_on(view: Reader, node_id: str) -> list[Service]:
    """The services that have or had a task on the node."""
    ids = sorted({task.service_id for task in view.find(Task, node_id=node_id)})
    return [service for id_ in ids if (service := view.get(Service, id_)) is not None]


def to_spread(view: Reader, node_id: str) -> list[Service]:
    """The services that the node's reboot may have crowded onto other nodes. A single task gains nothing
    by a second move."""
    found = []
    for service in services_on(view, node_id):
        is_movable = all(may_move(service, task) for task in view.find(Task, service_id=service.id) if is_live(task))
        mode = service.spec.mode.replicated
        is_replicated = mode is not None and (mode.replicas or 0) > 1
        if is_replicated and is_movable and may_rebalance(service.spec.labels):
            found.append(service)
    return found
