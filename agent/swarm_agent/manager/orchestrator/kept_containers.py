"""Decides which task starts the container of an earlier one again. Pure.

Compose keeps a container, and so its own files, through a crash, a restart, a stop and a reboot. A task never restarts.
So the next task of a Compose service's slot names the container of the last one, if both have the same spec. The
scheduler prefers that node, and the host then starts that container (worker/kept_container.py). On another node, the
task gets a new container. So a task waits for a node that is away, if its container is known to have data.
"""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import replace

from swarm_agent.manager.predicates import Mode, UpdatePhase, has_ended, is_live, mode_of, update_state
from swarm_agent.model.levels import V0_11
from swarm_agent.model.objects import FeatureLevel, Service, Task
from swarm_agent.model.service.extensions import follows_compose
from swarm_agent.model.states import TaskState
from swarm_agent.store.view import Reader

from .tasks import Cause, age_order, is_dirty


def keeps_containers(view: Reader, service: Service) -> bool:
    if mode_of(service.spec).is_job or not follows_compose(service.spec.labels):
        return False
    stored = view.get(FeatureLevel, FeatureLevel.ID)
    return stored is not None and stored.level >= V0_11


def is_restarted(service: Service, task: Task) -> bool:
    """Return whether only `swarm restart`, or its rollback, has made the task outdated."""
    return task.spec.force_update != service.spec.task_template.force_update and _fits(service, task)


def _fits(service: Service, task: Task) -> bool:
    """Return whether the task's container is the one that the service asks for."""
    wanted = service.spec.task_template
    is_restart = 0 < service.restart in (wanted.force_update, task.spec.force_update)
    forced = wanted.force_update if is_restart else task.spec.force_update
    spec = replace(task.spec, force_update=forced, placement=wanted.placement)
    return not is_dirty(service, replace(task, spec=spec, registry_auth=service.registry_auth), None)


def _find_last_container(slot: Iterable[Task]) -> Task | None:
    return max((task for task in slot if task.container_id), key=age_order, default=None)


def _may_have_container(task: Task) -> bool:
    """Return whether a replaced task may have got a container that its host has yet to report."""
    return bool(task.node_id) and not is_live(task) and not has_ended(task)


def name_container(service: Service, task: Task, slot: Iterable[Task]) -> Task:
    """Return the new task with the container that it keeps, if any. `slot` has the earlier tasks, also removed ones."""
    holders = [it for it in slot if it.container_id or _may_have_container(it)]
    if update_state(service) == UpdatePhase.ROLLBACK_STARTED:  # the failed version has had containers of its own
        holders = [it for it in holders if _fits(service, it)]
    last = max(holders, key=age_order, default=None)
    if last is None and service.first_node:
        return replace(task, kept_on=service.first_node, kept_data=["the files from Compose"])
    if last is None or (is_live(last) and not has_ended(last)) or task.cause == Cause.REBALANCE:
        return task
    is_current = task.spec_version == service.spec_version
    is_same = _fits(service, last) if is_current else task.spec_version == last.spec_version
    data = last.kept_data if last.keeps_container and not last.container_id else last.status.own_data
    return replace(task, kept_from=last.files_id, kept_on=last.node_id, kept_data=data) if is_same else task


def is_stopped(service: Service, tasks: Iterable[Task]) -> bool:
    """Return whether a service has been scaled to 0, and has got no task since."""
    return mode_of(service.spec) is Mode.REPLICATED and all(it.desired_state is TaskState.REMOVE for it in tasks)


def is_awaited(service: Service, task: Task, slot: list[Task], *, is_stopped: bool) -> bool:
    """Return whether another task will start this one's container. A host removes it with its task."""
    if task is not _find_last_container(slot):
        return False
    if any(is_live(other) and other is not task and other.kept_from == task.files_id for other in slot):
        return True
    return is_stopped and _fits(service, task)
