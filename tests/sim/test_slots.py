"""A service with a volume for each slot loses one slot at a time to drains and updates."""

from __future__ import annotations

import re

import pytest
from msgspec.structs import replace

from swarm_agent.manager.control import services
from swarm_agent.manager.control.lookup import find
from swarm_agent.model.errors import InvalidArgument
from swarm_agent.model.objects import Service
from swarm_agent.model.specs import Placement, Replicated, ServiceMode, UpdateConfig
from swarm_agent.model.states import TaskState
from tests.support.waiting import until

from .volume_world import simulate, spec_of

MAX_DOWN = "swarm.update.max_down"


class Database:
    """Three slots on three hosts. `fewest`: the lowest number of its containers after any step."""

    def __init__(self, world):
        self.world, self.fewest = world, 3

    async def start(self, spare):
        world, spec = self.world, spec_of("db", "d{{.Task.Slot}}", replicas=3)
        spec = replace(spec, task_template=replace(spec.task_template, placement=Placement(max_replicas=1)))
        await world.store.update(lambda tx: services.create_service(tx, spec, world.rng))
        await world.until(lambda: len(self.hosts) == 3)
        for number in range(spare):
            await world.join(f"spare{number}")
        await world.wait(5)
        world.on_step = self._count
        return [world.hosts[world.info(f"d{slot}").hostname] for slot in (1, 2, 3)]

    def _count(self):
        self.fewest = min(self.fewest, len(self.hosts))

    @property
    def hosts(self):
        return set(self.world.running("db"))

    @property
    def status(self):
        return find(self.world.view, Service, "db").update_status

    async def change(self, labels=(), restart=False, **fields):
        def write(tx):
            old = find(tx, Service, "db")
            template = replace(old.spec.task_template, force_update=old.spec.task_template.force_update + restart)
            spec = replace(old.spec, labels=old.spec.labels | dict(labels), task_template=template, **fields)
            services.update_service(tx, "db", old.version.index, spec, self.world.rng)

        await self.world.store.update(write)


def with_spare_hosts(*counts):
    def decorate(scenario):
        @pytest.mark.parametrize("spare", counts)
        def test(spare):
            async def run(world):
                db = Database(world)
                await scenario(world, db, *await db.start(spare))

            simulate(run)

        return test

    return decorate


async def lose(world, host):
    host.power_off()
    await world.until(lambda: re.search(r"volume d\d .* down", world.reason("db")))


@with_spare_hosts(0, 1)
async def test_a_drain_waits_for_a_lost_slot_and_says_so(world, db, first, second, third):
    await lose(world, first)
    await world.set_node(second, availability="drain")
    await world.wait(30)
    await world.depose()
    await world.lead()
    await world.wait(30)
    assert db.fewest == 2
    assert re.search(r"slot 1 .* db .*down", world.info("d2").problem)
    first.mend()
    await world.until(lambda: second.name not in db.hosts)
    assert db.fewest == 2


@with_spare_hosts(2)
async def test_two_drains_move_their_slots_in_turn(world, db, first, second, third):
    for host in (first, second):
        await world.set_node(host, availability="drain")
    await world.until(lambda: db.hosts == {"spare0", "spare1", third.name})
    assert db.fewest == 2


@with_spare_hosts(0)
async def test_two_drains_without_a_spare_host_stop_one_slot(world, db, first, second, third):
    for host in (first, second):
        await world.set_node(host, availability="drain")
    await world.wait(60)
    assert len(db.hosts) == 2
    stopped = second if first.name in db.hosts else first
    await world.set_node(stopped, availability="active")
    await world.until(lambda: db.hosts == {stopped.name, third.name})
    assert db.fewest == 2


@with_spare_hosts(0)
async def test_the_label_lets_a_waiting_drain_go_on(world, db, first, second, third):
    await lose(world, first)
    await world.set_node(second, availability="drain")
    await world.wait(10)
    for text in ("0", "-1", "many", "", "1.5"):
        with pytest.raises(InvalidArgument, match=f"{MAX_DOWN}.*'{text}'"):
            await db.change({MAX_DOWN: text})
    await db.change({MAX_DOWN: "2"})
    await world.until(lambda: db.hosts == {third.name})


@with_spare_hosts(0)
async def test_an_update_waits_for_a_lost_slot_beyond_its_deadline(world, db, first, second, third):
    await lose(world, third)
    config = UpdateConfig(parallelism=1, failure_action="continue")
    await db.change({"swarm.update.place_within": "10s"}, restart=True, update_config=config)
    await world.wait(60)
    assert db.fewest == 2
    assert re.search(r"slot 3 .* db .*down", db.status.message)
    third.mend()
    await world.until(lambda: db.status.state == "completed")
    assert db.fewest == 2


@with_spare_hosts(0)
async def test_an_update_waits_for_a_slot_that_is_lost_meanwhile(world, db, first, second, third):
    await db.change(restart=True, update_config=UpdateConfig(parallelism=1, delay=40 * 10**9))
    await world.wait(10)
    await lose(world, third)
    await world.wait(90)
    assert db.fewest == 2
    third.mend()
    await world.until(lambda: db.status.state == "completed", 200)


@with_spare_hosts(0, 1)
async def test_a_drain_during_an_update_takes_no_second_slot(world, db, first, second, third):
    await db.change(restart=True)
    await world.set_node(third, availability="drain")
    await world.until(lambda: third.name not in db.hosts)
    await world.wait(20)
    await world.set_node(third, availability="active")
    await world.until(lambda: db.status.state == "completed" and len(db.hosts) == 3)
    assert db.fewest == 2


@with_spare_hosts(0)
async def test_an_update_keeps_the_parallelism_that_it_was_given(world, db, first, second, third):
    await db.change(restart=True, update_config=UpdateConfig(parallelism=0))
    await world.until(lambda: db.status is not None and db.status.state == "completed")
    assert db.fewest < 2


@with_spare_hosts(1)
async def test_a_move_gives_up_if_another_slot_fails_during_its_copy(world, db, first, second, third):
    await world.set_node(first, availability="pause")  # so its slot stays down
    await world.set_node(second, availability="drain")
    await until(lambda: world.info("d2").move)
    first.kill_containers()
    await world.wait(60)
    assert re.search(r"slot 1 .* db .*down", world.info("d2").last_move.error)
    await world.set_node(first, availability="active")
    await world.until(lambda: db.hosts == {first.name, "spare0", third.name})
    assert db.fewest == 2


def break_version(host, version):
    """From now on, the tasks fail on this host while their service has had so many restarts."""
    report = host._set

    def fail(task, state, error=""):
        fails = state is TaskState.RUNNING and task.spec.force_update == version
        return report(task, TaskState.FAILED if fails else state, error)

    host._set = fail


@pytest.mark.parametrize("broken", [1, 2])
def test_an_update_repairs_the_slots_that_are_down_first(broken):
    async def scenario(world):
        db = Database(world)
        for host in (await db.start(0))[-broken:]:
            break_version(host, 0)
            host.kill_containers()
        await world.wait(10)
        await db.change(restart=True)
        await world.until(lambda: db.status is not None and db.status.state == "completed")
        assert (db.fewest, len(db.hosts)) == (3 - broken, 3)

    simulate(scenario)


@with_spare_hosts(0)
async def test_a_rollback_repairs_the_slot_that_its_update_broke(world, db, first, second, third):
    break_version(third, 1)
    await db.change(restart=True, update_config=UpdateConfig(parallelism=1, failure_action="rollback"))
    await world.until(lambda: db.status is not None and db.status.state == "rollback_completed")
    assert (db.fewest, len(db.hosts)) == (2, 3)


@with_spare_hosts(0)
async def test_a_slot_that_fits_nowhere_is_named_as_the_reason(world, db, first, second, third):
    await db.change(restart=True, mode=ServiceMode(replicated=Replicated(replicas=4)))
    await world.set_node(first, availability="drain")
    await world.wait(30)
    assert re.search(r"slot 4 .* db .*down", db.status.message)
    assert re.search(r"slot 4 .* db .*down", world.info("d1").problem)
