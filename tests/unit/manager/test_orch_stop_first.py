"""A start-first update does not wait for what its own old task holds."""

from __future__ import annotations

import asyncio

import pytest

from swarm_agent.model.specs import EndpointSpec, Global, Placement, PortConfig, ServiceMode
from tests.sim.orchestration_world import replace, update_config
from tests.sim.simulated import simulated
from tests.unit.manager.updates import started, updated

PORT = {"endpoint_spec": EndpointSpec(ports=[PortConfig(target_port=80, published_port=80, publish_mode="host")])}
HOLDS = "the old task holds host port 80/tcp"
START_FIRST = update_config(order="start-first")


def fewest_running(w, service):
    """A list whose smallest item is the fewest tasks that ran from now on."""
    counts = []
    w.checks.append(lambda _: counts.append(len(w.running(service))))
    return counts


@pytest.mark.parametrize(
    ("fields", "why"),
    [
        (PORT, HOLDS),
        ({**PORT, "mode": ServiceMode(global_=Global())}, HOLDS),
        ({"template": {"placement": Placement(max_replicas=1)}}, "no node may have another replica"),
    ],
)
@simulated
async def test_without_a_free_node_tasks_are_replaced_stop_first_one_by_one(w, fields, why):
    web = await started(w, 3, update_config=START_FIRST, rollback_config=START_FIRST, **fields)
    counts = fewest_running(w, web)
    await w.set_image(web, "good:2")
    await w.until(lambda: w.message(web) == f"update in progress; replacing tasks stop-first, because {why}", 2)
    await updated(w, web, seconds=20)
    assert w.message(web) == f"update completed; tasks were replaced stop-first, because {why}"
    assert len(w.running(web, "good:2")) == 3
    await w.roll_back(web)
    await updated(w, web, "rollback_completed", 20)
    assert len(w.running(web, "good")) == 3 and min(counts) == 2


@simulated
async def test_with_a_free_node_the_update_stays_start_first(w):
    web = await started(w, 1, update_config=START_FIRST, **PORT)
    counts = fewest_running(w, web)
    await w.set_image(web, "good:2")
    await updated(w, web)
    assert min(counts) == 1 and w.message(web) == "update completed"


@pytest.mark.parametrize("parallelism", [1, 2])
@simulated
async def test_a_node_that_is_about_to_be_free_keeps_the_update_start_first(w, parallelism):
    web = await started(w, 2, update_config=replace(START_FIRST, parallelism=parallelism), **PORT)
    counts = fewest_running(w, web)
    await w.set_image(web, "good:2")
    await updated(w, web)
    assert min(counts) == 2 and w.message(web) == "update completed"


@pytest.mark.parametrize("parallelism", [0, 2])
@simulated
async def test_several_slots_go_stop_first_at_once(w, parallelism):
    web = await started(w, 3, update_config=replace(START_FIRST, parallelism=parallelism), **PORT)
    await w.set_image(web, "good:2")
    await updated(w, web, seconds=20)
    assert len(w.running(web, "good:2")) == 3


@simulated
async def test_the_old_task_stays_if_its_node_could_not_take_the_new_one(w):
    web = await started(w, 3, update_config=START_FIRST, **PORT)
    nowhere = Placement(constraints=["node.labels.x==1"])
    await w.change(web, lambda spec: replace(spec, task_template=replace(spec.task_template, placement=nowhere)))
    await asyncio.sleep(100)
    assert len(w.running(web)) == 3 and w.message(web) == "update in progress"
