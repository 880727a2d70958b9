"""A run's task starts once, keeps the rule of volumes, and does not outlive its client."""

from swarm_agent.manager.control import runs
from swarm_agent.model.objects import Service, Task
from swarm_agent.model.service.runs import LEASE, RunRequest

from .volume_world import simulate


async def renew(world, name, start=False):
    await world.store.update(lambda tx: runs.renew(tx, name, start=start))


async def begin(world, service, **options):
    job, _warnings = await world.store.update(
        lambda tx: runs.create(tx, RunRequest(service=service, **options), world.rng)
    )
    await world.wait(3)
    assert not world.running(job.spec.name)
    await renew(world, job.id, start=True)
    await world.until(lambda: world.running(job.spec.name))
    return job.spec.name


def test_a_silent_clients_run_is_removed_unless_it_is_detached():
    async def scenario(world):
        await world.start("db", "d{{.Task.Slot}}", replicas=2)
        silent, alive, detached = [await begin(world, "db", slot=2, detach=it) for it in (False, False, True)]
        for _ in range(4):
            await renew(world, alive)
            await world.wait(LEASE / 2)
        assert not world.running(silent) and not world.view.by_name(Service, silent)
        assert world.running(alive) == world.running(detached) == [world.info("d2").hostname]

    simulate(scenario)


def test_a_service_waits_for_the_run_that_writes_in_its_place():
    async def scenario(world):
        await world.start("db", "data")
        await world.update("db", "data", replicas=0)
        run = await begin(world, "db")
        await world.update("db", "data")
        await world.until(lambda: "end first" in world.reason("db"))
        assert not world.running("db")
        await world.remove(run)
        await world.until(lambda: world.running("db"))

    simulate(scenario)


def test_a_move_or_a_drain_stops_a_run_and_never_repeats_it():
    async def scenario(world):
        host = await world.start("db", "data")
        other = world.others(host)[0]
        for disturb in (lambda: world.moved("data", other), lambda: world.set_node(other, availability="drain")):
            run = await begin(world, "db", detach=True)
            await disturb()
            await world.wait(20)
            assert world.running("db") and not world.running(run)
            assert sum(task.service_name == run for task in world.view.all(Task)) == 1
        await world.until(lambda: len(world.view.all(Service)) == 1)

    simulate(scenario)
