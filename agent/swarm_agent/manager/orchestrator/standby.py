"""Decides which running tasks of a routed service get no visitors (`Task.standby`).

A new task is on standby until it has passed its probes. After a switch of all replicas at once, the old tasks are on
standby until the update ends. The restart supervisor stops no task for a successor that is on standby.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from swarm_agent.manager.predicates import UpdatePhase, accepts_tasks, is_live, is_running, update_state
from swarm_agent.model.objects import CheckState, Service, Task

from .service_plan import ServicePlan
from .tasks import slot_of


def split_versions(plan: ServicePlan) -> tuple[list[Task], list[Task]]:
    """Return the live tasks that have the service's spec, and the outdated ones."""
    new: list[Task] = []
    old: list[Task] = []
    for task in filter(is_live, plan.tasks.values()):
        (old if plan.is_outdated(task) else new).append(task)
    return new, old


def keeps_old_tasks(service: Service) -> bool:
    """Return whether replaced tasks stay, so that a rollback starts no container."""
    check = service.answer_check
    return check is not None and check.at_once and update_state(service) in ("", *_UNFINISHED)


_UNFINISHED = (UpdatePhase.UPDATING, UpdatePhase.PAUSED)


def set_standby(plan: ServicePlan, tasks: Iterable[Task], standby: bool) -> None:
    """Take the visitors from these tasks, or give them visitors."""
    for task in plan.while_room(task for task in tasks if task.standby != standby):
        plan.change(task, standby=standby)


def hand_over(plan: ServicePlan, chosen: Collection[Task], others: Iterable[Task]) -> None:
    """Give visitors to the `chosen` tasks, and take them from the `others` in the same slots."""
    served = {slot_of(task, plan.mode) for task in chosen if is_running(task)}
    set_standby(plan, chosen, False)
    set_standby(plan, (task for task in others if slot_of(task, plan.mode) in served), True)


def can_switch(plan: ServicePlan, passed: Iterable[Task], old: Iterable[Task]) -> bool:
    """Return whether each old task that the update can replace has a successor that has passed."""
    ready = {slot_of(task, plan.mode) for task in passed}
    due = (task for task in old if not plan.mode.is_per_node or accepts_tasks(plan.node_of(task)))
    return all(task.standby or slot_of(task, plan.mode) in ready for task in due)


def release_standby(plan: ServicePlan) -> None:
    """Outside a check, give the visitors to the tasks that have the service's spec. A version that has failed its check
    loses all visitors as soon as the rollback has as many tasks; fewer might not bear the load."""
    check, state = plan.service.answer_check, update_state(plan.service)
    has_failed = check is not None and check.state is CheckState.FAILED
    is_retreating = has_failed and state == UpdatePhase.ROLLBACK_STARTED
    if not is_retreating and not any(task.standby and is_live(task) for task in plan.tasks.values()):
        return
    new, old = split_versions(plan)
    if state == UpdatePhase.PAUSED and has_failed and any(map(is_running, old)):
        hand_over(plan, old, new)
    elif state == UpdatePhase.PAUSED:
        _fill_unserved_slots(plan, [*old, *new])
    else:
        hand_over(plan, new, old)
        new, old = split_versions(plan)
        if state == UpdatePhase.ROLLBACK_PAUSED and not any(map(is_running, new)):
            _fill_unserved_slots(plan, old)
        elif is_retreating and sum(map(is_running, new)) >= sum(not task.standby for task in old):
            set_standby(plan, old, True)


def _fill_unserved_slots(plan: ServicePlan, tasks: list[Task]) -> None:
    """Give visitors to the first running task of each slot that has no task with visitors."""
    served = {slot_of(task, plan.mode) for task in tasks if is_running(task) and not task.standby}
    for task in filter(is_running, tasks):
        if slot_of(task, plan.mode) not in served:
            served.add(slot_of(task, plan.mode))
            set_standby(plan, [task], False)
