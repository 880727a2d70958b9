"""Decides whether the rollback of a project's failed update would do harm. The update then pauses instead. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from swarm_agent.manager.predicates import was_assigned
from swarm_agent.model.objects import Task
from swarm_agent.model.service.extensions import follows_compose
from swarm_agent.model.specs import ServiceSpec, TaskSpec
from swarm_agent.model.states import TaskState
from swarm_client.rules.conversions import REVERSIBLE, describe_conversion, holds_data

from .attempts import stays_complete
from .service_plan import ServicePlan
from .tasks import is_waiting


def explain_harm(plan: ServicePlan, previous_spec: ServiceSpec) -> str:
    """Return why the service must not get its previous spec again; "" if it may."""
    labels, present = plan.service.spec.labels, plan.service.spec.task_template
    if not follows_compose(labels):
        return ""
    previous = previous_spec.task_template
    old_tasks = [task for task in plan.tasks.values() if task.spec.container == previous.container]
    if any(stays_complete(previous_spec, task) or stays_complete(plan.service.spec, task) for task in old_tasks):
        return "its old version has done its work, and would run again"
    common = _collect_data(previous) & _collect_data(present)
    if not common or REVERSIBLE in labels or previous.container.image == present.container.image:
        return ""
    # The history is short, so only a task of the old image proves that no other has started after it.
    last_images = {_find_last_image(tasks) for tasks in plan.slots().values()}
    return "" if last_images == {previous.container.image} else describe_conversion(min(common))


def _collect_data(spec: TaskSpec) -> set[str]:
    return {it.source for it in spec.container.mounts if holds_data(it.type, it.source, is_read_only=it.read_only)}


def _find_last_image(slot: Sequence[Task]) -> str:
    """Return the image of the slot's last task that may have started; "" if there is none."""
    return next((task.spec.container.image for task in reversed(slot) if _may_have_started(task)), "")


def _may_have_started(task: Task) -> bool:
    if task.status.state is TaskState.REJECTED:  # the constraint enforcer also rejects tasks that run
        return bool(task.container_id)
    return was_assigned(task) and not is_waiting(task)
