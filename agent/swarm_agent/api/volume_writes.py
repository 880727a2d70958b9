"""Refuses to move or replace a volume while one of its tasks has written to its content, which would be lost."""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable
from functools import partial

from swarm_agent.model.backup.backup_api import VolumeRestoreRequest
from swarm_agent.model.errors import ClusterError, Conflict
from swarm_agent.model.objects import Service, Task
from swarm_agent.model.states import TaskState
from swarm_agent.model.volume.project_folders import content_mounts
from swarm_agent.model.volume.volume_api import AdoptRequest
from swarm_agent.rpc.engine_streams import ask_engines
from swarm_client.rules.folders import SCRATCH

from .context import LocalContext
from .message import Request, Response


def _stops_tasks(request: Request) -> bool:
    if request.path.endswith("/restore"):
        return not request.json(VolumeRestoreRequest).to
    return request.json(AdoptRequest).force if request.path.endswith("/adopt") else True


async def guarded(ask_cluster: Callable[[LocalContext], Awaitable[Response]], context: LocalContext) -> Response:
    """POST /swarm-agent/v1/volumes/NAME/move, …/restore and …/adopt."""
    users: list[tuple[Task, Service]] = []
    with contextlib.suppress(ClusterError):  # the cluster's answer has the reason
        view = context.node.manager().store.view()
        tasks = view.find(Task, volume=context.term) if _stops_tasks(context.request) else []
        running = (it for it in tasks if it.status.state is it.desired_state is TaskState.RUNNING)
        users = [(it, service) for it in running if (service := view.get(Service, it.service_id))]
    for task, service in users:
        if content_mounts(task.spec) and (files := await _written(context, task, service)):
            raise Conflict(
                f"service {service.spec.name} would restart and lose files that it has written, such as "
                f"{', '.join(files)}. To keep them, name their folder in the label swarm.volumes.merged and deploy. "
                f"To drop them, run `swarm restart --drop-writes` first, or label the service {SCRATCH}=all."
            )
    return await ask_cluster(context)


async def _written(context: LocalContext, task: Task, service: Service) -> list[str]:
    """A host that does not answer holds nothing back, because its volumes may need to be recovered."""
    path, query = f"/swarm-agent/v1/copies/{task.id}", {"scratch": service.spec.labels.get(SCRATCH, "")}
    connect = partial(context.node.connect_engine, agent=True)
    [answer] = (await ask_engines([task.node_id], connect, lambda agent: agent.get(list[str], path, query))).values()
    return [] if isinstance(answer, str) else answer
