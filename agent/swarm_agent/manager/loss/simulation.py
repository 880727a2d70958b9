"""Runs the real orchestrator and scheduler on a copy of the state in which some nodes are down.

It assumes what the store cannot tell: a replacement gets its addresses, a registry answers, and the program starts.
"""

from __future__ import annotations

import random
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property

from msgspec.structs import replace

from swarm_agent.manager.images.locations import missing_images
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
from swarm_client.rules.reasons import FOR_DEPENDENCY
from swarm_client.rules.words import join_names

BATCH = 1000


@dataclass(frozen=True)
class LossSimulation:
    """The state before and after. `replacements`: the new tasks by service id; each runs, or its error says why not."""

    nodes: Sequence[Node]
    now: int
    before: Reader
    after: Reader
    managers_left: int
    managers: int
    replacements: dict[str, list[Task]]
    jointly: bool = False  # the question is about a set of hosts, even if the cluster has only one

    @cached_property
    def ids(self) -> set[str]:
        return {node.id for node in self.nodes}

    @property
    def host(self) -> str:
        """The lost hosts in a sentence."""
        return join_names(sorted(node.display_name for node in self.nodes))

    @property
    def these(self) -> str:
        return "this host" if len(self.nodes) == 1 else "these hosts"

    @cached_property
    def leaves_no_host(self) -> bool:
        return self.ids >= {node.id for node in self.before.all(Node) if not node_is_lost(node)}

    @property
    def is_total(self) -> bool:
        """Whether the question is about the loss of all hosts. Only the data is then worth a finding."""
        return self.jointly and self.leaves_no_host

    @property
    def leaves_no_manager(self) -> bool:
        """A manager that is down already may be gone too."""
        return all(map(node_is_lost, self.after.find(Node, manages="yes")))

    @property
    def has_quorum(self) -> bool:
        return self.managers_left > self.managers // 2


def copy_of(objects: Iterable[Stored]) -> Tables:
    """Tables that a thread can use. They share the immutable objects with the store."""
    tables = Tables()
    for one in objects:
        tables.tables[type(one)].put(one.id, one)
    return tables


def simulate(tables: Tables, nodes: Sequence[Node], now: int, *, jointly: bool = False) -> LossSimulation:
    """The tables stay as they are."""
    tx = Tx(tables, {}, Version(), rfc3339(now))
    for node in nodes:
        tx.update(replace(node, status=replace(node.status, state="down")))
    managers = tx.find(Node, manages="yes")
    result = LossSimulation(nodes, now, tables.view(), tx, sum(map(_votes, managers)), len(managers), {}, jointly)
    if result.has_quorum and (new := _replace(tx, sorted(result.ids), now)):
        result.replacements.update(_run(tx, new, now))
    return result


def simulate_reboot(tables: Tables, node: Node, now: int) -> LossSimulation:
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
    return LossSimulation([node], now, tables.view(), tx, sum(map(_votes, managers)), len(managers), replacements)


def simulate_eviction(tables: Tables, tx: Tx, node: Node, now: int) -> LossSimulation:
    """Replace the tasks of a node that `tx` has drained. It stays up, so the managers keep their quorum."""
    new = _replace(tx, [node.id], now)
    managers = len(tx.find(Node, manages="yes"))
    return LossSimulation([node], now, tables.view(), tx, managers, managers, _run(tx, new, now) if new else {})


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


def _replace(tx: Tx, lost: list[str], now: int) -> list[str]:
    """Returns the ids of the new tasks."""
    new, rng = list[str](), random.Random("".join(lost))
    there = [task for node_id in lost for task in tx.find(Task, node_id=node_id)]
    affected = dict.fromkeys(task.service_id for task in there if is_live(task))
    for service in filter(None, (tx.get(Service, id_) for id_ in affected)):
        plan = ServicePlan(tx, service, now=now, rng=rng)
        known = set(plan.tasks)
        for tasks in plan.slots().values():
            if any(task.node_id in lost and is_live(task) for task in tasks):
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
        tx.update(replace(task, status=replace(task.status, err=str(wait), wait=FOR_DEPENDENCY)))
        return False
    tx.update(replace(task, status=TaskStatus(timestamp=tx.now, state=TaskState.RUNNING)))
    return True
