"""What the label swarm.task.compose changes for tasks that end. Services without it behave as in Swarm."""

import asyncio

import pytest

from swarm_agent.model.service.extensions import COMPOSE
from swarm_agent.model.specs import RestartPolicy
from swarm_agent.status.services import summarize
from swarm_client.rules.restart_labels import UNTIL_SUCCESS
from tests.sim.orchestration_world import clock, update_config, world
from tests.sim.virtual_time import run

pytestmark = pytest.mark.parametrize("labels", [{}, {COMPOSE: "true"}], ids=["swarm", "compose"])
NEVER = {"restart_policy": RestartPolicy(condition="none")}


@pytest.mark.parametrize("order", ["stop-first", "start-first"])
def test_a_drained_replica_without_restarts_is_replaced(labels, order):
    async def main():
        async with world() as w:
            service = await w.create("good", labels=labels, template=NEVER, update_config=update_config(order=order))
            await w.until(lambda: w.running(service))
            drained = w.running(service)[0].node_id
            await w.set_node(drained, availability="drain")
            await asyncio.sleep(60)
            assert [task.node_id != drained for task in w.running(service)] == [True] * len(labels)

    run(main())


def test_finished_work_fails_no_update_and_wants_no_task(labels):
    async def main():
        async with world() as w:
            service = await w.create("exits:1", labels=labels, template=NEVER)
            await asyncio.sleep(30)
            await w.set_image(service, "exits:2")
            await asyncio.sleep(30)
            wanted = summarize(w.store.view(), w.service(service), clock()).row.wanted
            assert (w.status(service), wanted) == (("completed", 0) if labels else ("paused", 1))

    run(main())


@pytest.mark.parametrize("more", [{UNTIL_SUCCESS: "true"}, {}], ids=["unset", "always"])
def test_work_without_restart_is_done_once(labels, more):
    async def main():
        async with world() as w:
            service = await w.create("exits:15", labels=labels | more)
            await asyncio.sleep(30)
            summary = summarize(w.store.view(), w.service(service), clock())
            is_done = bool(labels and more)
            assert (summary.row.running, summary.row.completed, summary.problem) == (not is_done, is_done, None)

    run(main())


def test_a_task_without_a_restart_policy_returns_after_a_crash(labels):
    async def main():
        async with world() as w:
            service = await w.create("dies:15", labels=labels | {UNTIL_SUCCESS: "true"})
            await w.until(lambda: w.running(service))
            [first] = w.running(service)
            await asyncio.sleep(30)
            assert [task.id != first.id for task in w.running(service)] == [True]

    run(main())


def test_a_server_that_has_stopped_still_lacks_its_task(labels):
    async def main():
        async with world() as w:
            policy = RestartPolicy(condition="on-failure")
            service = await w.create("exits:1", labels=labels, template={"restart_policy": policy})
            await asyncio.sleep(30)
            row = summarize(w.store.view(), w.service(service), clock()).row
            assert (row.running, row.wanted) == (0, 1)

    run(main())
