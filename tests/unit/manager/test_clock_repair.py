"""The whole leader in virtual time, with a clock that is wrong for a while."""

from __future__ import annotations

import asyncio
import random

import pytest

from swarm_agent.manager.leader import Leader
from swarm_agent.manager.orchestrator.tasks import age_order
from swarm_agent.manager.predicates import is_live, is_running
from swarm_agent.model.objects import Cluster, Node, Service, Task, TaskStatus, Version
from swarm_agent.model.routing.certificates import Certificate
from swarm_agent.model.session import Statuses, TaskStatusUpdate
from swarm_agent.model.specs import (
    ContainerSpec,
    NodeSpec,
    Replicated,
    ReplicatedJob,
    RestartPolicy,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
)
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import SECOND, rfc3339
from swarm_agent.pki.row_signatures import new_key
from tests.memory_store import memory_store
from tests.sim import virtual_time

from .test_orch_leader import Agent

DAY = 86400 * SECOND


class World:
    """One node. A new leader follows when the loops ask for it, as on a manager."""

    def __init__(self) -> None:
        self.error, self.restarts = 0, 0
        self.store = memory_store(clock=lambda: rfc3339(self.clock()))
        self.work: list[asyncio.Task] = []

    def clock(self) -> int:
        return virtual_time.clock() + self.error

    async def start(self) -> None:
        node = Node(id="node", spec=NodeSpec(role="worker", availability="active"))
        await self.store.update(lambda tx: [tx.create(Cluster(id="cluster", row_key=new_key())), tx.create(node)])
        await self.lead()

    async def lead(self) -> None:
        self.leader = Leader(self.store, rng=random.Random(self.store.view().index), clock=self.clock, restart=self.ask)
        await self.leader.start()
        self.agent = Agent("node", "192.0.2.1")
        self.work += map(asyncio.create_task, (self.leader.dispatcher.session("node", self.agent), self.agent.beat()))

    def ask(self) -> None:
        self.restarts += 1
        self.work.append(asyncio.create_task(self.elect()))

    async def elect(self, error: int | None = None) -> None:
        await self.leader.stop()
        self.error = self.error if error is None else error
        await self.lead()

    async def correct(self, by_election: bool) -> None:
        if by_election:
            await self.elect(error=0)
        self.error = 0

    async def create(self, mode: ServiceMode, labels: dict[str, str], policy: RestartPolicy | None = None) -> None:
        template = TaskSpec(container_spec=ContainerSpec(image="app"), restart_policy=policy)
        spec = ServiceSpec(name="app", labels=labels, task_template=template, mode=mode)
        await self.store.update(lambda tx: tx.create(Service(id="app", spec=spec, spec_version=Version(index=1))))
        await asyncio.sleep(2)

    async def end_task(self, state: TaskState, then: float) -> str:
        task = next(it for it in self.tasks() if is_running(it))
        self.agent._say(Statuses(updates=[TaskStatusUpdate(task.id, TaskStatus(state=state))]))
        await asyncio.sleep(then)
        return task.id

    def tasks(self) -> list[Task]:
        return sorted(self.store.view().all(Task), key=age_order)

    def runs(self) -> int:
        return self.store.view().get(Service, "app").released or 0


def story(test):
    async def told(by_election):
        world = World()
        await world.start()
        await test(world, by_election)

    @pytest.mark.parametrize("by_election", [False, True], ids=["the clock is set", "another manager leads"])
    def run(by_election):
        virtual_time.run(told(by_election))

    return run


ONE = ServiceMode(replicated=Replicated(replicas=1))
JOB = ServiceMode(replicated_job=ReplicatedJob(max_concurrent=1, total_completions=1))
EACH_MINUTE = {"swarm.job.cron": "* * * * *", "swarm.job.overlap": "replace"}


@story
async def test_a_restart_waits_for_its_delay_and_the_history_keeps_its_order(world, by_election):
    await world.create(ONE, {}, RestartPolicy(condition="any", delay=30 * SECOND))
    ended = [await world.end_task(TaskState.FAILED, then=40)]
    world.error = 2 * DAY
    ended += [await world.end_task(TaskState.FAILED, then=40), await world.end_task(TaskState.FAILED, then=1)]
    await world.correct(by_election)
    await asyncio.sleep(20)
    assert not any(map(is_running, world.tasks()))
    await asyncio.sleep(20)
    ended.append(await world.end_task(TaskState.FAILED, then=40))
    *history, newest = world.tasks()
    assert [it.id for it in history] == ended
    assert is_running(newest) and is_live(newest) and world.restarts == 1


@story
async def test_a_schedule_resumes(world, by_election):
    await world.create(JOB, EACH_MINUTE)
    world.error = 2 * DAY
    await asyncio.sleep(120)
    await world.correct(by_election)
    before = world.runs()
    await asyncio.sleep(300)
    assert world.runs() - before == 5


@story
async def test_a_job_that_was_created_under_the_wrong_clock_runs(world, by_election):
    world.error = 2 * DAY
    await world.create(JOB, EACH_MINUTE)
    await world.correct(by_election)
    await asyncio.sleep(130)
    assert world.runs() >= 2


@story
async def test_a_schedule_goes_on_while_the_clock_is_behind_and_afterwards(world, by_election):
    await world.create(JOB, EACH_MINUTE)
    await asyncio.sleep(120)
    world.error, before = -2 * DAY, world.runs()
    await asyncio.sleep(180)
    assert world.runs() - before == 3
    await world.correct(by_election)
    await asyncio.sleep(70)
    before = world.runs()
    await asyncio.sleep(180)
    assert world.runs() - before == 3


@story
async def test_the_wait_after_a_failed_order_keeps_its_length(world, by_election):
    world.error = 2 * DAY
    record = Certificate(id="shop.example.com", retry_at=world.clock() + 600 * SECOND)
    await world.store.update(lambda tx: tx.create(record))
    await world.correct(by_election)
    await asyncio.sleep(10)
    left = world.store.view().get(Certificate, record.id).retry_at - world.clock()
    assert 580 * SECOND < left <= 600 * SECOND


@story
async def test_a_small_difference_changes_nothing(world, by_election):
    world.error = 30 * SECOND
    await world.create(ONE, {})
    [before] = world.tasks()
    await world.correct(by_election)
    await asyncio.sleep(20)
    assert [it.created_at for it in world.tasks()] == [before.created_at]
    assert world.restarts == 0
