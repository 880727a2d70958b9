"""Runs the real orchestrator and scheduler on a copy of the state in which one node is down.

It assumes what the store cannot tell: a replacement gets its addresses, a registry answers, and the program starts.
"""

from __future__ import annotations

import random
from collections.abc import Iterable
from dataclasses import dataclass

from msgspec.structs import replace

from swarm_agent.manager.images.holdings import missing_images
from swarm_agent.manager.orchestrator import evacuation
from swarm_agent.manager.orchestrator.dependencies import Gate
from swarm_agent.manager.orchestrator.restart import heal
from swarm_agent.manager.orchestrator.service_plan import ServicePlan
from swarm_agent.manager.orchestrator.tasks import Cause
from swarm_agent.manager.predicates import is_live, node_is_lost
from swarm_agent.manager.scheduler import mobility
from swarm_agent.manager.scheduler.core import Scheduler, SchedulerCore
from swarm_agent.model.objects import Node, Service, Stored, Task, TaskStatus, Version
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import rfc3339
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader, Tables, creations

BATCH = 1000


@dataclass(frozen=True, slots=True)
class Rehearsal:
    """The state before and after. `replacements`: the new tasks by service id; each runs, or its error says why not."""

    node: Node
    now: int
    before: Reader
    after: Reader
    managers_left: int
    managers: int
    replacements: dict[str, list[Task]]

    @property
    def host(self) -> str:
        return self.node.description.hostname or self.node.id

    @property
    def has_quorum(self) -> bool:
        return self.managers_left > self.managers // 2


def copy_of(objects: Iterable[Stored]) -> Tables:
    """Tables that a thread can use. They share the immutable objects with the store."""
    tables = Tables()
    for one in objects:
        tables.tables[type(one)].put(one.id, one)
    return tables


def rehearse(tables: Tables, node: Node, now: int) -> Rehearsal:
    """The tables stay as they are."""
    tx = Tx(tables, {}, Version(), rfc3339(now))
    tx.update(replace(node, status=replace(node.status, state="down")))
    managers = tx.find(Node, manages="yes")
    result = Rehearsal(node, now, tables.view(), tx, sum(map(_votes, managers)), len(managers), {})
    if result.has_quorum and (new := _replace(tx, node, now)):
        result.replacements.update(_run(tx, new, now))
    return result


def rehearse_reboot(tables: Tables, node: Node, now: int) -> Rehearsal:
    """The tasks without data move while the node is still up, so they need no quorum without it."""
    tx = Tx(tables, {}, Version(), rfc3339(now))
    paused = tx.update(replace(node, spec=replace(node.spec, availability="pause")))
    new, rng = list[str](), random.Random(node.id)
    for service in mobility.services_on(tx, node.id):
        plan = ServicePlan(tx, service, now=now, rng=rng)
        for task in evacuation.tasks_on(tx, service, node.id):
            if mobility.may_move(service, task):
                new.append(plan.create_after(task, Cause.REBALANCE, status=TaskStatus(state=TaskState.PENDING)).id)
    replacements = _run(tx, new, now) if new else {}
    tx.update(replace(paused, status=replace(node.status, state="down")))
    managers = tx.find(Node, manages="yes")
    return Rehearsal(node, now, tables.view(), tx, sum(map(_votes, managers)), len(managers), replacements)


def _run(tx: Tx, new: list[str], now: int) -> dict[str, list[Task]]:
    """Schedule and start the tasks with these ids. Returns them by service id."""
    _schedule(tx, now)
    while sum(_start(tx, id_, now) for id_ in new):  # one start can allow another
        pass
    by_service: dict[str, list[Task]] = {}
    for task in filter(None, (tx.get(Task, id_) for id_ in new)):
        by_service.setdefault(task.service_id, []).append(task)
    return by_service


def _votes(node: Node) -> bool:
    status = node.manager_status
    return status is not None and status.reachability != "unreachable" and not node_is_lost(node)


def _replace(tx: Tx, node: Node, now: int) -> list[str]:
    """Returns the ids of the new tasks."""
    new, rng = list[str](), random.Random(node.id)
    affected = dict.fromkeys(task.service_id for task in tx.find(Task, node_id=node.id) if is_live(task))
    for service in filter(None, (tx.get(Service, id_) for id_ in affected)):
        plan = ServicePlan(tx, service, now=now, rng=rng)
        known = set(plan.tasks)
        for tasks in plan.slots().values():
            if any(task.node_id == node.id and is_live(task) for task in tasks):
                heal(plan, tasks)
        for task in [task for task in plan.tasks.values() if task.id not in known]:
            plan.change(task, status=TaskStatus(state=TaskState.PENDING))
            new.append(task.id)
    return new


def _schedule(tx: Tx, now: int) -> None:
    core = SchedulerCore()
    core.apply(creations(one for kind in Scheduler.KINDS for one in tx.all(kind)), now)
    while core.busy:
        for task in core.plan(BATCH, now):
            tx.update(task)


def _start(tx: Tx, task_id: str, now: int) -> bool:
    """Start an assigned task if it has its images and its dependencies run. Returns whether it starts now."""
    task = tx.get(Task, task_id)
    service = tx.get(Service, task.service_id) if task is not None else None
    if task is None or service is None or task.status.state is not TaskState.ASSIGNED or missing_images(tx, service):
        return False
    wait = Gate(tx, service, tx.find(Task, service_id=service.id), now).wait(task)
    if wait is not None and wait.until is None:
        tx.update(replace(task, status=replace(task.status, err=str(wait))))
        return False
    tx.update(replace(task, status=TaskStatus(timestamp=tx.now, state=TaskState.RUNNING)))
    return True
