"""What the faults of hosts (model/host/checks.py) change for the orchestrators.

An engine that does not answer can neither stop a task nor tell that it has ended. The task may still serve, and still
write. So a task without data gets a *stand-in* on another host, and is given up only when that one runs. A task with
data stays, and nothing takes its place until the engine answers or the host is down.
"""

from __future__ import annotations

from collections.abc import Iterable

from swarm_agent.manager.predicates import WAITING, Mode, is_live, is_running, is_unfit
from swarm_agent.model.host.checks import Effect, effect_on, engine_is_silent, refusals
from swarm_agent.model.network.fixed_addresses import list_fixed_addresses
from swarm_agent.model.objects import Task
from swarm_agent.model.specs import Mount
from swarm_agent.model.volume.volume_labels import local_mounts

from .service_plan import ServicePlan
from .stop_first import finds_room_soon


def has_data(task: Task) -> bool:
    """Whether the task has data on its host, or writes to a volume that other hosts can mount."""
    has_files = bool(local_mounts(task.spec) or task.status.written or task.status.own_data)
    return has_files or any(map(_is_written, task.spec.container.mounts))


def _is_written(mount: Mount) -> bool:
    return mount.type in ("", "volume", "bind") and bool(mount.source) and not mount.read_only


def needs_stand_in(plan: ServicePlan, task: Task) -> bool:
    """Whether the task should be replaced because of its host's fault. A job's task is not: it might run twice."""
    node = plan.node_of(task) if task.node_id else None
    if node is None or not node.faults:
        return False
    is_tied = has_data(task) or list_fixed_addresses(task.spec)
    return plan.mode is Mode.REPLICATED and effect_on(node) is Effect.REPLACE and not is_tied


def may_write_unseen(plan: ServicePlan, task: Task) -> bool:
    """Whether the task has data, and its engine cannot stop it now."""
    return engine_is_silent(plan.node_of(task)) and has_data(task)


def fault_obstacle(plan: ServicePlan, tasks: Iterable[Task]) -> str:
    """Why an update must leave these tasks running: their host takes no new task, and no other host could."""
    for task in tasks:
        node = plan.node_of(task)
        if node is None or not is_unfit(node) or not (is_live(task) and is_running(task)):
            continue
        if has_data(task) or not finds_room_soon(plan.tx, plan.successor_of(task), ()):
            return f"{WAITING}a host: {refusals(node)[0]}"
    return ""
