"""Replicated and global services: keeps each slot at one live task.

A replicated service has the slots 1..N. Scaling up fills the lowest free slots. Scaling down removes slots from the
nodes with the most tasks of the service: non-running ones first, then the highest numbers. All tasks of a removed slot
get desired state REMOVE. A service with managed volumes loses its highest slots, because a slot names its volumes.

For a global service, each node that is up, not drained, and meets the constraints is a slot. Its task is shut down when
the node is no longer eligible, and removed when the node leaves the cluster. A paused node keeps its task even if its
labels change, but gets no new task or update. Only a change of the service's constraints stops that task, as in
SwarmKit.
"""

from __future__ import annotations

import itertools
from collections import Counter

from swarm_agent.manager.predicates import accepts_tasks, evicts_tasks, is_live, is_paused, is_running
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.service.ends import EndCause
from swarm_agent.model.states import TaskState
from swarm_agent.model.volume.volume_labels import is_managed

from .answer_checks import AnswerCheckStep
from .reaper import reap_history
from .restart import heal, is_rolling_back, updatable
from .service_plan import ServicePlan
from .tasks import Cause, SlotKey, by_slot, constraints_of, may_run_on, replicas_of
from .update import UpdateMemory, check_update_failures, plan_update


def plan_replicated(plan: ServicePlan, memory: UpdateMemory, answers: AnswerCheckStep) -> None:
    """Plan one reconciliation step for a replicated service."""
    check_update_failures(plan, lambda: _filled_slots(plan), memory, answers)
    _scale(plan, replicas_of(plan.service))  # a rollback may just have changed it
    if plan.more:
        return
    for tasks in plan.while_room(plan.slots().values()):
        heal(plan, tasks)
    if not plan.more:
        plan_update(plan, _filled_slots(plan), memory, answers)
        reap_history(plan)


def _filled_slots(plan: ServicePlan) -> dict[SlotKey, list[Task]]:
    rolling_back = is_rolling_back(plan.service)
    found = {key: updatable(plan.service, tasks, rolling_back=rolling_back) for key, tasks in plan.slots().items()}
    return {key: tasks for key, tasks in found.items() if tasks}


def _scale(plan: ServicePlan, wanted: int) -> None:
    # A large service grows in many plans, so check the history only of the slots that have no live task.
    filled: set[SlotKey] = {task.slot for task in plan.tasks.values() if is_live(task)}
    slots = by_slot((task for task in plan.tasks.values() if task.slot not in filled), plan.mode)
    rolling_back = is_rolling_back(plan.service)
    filled.update(key for key, tasks in slots.items() if updatable(plan.service, tasks, rolling_back=rolling_back))
    if len(filled) > wanted:
        slots = plan.slots()
        by_number = is_managed(plan.service.spec.labels)
        surplus = sorted(filled)[wanted:] if by_number else victims(_filled_slots(plan), len(filled) - wanted)
        filled.difference_update(surplus)
    free = itertools.filterfalse(filled.__contains__, itertools.count(1))
    for number in plan.while_room(itertools.islice(free, max(0, wanted - len(filled)))):
        plan.create(Cause.SCALE, slot=number)
        slots.pop(number, None)  # the new task inherits the slot's history
    unwanted = (task for key, tasks in slots.items() if key not in filled for task in tasks)
    plan.remove(unwanted, EndCause.SCALE if wanted else EndCause.STOP)


def victims(slots: dict[SlotKey, list[Task]], count: int) -> list[SlotKey]:
    """The slots to remove, in order: first those without visitors, then those with several tasks or an unassigned task,
    then those on the busiest nodes. On each node, running tasks and low slot numbers stay longest."""
    order = sorted(slots, key=lambda key: (not any(is_running(task) for task in slots[key]), key))
    per_node: Counter[str] = Counter()
    rank: dict[SlotKey, float] = {}
    for key in order:
        node_id = slots[key][0].node_id if len(slots[key]) == 1 else ""
        per_node[node_id] += 1
        rank[key] = per_node[node_id] if node_id else float("inf")
    order.sort(key=lambda key: (all(task.standby for task in slots[key]), rank[key]))
    return order[len(order) - count :][::-1]


def plan_global(plan: ServicePlan, memory: UpdateMemory, answers: AnswerCheckStep) -> None:
    """Plan one reconciliation step for a global service."""
    nodes: dict[SlotKey, Node] = {node.id: node for node in plan.tx.all(Node)}
    slots = plan.slots()
    ready = {key: tasks for key, tasks in slots.items() if accepts_tasks(nodes.get(key))}
    check_update_failures(
        plan,
        lambda: {key: updatable(plan.service, it, rolling_back=False) for key, it in ready.items()},
        memory,
        answers,
    )
    service = plan.service  # a rollback may just have changed it
    for node_id, tasks in plan.while_room(slots.items()):
        node = nodes.get(node_id)
        if node is None:
            plan.remove(tasks)
        elif leaving := [task for task in tasks if is_live(task) and not _may_stay(service, task, node)]:
            for task in leaving:
                plan.desire(task, TaskState.SHUTDOWN)
        else:
            heal(plan, tasks)
    eligible = plan.eligible_nodes()
    filled = _filled_slots(plan)
    for node_id in plan.while_room(node_id for node_id in eligible if node_id not in filled):
        plan.create(Cause.NODE, node_id=node_id)
    if not plan.more:
        plan_update(plan, {node_id: filled[node_id] for node_id in eligible if node_id in filled}, memory, answers)
        reap_history(plan)


def _may_stay(service: Service, task: Task, node: Node) -> bool:
    if evicts_tasks(node):
        return False
    if may_run_on(service, node):
        return True
    # If the task has the service's current constraints, then the node changed, not the service.
    return is_paused(node) and constraints_of(task.spec) == constraints_of(service.spec.task_template)
