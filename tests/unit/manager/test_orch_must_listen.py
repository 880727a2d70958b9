"""Only the tasks of an update fail for a closed routed port. A version that has served may take its time."""

import asyncio

from msgspec.structs import replace

from swarm_agent.model.objects import Network, StartRecord, Task
from swarm_agent.model.routing.routes import HOST
from swarm_agent.model.specs import NetworkSpec
from tests.sim.orchestration_world import update_config
from tests.sim.simulated import simulated
from tests.unit.manager.updates import started, updated


async def routed(w, **fields):
    await w.store.update(lambda tx: tx.create(Network(id="ingress", spec=NetworkSpec(name="ingress", ingress=True))))
    return await started(w, 1, labels={HOST: "shop.test"}, **fields)


@simulated
async def test_first_tasks_and_restarts_need_not_listen(w):
    service = await routed(w)
    await w.set_image(service, "good:2")
    await updated(w, service)
    (task,) = w.running(service)
    await w.hosts[task.node_id].kill(task.id)
    await asyncio.sleep(60)
    assert {one.cause: one.must_listen for one in w.tasks(service)} == {
        "scale": False,
        "update": True,
        "restart": False,
    }


@simulated
async def test_the_tasks_of_a_paused_update_must_listen_and_those_of_its_rollback_need_not(w):
    service = await routed(w, update_config=update_config(failure_action="pause"))
    await w.set_image(service, "crash")
    await updated(w, service, "paused")
    await asyncio.sleep(20)
    assert {one.must_listen for one in w.tasks(service) if one.cause == "restart"} == {True}
    await w.roll_back(service)
    await updated(w, service, "rollback_completed")
    assert [one.must_listen for one in w.running(service)] == [False]


@simulated
async def test_a_compose_task_is_compared_with_the_last_recorded_start(w):
    def note_start(tx):
        task = tx.get(Task, first.id)
        tx.update(replace(task, status=replace(task.status, start=record)))

    assert w.running(await routed(w))[0].usual_start is None
    service = await started(w, 1, labels={HOST: "compose.test", "swarm.task.compose": "true"})
    (first,), record = w.running(service), StartRecord(2, ["0.0.0.0:9090"])
    assert first.usual_start == StartRecord(180)
    await w.store.update(note_start)
    await w.set_image(service, "good:2")
    await updated(w, service)
    assert w.running(service)[0].usual_start == record
