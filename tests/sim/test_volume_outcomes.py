"""Errors that do not pass, and data that is lost or goes back in time. No operation may leave the service stopped."""

import copy
import re

import pytest

from swarm_agent.manager.volumes import arrival, commands, records
from swarm_agent.model.volume.volume_messages import DataOrigin

from .test_volume_moves import has_one_owner
from .volume_world import simulate


async def move(world, source, target):
    await world.move("data", target)


async def adopt_empty(world, source, target):
    await world.adopt("data", target, empty=True, force=True)


async def restore(world, source, target):
    """The commit of a restore or a recovery, whose host has downloaded an old backup."""
    target.disk.staging["job"] = 1
    await world.store.update(
        lambda tx: records.replace_data(tx, "data", target.node_id, DataOrigin.RESTORE, "job", rng=world.rng)
    )


def failing(operation, fault, *, in_place):
    """Returns what the user is told. The world checks at each write that the data is the former data."""

    async def scenario(world):
        source = await world.start("db", "data")
        target = source if in_place else world.others(source)[0]
        if fault == "container":
            target.plain["data"] = "by-hand"
        else:
            (source if fault == "stop" else target).fails = fault.replace("power", "install")
        await operation(world, source, target)
        await world.until(lambda: not world.running("db"))
        if fault == "power":
            await world.until(lambda: world.info("data").state == "arriving")
            target.power_off()

        def told():
            info = world.info("data")
            return info.failed_arrival.reason if info.failed_arrival else info.last_move and info.last_move.error

        await world.until(told, 1000)
        reason = told()
        await world.until(lambda: world.running("db") == [source.name], 30)
        before = world.writes["data"]
        await world.until(lambda: world.writes["data"] > before)
        target.mend()
        target.fails, target.plain = "", {}
        await world.wait(30)
        assert await has_one_owner(world, "data") is source
        return reason

    return simulate(scenario)


CAUSES = {
    "stop": "did not stop in time",
    "finish": "did not end within",
    "install": "input/output error",
    "install midway": "input/output error",
    "container": "a container uses it",
    "power": "it is down",
}
ARRIVALS = ("install", "install midway", "container")


@pytest.mark.parametrize(
    ("operation", "fault", "in_place"),
    [
        *((move, fault, False) for fault in CAUSES),
        *((operation, fault, True) for operation in (restore, adopt_empty) for fault in ARRIVALS),
        *((operation, "power", False) for operation in (restore, adopt_empty)),
    ],
)
def test_an_error_that_does_not_pass_ends_with_the_service_on_its_former_data(operation, fault, in_place):
    assert CAUSES[fault] in failing(operation, fault, in_place=in_place)


@pytest.mark.parametrize("fault", ["finish", "install"])
def test_a_drain_goes_on_to_another_host(fault):
    async def scenario(world):
        source = await world.start("db", "data")
        await world.set_node(source, availability="drain")
        await world.until(lambda: world.info("data").move)
        target = world.hosts[world.info("data").move.target]
        target.fails = fault
        [third] = (host for host in world.others(source) if host is not target)
        await world.until(lambda: world.running("db") == [third.name], 1000)
        assert await has_one_owner(world, "data") is third

    simulate(scenario)


def test_managers_that_were_restored_to_the_middle_of_a_move_do_not_go_back_to_the_old_copy():
    async def scenario(world):
        source = await world.start("db", "data")
        target = world.others(source)[0]
        target.fails = "install"
        await world.move("data", target)
        await world.until(lambda: world.info("data").state == "arriving")
        snapshot, target.fails = world.snapshot(), ""
        assert await has_one_owner(world, "data") is target
        target.power_off()
        await world.restore(snapshot)
        await world.wait(200)
        assert not world.running("db")
        target.mend()
        await world.until(lambda: (world.info("data").hostname, world.info("data").state) == (target.name, "ready"))

    simulate(scenario)


def test_the_simulation_notices_an_operation_without_an_end(monkeypatch):
    monkeypatch.setattr(arrival, "after_deadline", lambda tx, volume, *_: volume)
    with pytest.raises(AssertionError, match="not so after"):
        failing(restore, "container", in_place=True)


@pytest.mark.parametrize("reported", ["at once", "after the abort"])
def test_the_target_keeps_the_last_copy_when_the_source_loses_its_data(reported):
    async def scenario(world):
        source = await world.start("db", "data")
        target = world.others(source)[0]
        await world.move("data", target)

        def prune():
            if world.writes["data"] in target.disk.staging.values() and "data" in source.disk.data:
                del source.disk.data["data"]
                if reported != "at once":
                    source.cut()
                world.spawn(world.store.update(lambda tx: commands.cancel_move(tx, "data")))

        world.on_step = prune
        await world.until(lambda: world.info("data").last_move is not None)
        await world.wait(30)
        source.mend()
        await world.until(lambda: world.info("data").state == "missing")
        await world.wait(30)
        [kept] = world.info("data").copies
        assert (kept.hostname, kept.incomplete) == (target.name, True)
        world.on_step = lambda: None
        await world.adopt("data", target, copy=kept.id, force=True)
        assert await has_one_owner(world, "data") is target

    simulate(scenario)


def test_a_task_waits_on_a_disk_that_went_back_until_the_user_accepts_it():
    async def scenario(world):
        host = await world.start("db", "data")
        snapshot = copy.deepcopy(host.disk)
        host.raise_stamp("data")
        await world.wait(3)
        host.power_off()
        host.disk = snapshot
        host.mend()
        await world.until(lambda: re.search(r"\bolder\b.*swarm volume adopt", world.info("data").problem))
        assert f"swarm volume adopt data {host.name} --force" in world.info("data").problem
        await world.wait(30)
        assert not world.running("db")
        world.writes["data"] = snapshot.data["data"]
        await world.adopt("data", host, force=True)
        assert await has_one_owner(world, "data") is host

    simulate(scenario)
