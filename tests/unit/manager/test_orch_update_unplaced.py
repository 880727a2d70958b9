"""Unlike in Swarm, an update ends when its tasks find no node."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from swarm_agent.model.specs import ContainerSpec, Placement, ServiceSpec
from tests.sim.orchestration_world import World, replace, update_config, world
from tests.sim.virtual_time import run
from tests.unit.manager.updates import started, updated


def nowhere(w: World, service: str, **labels: str) -> Any:
    """Update the service to a spec that no node satisfies. `labels` become its `swarm.update.*` labels."""

    def change(spec: ServiceSpec) -> ServiceSpec:
        container = ContainerSpec(image="good:2")
        template = replace(
            spec.task_template, container_spec=container, placement=Placement(constraints=["node.labels.x==1"])
        )
        return replace(
            spec, task_template=template, labels={f"swarm.update.{key}": text for key, text in labels.items()}
        )

    return w.change(service, change)


@pytest.mark.parametrize("order", ["stop-first", "start-first"])
def test_an_update_that_finds_no_node_pauses_and_says_why(order: str) -> None:
    async def main() -> None:
        async with world(placing=True) as w:
            service = await started(w, update_config=update_config(order=order))
            await nowhere(w, service, place_within="2m")
            await asyncio.sleep(119)
            assert w.status(service) == "updating"
            await updated(w, service, "paused", 3)
            task = next(task for task in w.tasks(service) if task.update)
            assert w.message(service) == (
                f"update paused because task {task.id} found no node within 120 s: "
                "no suitable node (scheduling constraints not satisfied on 3 nodes)"
            )
            assert len(w.running(service)) == (4 if order == "start-first" else 3)
            await w.set_node(w.node_ids[0], labels={"x": "1"})  # the waiting task starts; the update stays paused
            await w.until(lambda: len(w.running(service, "good:2")) == 1)
            await asyncio.sleep(60)
            assert w.status(service) == "paused" and len(w.running(service, "good:2")) == 1

    run(main())


def test_an_update_that_finds_no_node_is_rolled_back_if_configured() -> None:
    async def main() -> None:
        async with world(placing=True) as w:
            service = await started(w, update_config=update_config(failure_action="rollback"))
            await nowhere(w, service, place_within="30s")
            await updated(w, service, "rollback_completed", 60)
            assert len(w.running(service, "good")) == 4
            assert w.message(service) == "rollback completed"

    run(main())


def test_failure_action_continue_does_not_block_the_other_slots() -> None:
    async def main() -> None:
        async with world(placing=True) as w:
            service = await started(w, 3, update_config=update_config(failure_action="continue", order="start-first"))
            await nowhere(w, service, place_within="10s")
            await w.until(lambda: len([task for task in w.tasks(service) if task.update]) == 3, 40)
            assert len(w.running(service, "good")) == 3

    run(main())


@pytest.mark.parametrize(("labels", "still"), [({"place_within": "off"}, 86400), ({}, 14 * 60)])
def test_the_placement_timeout_defaults_to_15_minutes_and_can_be_turned_off(labels: dict[str, str], still: int) -> None:
    async def main() -> None:
        async with world(placing=True) as w:
            service = await started(w)
            await nowhere(w, service, **labels)
            await asyncio.sleep(still)
            assert w.status(service) == "updating"
            if not labels:
                await updated(w, service, "paused", 120)

    run(main())


def test_the_placement_timeout_survives_a_leader_change() -> None:
    async def main() -> None:
        async with world(placing=True) as w:
            service = await started(w)
            await nowhere(w, service, place_within="60s")
            await asyncio.sleep(40)
            await w.depose()
            await w.lead()
            await updated(w, service, "paused", 25)

    run(main())
