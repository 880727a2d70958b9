"""The volumes of one task stay together, and come together again."""

from __future__ import annotations

import re

import pytest
from msgspec.structs import replace

from swarm_agent.manager.backups.recovery import NewOwners
from swarm_agent.manager.control.services import create_service
from swarm_agent.manager.volumes.records import find_volume
from swarm_agent.model.errors import FailedPrecondition
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.volume.volume_labels import BESIDE

from .volume_world import simulate, spec_of

VOLUMES = "data", "kept{{.Task.Slot}}"


def owners(world, *names):
    return {world.info(name).hostname for name in names}


async def apart(world):
    """Two volumes without a service, on two hosts. Returns those hosts."""
    first = await world.start("db", "a1", "b1")
    await world.remove("db")
    await world.moved("b1", second := world.others(first)[1])
    return first, second


@pytest.mark.parametrize("seed", range(3))
def test_a_service_that_returns_to_a_drained_host_takes_its_volumes_to_one_host(seed):
    async def scenario(world):
        host = await world.start("db", *VOLUMES)
        await world.remove("db")
        await world.set_node(host, availability="drain")
        await world.wait(5)
        await world.start("db", *VOLUMES)
        assert world.info("data").last_move.id == world.info("kept1").last_move.id

    simulate(scenario, seed)


@pytest.mark.parametrize(("pause", "stack", "hosts"), [(0, "shop", 1), (10, "shop", 1), (10, "blog", 2)])
def test_new_volumes_join_those_of_their_stack_that_a_later_service_mounts_with_them(pause, stack, hosts):
    async def scenario(world):
        for name, own, other in (("worker", "uploads", "static"), ("migrate", "static", "uploads")):
            spec = spec_of(name, own, stack="shop" if name == "worker" else stack)
            spec = replace(spec, labels={**spec.labels, BESIDE: other})
            await world.store.update(lambda tx, spec=spec: create_service(tx, spec, world.rng))
            await world.wait(pause)
        await world.until(lambda: world.running("worker") and world.running("migrate"))
        assert len(owners(world, "uploads", "static")) == hosts

    simulate(scenario, 0)


def test_the_volumes_of_a_service_without_replicas_leave_together():
    async def scenario(world):
        host = await world.start("db", *VOLUMES)
        await world.update("db", *VOLUMES, replicas=0)
        await world.until(lambda: not world.running("db"))
        await world.set_node(host, availability="drain")
        await world.until(lambda: host.name not in owners(world, "data", "kept1"))
        assert len(owners(world, "data", "kept1")) == 1

    simulate(scenario)


@pytest.mark.parametrize("drained", [1, 2])
def test_a_drain_brings_volumes_together_that_are_apart(drained):
    async def scenario(world):
        for host in (await apart(world))[:drained]:
            await world.set_node(host, availability="drain")
        await world.start("db", "a1", "b1")
        assert len(owners(world, "a1", "b1")) == 1

    simulate(scenario)


def test_a_move_without_a_node_goes_to_the_tasks_other_volume():
    async def scenario(world):
        _, second = await apart(world)
        await world.start("busy", on=[f"node.hostname=={second.name}"])
        await world.create("db", "a1", "b1")
        await world.move("a1")
        await world.until(lambda: world.running("db") == [second.name])

    simulate(scenario)


@pytest.mark.parametrize("allowed", [0, 1, 2])
def test_the_advice_for_volumes_that_are_apart_starts_the_task(allowed):
    async def scenario(world):
        await apart(world)
        wanted = list(world.hosts)[allowed]
        await world.create("db", "a1", "b1", on=[f"node.hostname=={wanted}"])
        await world.until(lambda: re.search(r"together.*swarm volume move", world.reason("db")))
        for name, host in re.findall(r"swarm volume move (\w+) ?(\w*)", world.reason("db")):
            await world.move(name, world.hosts.get(host))
            await world.until(lambda name=name: world.info(name).state == "ready")
        await world.until(lambda: world.running("db") == [wanted])

    simulate(scenario)


async def start_in(world, stack, name, *volumes, **options):
    """Start a service of a stack, and return its host."""
    spec = spec_of(name, *volumes, stack=stack, **options)
    spec = replace(spec, labels=spec.labels | {STACK: stack})
    await world.store.update(lambda tx: create_service(tx, spec, world.rng))
    await world.until(lambda: world.running(name))
    return world.hosts[world.running(name)[0]]


def test_a_borrowed_volume_moves_only_when_it_is_named():
    async def scenario(world):
        host = await start_in(world, "blog", "db", "posts")
        await start_in(world, "shop", "app", "posts:ro", "files")
        with pytest.raises(FailedPrecondition, match=r"borrowed .*swarm volume move posts"):
            await world.move("files")
        await world.move("posts")
        await world.until(lambda: world.running("db") == world.running("app") not in ([], [host.name]))

    simulate(scenario)


def test_a_borrowers_constraint_blocks_neither_a_drain_nor_a_recovery():
    async def scenario(world):
        host = await start_in(world, "blog", "db", "posts")
        await start_in(world, "shop", "app", "posts:ro", on=[f"node.hostname=={host.name}"])
        await world.set_node(host, availability="drain")
        lost = replace(find_volume(world.view, "posts"), node_id="gone")
        assert NewOwners(world.view, 0).choose(lost, "")
        await world.until(lambda: world.running("db") not in ([], [host.name]))

    simulate(scenario)
