"""Of a task and a foreign copy of it, the one that comes second does not start. The calls raise EngineError."""

from __future__ import annotations

import logging
from collections.abc import Sequence

from swarm_agent.model.objects import Task
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.volume.volume_labels import name_of
from swarm_agent.system.engine import EngineHttp
from swarm_agent.volumes.errors import VolumeBusy
from swarm_agent.volumes.holder import remove_container
from swarm_client.rules.writers import advise_stopping

from .containers import HostContainer, find_original, inspect_foreign, is_running, list_containers, may_hold_data

log = logging.getLogger(__name__)


def list_written(task: Task) -> list[str]:
    """Return the volumes and the host's paths whose data a task may change."""
    mounts = task.spec.container_spec.mounts if task.spec.container_spec is not None else []
    writable = (it for it in mounts if it.type in ("volume", "bind") and not it.read_only)
    sources = [name_of(it, task.service_name, task.slot) or it.source.rstrip("/") for it in writable]
    return list(filter(may_hold_data, sources))


async def require_no_copy(engine: EngineHttp, task: Task) -> None:
    """Raise VolumeBusy if a copy of the task runs, or will run after a reboot. The task's container must exist."""
    sources = list_written(task)
    containers = await list_containers(engine, volume=sources) if sources else []
    own, managed = [it for it in containers if it.task_id == task.id], {claim.name for claim in task.claims}
    for other in containers:
        original = find_original(other, own, managed)
        found = await inspect_foreign(engine, other) if original else None
        if original and found and (is_running(found) or found.starts_at_boot):
            data = min(original.written.keys() & other.written.keys())
            fact = "runs" if is_running(found) else "will start at the next boot, and run"
            raise VolumeBusy(f"container {found.name} {fact} the same program on {data}; {advise_stopping(found.name)}")


async def refuse_copy(
    engine: EngineHttp, newcomer: HostContainer, containers: Sequence[HostContainer], managed: set[str]
) -> None:
    """End a container that the stack's former Compose project has just made beside a task on a managed volume.

    This is for the names that are not reserved. A container that has run may have files of its own, and stays."""
    at_risk = managed & newcomer.written.keys()
    of_stack = (it for it in containers if newcomer.project and it.get_label(STACK) == newcomer.project)
    task = find_original(newcomer, (it for it in of_stack if is_running(it) and at_risk & it.written.keys()), managed)
    if task is None:
        return
    if newcomer.state == "created":
        await remove_container(engine, newcomer.id)
    elif is_running(newcomer):
        await engine.ask("POST", f"/containers/{newcomer.id}/kill")
    log.warning("refused container %s of Compose: task %s writes to volume %s", newcomer.name, task.name, min(at_risk))
