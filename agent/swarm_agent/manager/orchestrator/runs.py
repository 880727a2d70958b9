"""Gives a run (model/service/runs.py) its only task, and removes the runs that have lost their clients."""

from __future__ import annotations

import asyncio
import logging
from functools import partial

from swarm_agent.manager.predicates import evicts_tasks, has_ended, is_live
from swarm_agent.manager.reconcile.single_loop import SingleLoop
from swarm_agent.model.objects import Service, Task
from swarm_agent.model.service.ends import EndCause
from swarm_agent.model.service.runs import DETACHED, LEASE, is_run, is_started
from swarm_agent.model.states import TaskState
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Change

from .service_plan import ServicePlan
from .tasks import Cause
from .volumes import has_rival, loses_volume

log = logging.getLogger(__name__)

PERIOD = 5.0  # seconds between looks while there are runs


def plan_run(plan: ServicePlan) -> None:
    """Where another job's task would be replaced, this one only stops."""
    if not plan.tasks and not is_started(plan.service):
        plan.create(Cause.JOB, desired_state=TaskState.READY)
    for task in [it for it in plan.tasks.values() if is_live(it) and not has_ended(it)]:
        if (task.node_id and evicts_tasks(plan.node_of(task))) or loses_volume(plan, task):
            plan.desire(task, TaskState.SHUTDOWN, EndCause.VOLUME)  # a lost or drained node comes first
        elif is_started(plan.service) and not has_rival(plan, task):
            plan.desire(task, TaskState.COMPLETE)


class RunSweeper(SingleLoop):
    """It counts a client's silence on its own clock, so an election gives each client a new lease."""

    NAME = "run-sweeper"
    KINDS = (Service,)

    def __init__(self, store: Store) -> None:
        super().__init__(store)
        self._heard: dict[tuple[str, int], float] = {}  # when each version of a run was first seen

    def concerns(self, change: Change) -> bool:
        return change.kind is Service and is_run(change.new or change.old)

    async def reconcile(self) -> None:
        view, now = self._store.view(), asyncio.get_running_loop().time()
        runs = view.find(Service, run="yes")
        self.every = PERIOD if runs else None
        leased = [
            (it.id, it.version.index) for it in runs if not _needs_no_client(it, view.find(Task, service_id=it.id))
        ]
        self._heard = {key: self._heard.get(key, now) for key in leased}
        for (id_, _version), heard in self._heard.items():
            if now - heard >= LEASE:
                await self._store.update(partial(Tx.delete, kind=Service, id_=id_))
                log.info("removed run %s, which has no client", id_)


def _needs_no_client(run: Service, tasks: list[Task]) -> bool:
    return DETACHED in run.spec.labels and is_started(run) and any(is_live(it) and not has_ended(it) for it in tasks)
