"""Global services: one task on each node that is up, not drained, and meets the constraints.

Each node is a slot. Its task is shut down when the node is drained, down or no longer meets the constraints, and
removed when the node leaves the cluster. A paused node keeps its task even if its labels change, but gets no new task
or update. Only a change of the service's constraints stops that task, as in SwarmKit.
"""

from __future__ import annotations

from swarm_agent.manager.predicates import accepts_tasks, evicts_tasks, is_live, is_paused
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.states import TaskState

from .reaper import reap_history
from .restart import heal, is_rolling_back, updatable
from .service_plan import ServicePlan
from .tasks import Cause, SlotKey, constraints_of, may_run_on
from .update import UpdateMemory, judge_update, plan_update


def plan_global(plan: ServicePlan, memory: UpdateMemory) -> None:
    """Plan one reconciliation step for a global service."""
    nodes: dict[str, Node] = {node.id: node for node in plan.reader.all(Node)}
    slots = plan.slots()
    ready = {key: tasks for key, tasks in slots.items() if accepts_tasks(nodes.get(str(key)))}
    judge_update(plan, lambda: {key: updatable(it, rolling_back=False) for key, it in ready.items()}, memory)
    service = plan.service  # a rollback may just have changed it
    rolling_back = is_rolling_back(service)
    to_update: dict[SlotKey, list[Task]] = {}
    for node_id, tasks in slots.items():
        if plan.full:
            return
        node = nodes.get(str(node_id))
        if node is None:
            for task in tasks:
                plan.desire(task, TaskState.REMOVE)
        elif leaving := [task for task in tasks if is_live(task) and not _may_stay(service, task, node)]:
            for task in leaving:
                plan.desire(task, TaskState.SHUTDOWN)
        else:
            heal(plan, tasks)
    slots = plan.slots()
    for node in nodes.values():
        if not accepts_tasks(node) or not may_run_on(service, node):
            continue
        tasks = updatable(slots.get(node.id, []), rolling_back=rolling_back)
        if tasks:
            to_update[node.id] = tasks
        elif plan.full:
            return
        else:
            plan.create(Cause.NODE, node_id=node.id)
    plan_update(plan, to_update, memory)
    reap_history(plan)


def _may_stay(service: Service, task: Task, node: Node) -> bool:
    if evicts_tasks(node):
        return False
    if may_run_on(service, node):
        return True
    # If the task has the service's current constraints, then the node changed, not the service.
    return is_paused(node) and constraints_of(task.spec) == constraints_of(service.spec.task_template)
