"""Runs rebalancing on the leader, either on request (`swarmctl rebalance`) or automatically (cluster label
`swarm.rebalance=auto`).

A request is stored in `Service.rebalance`, so it survives a leader change. It is cleared when the service is balanced.
Automatic mode moves only one task in the cluster at a time, and only while the set of nodes is stable, so a flapping
node does not cause moves.

A move replaces a task in the same way as a drain. The restart supervisor completes it.

This loop also empties the nodes that are about to reboot (evacuation.py). Rebalancing waits meanwhile.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Iterable

import msgspec

from swarm_agent.manager.predicates import Mode, accepts_tasks, has_ended, is_live, is_running, mode_of, occupies_node
from swarm_agent.manager.reconcile.key_loop import Clock
from swarm_agent.manager.reconcile.single_loop import SingleLoop
from swarm_agent.manager.scheduler.node_set import NodeSet
from swarm_agent.model.host.reboots import is_rebooting
from swarm_agent.model.objects import Cluster, Node, Service, Task
from swarm_agent.model.service.ends import EndCause
from swarm_agent.model.service.extensions import REBALANCE
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import SECOND, parse_rfc3339
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Change, View

from .defaults import update_config
from .dependencies import Gate
from .evacuation import evacuate
from .rebalance import Move, find_move, not_moved_since, why_not
from .service_plan import ServicePlan
from .tasks import Cause

log = logging.getLogger(__name__)

STABLE_PERIOD = 30 * SECOND
"""Automatic mode: how long the set of available nodes must be unchanged."""

COOLDOWN = 600 * SECOND
"""Automatic mode: how long before a slot may move again."""

PERIOD = 5 * SECOND
"""Automatic mode: minimum time between scans of all services. Scans use at most a tenth of the time."""

DEBOUNCE = 0.05
SLICE = 1000  # objects to load before yielding to the event loop


class Rebalancer(SingleLoop):
    """Moves tasks while this manager leads."""

    NAME = "rebalancer"
    KINDS = (Cluster, Service, Node, Task)

    def __init__(self, store: Store, *, clock: Clock, rng: random.Random) -> None:
        super().__init__(store)
        self._clock = clock
        self._rng = rng
        self._active = True  # the last pass found a request or the auto label
        self._stable_from = clock() + STABLE_PERIOD
        self._next_scan = 0
        self._replacement_id = ""  # id of the task that the last automatic move created

    def _changed(self, changes: list[Change]) -> None:
        if any(it.kind is Node and accepts_tasks(it.old) != accepts_tasks(it.new) for it in changes):
            self._stable_from = self._clock() + STABLE_PERIOD
        super()._changed(changes)

    def concerns(self, change: Change) -> bool:
        kind, _, new = change
        if self._active or kind is Cluster:
            return super().concerns(change)
        return (kind is Node and is_rebooting(new)) or (kind is Service and new is not None and bool(new.rebalance))

    async def reconcile(self) -> None:
        await asyncio.sleep(DEBOUNCE)
        self.every = None
        view = self._store.view()
        requested = [service for service in view.all(Service) if service.rebalance]
        auto = any(cluster.spec.labels.get(REBALANCE) == "auto" for cluster in view.all(Cluster))
        leaving = [node.id for node in view.all(Node) if is_rebooting(node) and _has_tasks(view, node)]
        self._active = auto or bool(requested or leaving)
        if leaving:
            await self._evacuate(view, leaving[0])
        elif requested:
            await self._run_requested(view, requested)
        elif auto:
            await self._run_automatic(view)

    async def _evacuate(self, view: View, node_id: str) -> None:
        self.every = PERIOD / SECOND  # a move that has failed is repeated without a further change
        nodes = await self._load_node_set(view)

        def write(tx: Tx) -> None:
            if is_rebooting(tx.get(Node, node_id)):
                evacuate(tx, node_id, nodes, now=self._clock(), rng=self._rng)

        await self._store.update(write)

    async def _load_node_set(self, view: View) -> NodeSet:
        nodes, now = NodeSet(), self._clock()
        objects: list[Node | Task] = [*view.all(Node), *view.all(Task)]
        for begin in range(0, len(objects), SLICE):
            nodes.load(objects[begin : begin + SLICE], now)
            await asyncio.sleep(0)
        return nodes

    async def _run_requested(self, view: View, services: list[Service]) -> None:
        """Run one step of the requested rebalancing."""
        balanced, moving, ready = [], False, []
        for service in services:
            tasks = view.find(Task, service_id=service.id)
            if mode_of(service.spec) is not Mode.REPLICATED:
                balanced.append(service.id)
            elif not why_not(service, tasks, explicit=True) and not self._would_wait(view, service, tasks):
                ready.append((service, tasks))
            else:  # its next change triggers another pass
                moving |= any(it.cause == Cause.REBALANCE and is_live(it) and not is_running(it) for it in tasks)
        nodes = await self._load_node_set(view) if ready else NodeSet()
        for service, tasks in ready:
            movable = not_moved_since(tasks, parse_rfc3339(service.rebalance))
            move = find_move(nodes, service, movable, now=self._clock())
            if move is None:
                balanced.append(service.id)
            else:
                await self._move(move)
                moving = True
        # Clear requests only when nothing is moving: one service's move may enable another's.
        if balanced and not moving:
            await self._store.update(lambda tx: set_requests(tx, balanced, ""))
            log.info("balanced services: %s", ", ".join(balanced))

    async def _run_automatic(self, view: View) -> None:
        now = self._clock()
        due = max(self._stable_from, self._next_scan)
        if now < due:
            self.every = (due - now) / SECOND
            return
        self._next_scan = now + PERIOD
        task = view.get(Task, self._replacement_id)
        if task is not None and is_live(task) and not is_running(task) and not has_ended(task):
            return  # the task's next change wakes this loop
        nodes = await self._load_node_set(view)
        for service in view.all(Service):
            tasks = view.find(Task, service_id=service.id)
            if why_not(service, tasks, explicit=False) or self._would_wait(view, service, tasks):
                continue
            move = find_move(nodes, service, not_moved_since(tasks, now - COOLDOWN), now=now)
            if move is not None:
                self._replacement_id = await self._move(move)
                break
            await asyncio.sleep(0)
        self._next_scan = max(self._next_scan, now + 10 * (self._clock() - now))

    def _would_wait(self, view: View, service: Service, tasks: list[Task]) -> bool:
        """Whether a moved task would have to wait for a dependency."""
        return Gate(view, service, tasks, self._clock()).wait() is not None

    async def _move(self, move: Move) -> str:
        """Start the move and return the new task's id; empty if the move is no longer valid."""
        made = await self._store.update(lambda tx: self._write_move(tx, move))
        if made:
            log.info("service %s: moving slot %d: %s", move.service_id, move.slot, move.reason)
        return made

    def _write_move(self, tx: Tx, move: Move) -> str:
        service, task = tx.get(Service, move.service_id), tx.get(Task, move.task_id)
        if service is None or task is None or not is_live(task) or task.node_id != move.source:
            return ""
        plan = ServicePlan(tx, service, now=self._clock(), rng=self._rng)
        if why_not(service, plan.tasks.values(), explicit=True):
            return ""
        start_first = update_config(service).order == "start-first"
        if not start_first:
            plan.desire(task, TaskState.SHUTDOWN, EndCause.REBALANCE)
        state = TaskState.RUNNING if start_first else TaskState.READY
        return plan.create_after(task, Cause.REBALANCE, desired_state=state).id


def _has_tasks(view: View, node: Node) -> bool:
    return any(task.service_id and is_live(task) and occupies_node(task) for task in view.find(Task, node_id=node.id))


def set_requests(tx: Tx, service_ids: Iterable[str], when: str) -> None:
    """Record when a user asked to rebalance these services (RFC 3339). An empty time clears the requests."""
    for service_id in service_ids:
        service = tx.get(Service, service_id)
        if service is not None and service.rebalance != when:
            tx.update(msgspec.structs.replace(service, rebalance=when))
