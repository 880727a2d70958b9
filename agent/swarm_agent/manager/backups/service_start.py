"""Checks whether the services of a recovered volume can start. Pure."""

from __future__ import annotations

from swarm_agent.manager.images import locations
from swarm_agent.manager.predicates import is_live
from swarm_agent.manager.volumes import records
from swarm_agent.model.backup.backup_api import Unstarted
from swarm_agent.model.objects import Task
from swarm_agent.model.states import TaskState
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.view import Reader


def describe_missing_images(view: Reader, volume: Volume) -> list[str]:
    """Return a message for each image of the volume's services that no running host has."""
    return [
        f"service {service.spec.name} cannot start, because no running host has its image {image.reference}; "
        "build it again with swarm deploy"
        for service in records.services_of(view, volume.name)
        for image in locations.missing_images(view, service)
    ]


def find_unstarted_service(view: Reader, volume: Volume) -> Unstarted | None:
    """Return why a service of the volume has not started, according to its tasks, or None.

    This also covers a tag that a registry has deleted."""
    for service in records.services_of(view, volume.name):
        tasks = [it for it in view.find(Task, volume=volume.name) if it.service_id == service.id]
        tasks.sort(key=lambda it: it.created_at)
        here = [it for it in tasks[-2:] if it.node_id in ("", volume.node_id)]  # a rejected one, and its successor
        if any(TaskState.READY.rank <= it.status.state.rank <= TaskState.COMPLETE.rank for it in here):
            continue
        for task in here:
            rejected = task.status.state is TaskState.REJECTED
            if rejected or (is_live(task) and not task.status.state.is_terminal):
                reason = task.status.err or f"its task is {task.status.state.value}"
                return Unstarted(reason=f"service {service.spec.name} has not started: {reason}", rejected=rejected)
    return None
