"""Moves of volumes with a crash at every step, and seeded runs of random faults. SEEDS=N runs more seeds."""

from __future__ import annotations

import asyncio
import contextlib
import os

import pytest

from swarm_agent.manager.orchestrator import restart
from swarm_agent.manager.volumes import commands, move
from swarm_agent.model.errors import ClusterError
from swarm_agent.model.specs import UpdateConfig

from .volume_host import OPEN
from .volume_world import simulate

SEEDS = int(os.environ.get("SEEDS", "6"))
START_FIRST = UpdateConfig(parallelism=1, order="start-first")


async def crash(world, victim, how, seconds):
    if how == "leader":
        await world.depose()
        await asyncio.sleep(seconds)
        await world.lead()
        return
    await asyncio.sleep(seconds)
    victim.mend()


async def has_one_owner(world, *names, services=("db",)):
    """Wait until the volumes are at rest on one host, and the services write to them there."""

    def is_at_rest():
        infos = [world.info(name) for name in names]
        owner = infos[0].hostname
        holders = {host.name for host in world.hosts.values() for name in names if name in host.disk.data}
        return (
            all((it.state, it.hostname) == ("ready", owner) for it in infos)
            and holders == {owner}
            and all(world.running(service) == [owner] for service in services)
            and not any(host.disk.staging for host in world.hosts.values())
            and not any(copy.incomplete for it in infos for copy in it.copies)
        )

    await world.until(is_at_rest, 200)
    before = world.writes[names[0]]
    await world.until(lambda: world.writes[names[0]] > before)
    owner = world.hosts[world.info(names[0]).hostname]
    assert all(owner.disk.markers[name].state is OPEN for name in names)
    return owner


def move_with_crash(step, side, how, seconds, *, drain):
    """Move two volumes of one task, and crash after this step. Returns the steps of the move, and whether it moved."""

    async def scenario(world):
        source = await world.start("db", "data", "wal")
        steps, crashed = 0, asyncio.Event()

        async def fault(victim):
            await crash(world, victim, how, seconds)
            crashed.set()

        def count():
            nonlocal steps
            steps += 1
            if steps == step:
                info = world.info("data")
                target = (info.move or info.last_move).target if info.move or info.last_move else "host3"
                victim = source if side == "source" else world.hosts[target]
                {"power": victim.power_off, "cut": victim.cut, "leader": lambda: None}[how]()
                world.spawn(fault(victim))

        world.on_step = count
        await (world.set_node(source, availability="drain") if drain else world.move("data"))
        await world.until(lambda: world.info("data").last_move is not None)
        await world.until(lambda: steps < step or crashed.is_set())
        if drain:
            await world.until(lambda: world.info("data").hostname != source.name)
        return await has_one_owner(world, "data", "wal") is not source, steps

    return simulate(scenario)


@pytest.mark.parametrize(
    ("side", "how", "seconds", "drain"),
    [
        ("source", "power", 8, False),
        ("source", "cut", 8, False),
        ("target", "power", 8, False),
        ("target", "cut", 8, True),
        ("", "leader", 2, False),
    ],
)
def test_a_crash_at_any_step_ends_with_one_owner_and_whole_data(side, how, seconds, drain):
    _, steps = move_with_crash(10**6, side, how, seconds, drain=drain)
    assert steps > 25
    outcomes = {move_with_crash(step, side, how, seconds, drain=drain)[0] for step in range(1, steps + 1)}
    assert outcomes == ({True} if drain or how == "leader" else {True, False})


async def random_faults(world):
    rng = world.rng
    await world.start("db", "data", update_config=START_FIRST, rollback_config=START_FIRST)
    await world.start("app", "data:ro", "files")
    await world.start("cache", "part-{{.Task.Slot}}", replicas=2)

    async def redeploy():
        await world.remove("db")
        await world.create("db", "data", update_config=START_FIRST, rollback_config=START_FIRST)

    async def new_leader():
        await crash(world, None, "leader", rng.random() * 3)

    async def act():
        host, name = rng.choice(list(world.hosts.values())), rng.choice(("data", "files", "part-1"))
        host.stop_takes, host.full = rng.choice((0, 1, 70)), rng.random() < 0.1
        options = {"update_config": START_FIRST, "rollback_config": START_FIRST}
        action = rng.choice((
            host.power_off, host.cut, host.mend, host.mend, host.mend, host.kill_containers, redeploy, new_leader,
            lambda: world.move(name, host), lambda: world.move(name),
            lambda: world.store.update(lambda tx: commands.cancel_move(tx, name)),
            lambda: world.set_node(host, availability=rng.choice(("drain", "active", "active", "pause"))),
            lambda: world.update("db", "data", force=True, label=rng.choice(("managed", "")), **options),
            lambda: world.update("db", "data", rollback="previous", **options),
            lambda: world.update("cache", "part-{{.Task.Slot}}", replicas=rng.randrange(4)),
        ))  # fmt: skip
        with contextlib.suppress(ClusterError):
            if asyncio.iscoroutine(work := action()):
                await work
        await world.wait(rng.choice((0, 0.3, 1, 2, 6)))

    for _ in range(40):
        await act()
    for host in world.hosts.values():
        host.mend()
        host.stop_takes, host.full = 0, False
        await world.set_node(host, availability="active")
    await world.update("cache", "part-{{.Task.Slot}}", replicas=1)
    await has_one_owner(world, "data", "files", services=("db", "app"))
    await has_one_owner(world, "part-1", services=("cache",))


@pytest.mark.parametrize("seed", range(SEEDS))
def test_random_faults_lose_no_write_and_start_no_second_writer(seed):
    simulate(random_faults, seed)


def test_the_simulation_notices_a_commit_without_the_last_copy(monkeypatch):
    real = move._is_through
    monkeypatch.setattr(move, "_is_through", lambda facts, it: facts.move.phase == "finish" or real(facts, it))
    with pytest.raises(AssertionError, match="writes to data"):
        move_with_crash(10**6, "", "leader", 0, drain=False)


def test_the_simulation_notices_a_replacement_that_starts_too_early(monkeypatch):
    async def scenario(world):
        host = await world.start("db", "data")
        host.stop_takes = 70
        await world.update("db", "data", force=True)
        await world.wait(80)

    simulate(scenario)
    monkeypatch.setattr(restart, "has_rival", lambda *_: False)
    with pytest.raises(AssertionError, match="both write"):
        simulate(scenario)
