"""Finds the task whose anonymous volume holds the data of a new kept folder (model/volume/kept_folders.py). Pure."""

from __future__ import annotations

from collections.abc import Iterable

from swarm_agent.model.objects import Node, Task
from swarm_agent.model.states import TaskState
from swarm_agent.model.volume.kept_folders import covers, is_kept
from swarm_agent.model.volume.volume_labels import mounts_of
from swarm_agent.store.view import Reader


def predecessors(view: Reader, waiting: Iterable[Task]) -> dict[str, Task]:
    """By the name of a kept folder's volume: the last task that ran in the same slot, if it had no mount there."""
    found = {}
    for task in waiting:
        for name, mount in mounts_of(task).items():
            last = _last_run(view, task) if is_kept(mount) else None
            if last is not None and not covers(last.spec, mount.target):
                found[name] = last
    return found


def _last_run(view: Reader, task: Task) -> Task | None:
    """None if it has finished its work, or if its node has left the cluster."""
    runs = [it for it in view.find(Task, service_id=task.service_id) if it.slot == task.slot and it.container_id]
    last = max(runs, key=lambda it: (it.status.state is TaskState.RUNNING, it.created_at), default=None)
    if last is None or last.status.state is TaskState.COMPLETE or view.get(Node, last.node_id) is None:
        return None
    return last
