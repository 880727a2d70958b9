"""Replicated services: slots 1..N, each with one live task.

Scaling up fills the lowest free slots. Scaling down removes slots from the nodes with the most tasks of the service:
non-running ones first, then the highest numbers. All tasks of a removed slot get desired state REMOVE.
"""

from __future__ import annotations

import itertools
from collections import Counter

from swarm_agent.manager.predicates import is_running
from swarm_agent.model.objects import Task
from swarm_agent.model.states import TaskState

from .reaper import reap_history
from .restart import heal, is_rolling_back, updatable
from .service_plan import ServicePlan
from .tasks import Cause, SlotKey, replicas_of
from .update import UpdateMemory, judge_update, plan_update


def plan_replicated(plan: ServicePlan, memory: UpdateMemory) -> None:
    """Plan one reconciliation step for a replicated service."""
    judge_update(plan, lambda: _standing(plan), memory)
    _scale(plan, replicas_of(plan.service))  # a rollback may just have changed it
    if plan.full:
        return
    for tasks in plan.slots().values():
        if plan.full:
            return
        heal(plan, tasks)
    plan_update(plan, _standing(plan), memory)
    reap_history(plan)


def _standing(plan: ServicePlan) -> dict[SlotKey, list[Task]]:
    rolling_back = is_rolling_back(plan.service)
    found = {key: updatable(tasks, rolling_back=rolling_back) for key, tasks in plan.slots().items()}
    return {key: tasks for key, tasks in found.items() if tasks}


def _scale(plan: ServicePlan, wanted: int) -> None:
    slots = dict(plan.slots())
    standing = _standing(plan)
    gone = set(victims(standing, len(standing) - wanted)) if len(standing) > wanted else set()
    free = (number for number in itertools.count(1) if number not in standing)
    for number in itertools.islice(free, max(0, wanted - len(standing))):
        if plan.full:
            return
        plan.create(Cause.SCALE, slot=number)
        slots.pop(number, None)  # the new task inherits the slot's history
    for key, tasks in slots.items():
        if key in standing and key not in gone:
            continue
        for task in tasks:
            if plan.full:
                return
            plan.desire(task, TaskState.REMOVE)


def victims(slots: dict[SlotKey, list[Task]], count: int) -> list[SlotKey]:
    """The slots to remove, in order: first those with several tasks or an unassigned task, then those on the busiest
    nodes. On each node, running tasks and low slot numbers stay longest."""
    order = sorted(slots, key=lambda key: (not any(is_running(task) for task in slots[key]), key))
    per_node: Counter[str] = Counter()
    rank: dict[SlotKey, float] = {}
    for key in order:
        node_id = slots[key][0].node_id if len(slots[key]) == 1 else ""
        per_node[node_id] += 1
        rank[key] = per_node[node_id] if node_id else float("inf")
    order.sort(key=rank.__getitem__)
    return order[len(order) - count :][::-1]
