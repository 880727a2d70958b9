"""Finds the volumes that the default adopts under running tasks, as after an upgrade. Pure.

The service's spec does not change, and no task restarts: a task follows a volume that has an owner, with or without
the label. The data in use counts. Volumes of the same name on other hosts stay there, unused.
"""

from __future__ import annotations

from collections.abc import Container, Iterator
from typing import NamedTuple

from swarm_agent.manager.control.volume_defaults import takes_default
from swarm_agent.manager.predicates import is_live, occupies_node
from swarm_agent.model.objects import Service, Task
from swarm_agent.model.specs import Mount
from swarm_agent.model.volume.volume_labels import LABEL, mounts_of, suits_default
from swarm_agent.store.view import Reader

from .adoption import is_newest
from .records import by_name, found_anywhere


class VolumeInUse(NamedTuple):
    name: str
    mount: Mount
    node_id: str


def find_unprotected(view: Reader, current: Container[str]) -> list[VolumeInUse]:
    """Return the volumes to adopt. `current`: the nodes whose stored report was sent to this leader."""
    found: dict[str, VolumeInUse] = {}
    for service in view.all(Service):
        if LABEL in service.spec.labels or not suits_default(service.spec):
            continue
        volumes = [volume for volume in _list_unrecorded(view, service) if volume.node_id in current]
        if volumes and takes_default(view, service.spec):
            found |= {volume.name: volume for volume in volumes if _is_only_data_in_use(view, volume)}
    return list(found.values())


def _list_unrecorded(view: Reader, service: Service) -> Iterator[VolumeInUse]:
    for task in view.find(Task, service_id=service.id):
        if is_live(task) and occupies_node(task):
            for name, mount in mounts_of(task).items():
                if by_name(view, name) is None:
                    yield VolumeInUse(name, mount, task.node_id)


def _is_only_data_in_use(view: Reader, volume: VolumeInUse) -> bool:
    """Return whether the node has the volume on its own disk, and no other node has a task on it or newer data."""
    copies = found_anywhere(view, volume.name)
    own = copies.get(volume.node_id)
    if own is None or not own.exists or own.external:
        return False
    nodes = {task.node_id for task in view.find(Task, volume=volume.name) if occupies_node(task)}
    return nodes == {volume.node_id} and is_newest(volume.node_id, copies)
