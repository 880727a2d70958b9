"""Scheduler decisions: how they are made, confirmed and retried after a refusal, and how the loop stores them."""

from __future__ import annotations

import asyncio
import gc
from collections import Counter
from collections.abc import AsyncIterator
from typing import Any

import pytest

from swarm_agent.manager.scheduler.core import Scheduler, SchedulerCore
from swarm_agent.model.errors import NoLeader
from swarm_agent.model.objects import Node, Task, TaskStatus
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import rfc3339
from swarm_agent.store.store import Store
from swarm_agent.store.view import Change, creations
from tests.memory_store import memory_store
from tests.support.waiting import until
from tests.unit.manager.scheduler_world import NOW, World, node, placed, replace, reserving, task


def test_an_assigned_task_carries_swarms_message_and_time() -> None:
    wanted = task()
    world = World(node("a"), wanted)
    (assigned,) = world.plan()
    assert assigned.node_id == "a"
    assert assigned.status == TaskStatus(
        timestamp=rfc3339(NOW), state=TaskState.ASSIGNED, message="scheduler assigned task to node"
    )


def test_searching_makes_no_work_for_the_garbage_collector() -> None:
    """A collection pauses the whole manager. With 100,000 tasks in memory, it takes a third of a second."""
    nodes = [node(f"n{number}", labels={"rack": f"r{number % 3}"}) for number in range(9)]
    spread = placed("node.labels.rack != r2", prefer=("node.labels.rack",))
    world = World(*nodes, *(task(service, spec=spread) for service in "abcdef" for _ in range(4)))
    gc.collect()
    gc.disable()
    try:
        while world.core.busy:
            world.core.plan(7, NOW)
        assert gc.collect() == 0
    finally:
        gc.enable()


def test_a_preassigned_task_is_confirmed_or_waits_for_its_own_node() -> None:
    fits = task("g", node_id="a", spec=reserving(cpus=1))
    big = task("h", node_id="b", spec=reserving(cpus=5))
    world = World(node("a"), node("b"), node("c"), fits, big)
    world.plan()
    assert world.task(fits).status.message == "scheduler confirmed task can run on preassigned node"
    assert world.task(big).status.err == "insufficient resources on 1 node"
    assert world.task(big).node_id == "b"


def test_the_scheduler_shuts_down_a_task_that_was_stopped_before_it_had_a_node() -> None:
    stopped = [
        task(desired_state=TaskState.SHUTDOWN),
        task(desired_state=TaskState.SHUTDOWN, status=TaskStatus(state=TaskState.NEW)),
    ]
    removed = task(desired_state=TaskState.REMOVE)
    world = World(node("a"), *stopped, removed)
    world.plan()
    assert [world.task(each).status.state for each in stopped] == [TaskState.SHUTDOWN] * 2
    assert world.task(removed) == removed, "the reaper deletes those"


def test_refused_decisions_are_undone_and_made_again() -> None:
    first, second = task(spec=reserving(cpus=3)), task(spec=reserving(cpus=3))
    core = SchedulerCore()
    core.apply(creations([node("a"), first, second]), NOW)
    decisions = core.plan(10, NOW)
    (assigned,) = [each for each in decisions if each.node_id]
    stored = {first.id: first, second.id: second, assigned.id: None}
    core.apply([Change(Task, each, stored[each.id]) for each in decisions], NOW)
    (again,) = [each for each in core.plan(10, NOW) if each.node_id]
    assert again.id != assigned.id


def test_a_refused_reason_for_waiting_is_reported_again() -> None:
    waiting = task()
    world = World(waiting)
    (refused,) = world.core.plan(10, NOW)
    world.core.apply([Change(Task, refused, waiting)], NOW)
    assert [each.status.err for each in world.plan()] == ["no suitable node"]


# --- the loop on the store -------------------------------------------------------------------------------------------


@pytest.fixture
async def store() -> AsyncIterator[Store]:
    store = memory_store()
    scheduler = Scheduler(store, clock=lambda: NOW)
    await scheduler.start()
    yield store
    await scheduler.stop()
    await store.close()


async def create(store: Store, *objects: Any) -> None:
    await store.update(lambda tx: [tx.create(obj) for obj in objects])


async def test_pending_tasks_in_the_store_become_assigned(store: Store) -> None:
    tasks = [task() for _ in range(500)]
    await create(store, *tasks)
    await until(lambda: all(each.status.err for each in store.view().all(Task)))
    await create(store, node("a"), node("b"))
    await until(lambda: all(each.status.state is TaskState.ASSIGNED for each in store.view().all(Task)))
    assert Counter(each.node_id for each in store.view().all(Task)) == {"a": 250, "b": 250}


async def test_a_node_drained_while_an_assignment_is_written_gets_no_task(
    store: Store, monkeypatch: pytest.MonkeyPatch
) -> None:
    await create(store, node("a"))
    wanted, update = task(), store.update

    def drain(tx: Any) -> None:
        stored = tx.get(Node, "a")
        tx.update(replace(stored, spec=replace(stored.spec, availability="drain")))

    async def drain_first(assign: Any) -> Any:
        """The scheduler has chosen the node. The drain is stored just before its write."""
        monkeypatch.setattr(store, "update", update)
        await update(drain)
        return await update(assign)

    monkeypatch.setattr(store, "update", drain_first)
    await update(lambda tx: tx.create(wanted))
    await until(lambda: store.view().get(Task, wanted.id).status.err)
    assert store.view().get(Task, wanted.id).status.state is TaskState.PENDING


async def test_the_loop_survives_a_time_without_quorum() -> None:
    store = memory_store()
    await create(store, node("a"), task())
    scheduler = Scheduler(store)
    proposer = store.proposer
    proposer.refusal = NoLeader()  # type: ignore[union-attr]
    await scheduler.start()
    await asyncio.sleep(0.05)
    assert [each.status.state for each in store.view().all(Task)] == [TaskState.PENDING]
    proposer.refusal = None  # type: ignore[union-attr]
    await until(lambda: all(each.status.state is TaskState.ASSIGNED for each in store.view().all(Task)))
    await scheduler.stop()


async def test_a_malformed_task_is_skipped_and_the_others_are_scheduled(store: Store) -> None:
    broken = task(status=TaskStatus(state=TaskState.FAILED, timestamp="never"), node_id="a", service_id="s")
    await create(store, node("a"), broken)
    wanted = task()
    await create(store, wanted)
    await until(lambda: store.view().get(Task, wanted.id).node_id == "a")


async def test_a_malformed_task_is_also_skipped_when_the_scheduler_starts() -> None:
    store = memory_store()
    broken = task(status=TaskStatus(state=TaskState.FAILED, timestamp="never"), node_id="a", service_id="s")
    wanted = task()
    await create(store, node("a"), broken, wanted)
    scheduler = Scheduler(store, clock=lambda: NOW)
    await scheduler.start()
    try:
        await until(lambda: store.view().get(Task, wanted.id).node_id == "a")
    finally:
        await scheduler.stop()
