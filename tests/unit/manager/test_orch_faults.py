"""What the scheduler and the orchestrators do with a host that fails a check."""

import asyncio
import re

import pytest
from msgspec.structs import replace

from swarm_agent.manager.control.levels import raise_to
from swarm_agent.manager.explain import ClusterFacts, explain
from swarm_agent.manager.predicates import is_live
from swarm_agent.model import levels
from swarm_agent.model.objects import Fault, Node
from swarm_agent.model.specs import (
    ContainerSpec,
    Driver,
    Global,
    Mount,
    ReplicatedJob,
    RestartPolicy,
    ServiceMode,
    TaskSpec,
    VolumeOptions,
)
from swarm_agent.model.states import TaskState
from swarm_agent.model.volume.volume_messages import Found, VolumeReport
from swarm_agent.model.volume.volumes import HostVolumes
from swarm_agent.store.view import Change
from tests.sim.orchestration_world import world
from tests.sim.virtual_time import clock, run
from tests.unit.manager import scheduler_world

ENGINE = Fault(check="engine", lasting=True)
DISK = Fault(check="storage", subject="/var/lib/docker")
LOCAL = Mount(type="volume", source="data", target="/data")
NFS = replace(LOCAL, volume_options=VolumeOptions(driver_config=Driver(options={"type": "nfs"})))
BIND = Mount(type="bind", source="/srv", target="/srv")


async def fail(w, node_id, *faults):
    """A host with a hung engine keeps its containers, and reports nothing about them."""
    w.hosts[node_id].connected = not any(fault.check == "engine" for fault in faults)
    await w.store.update(lambda tx: tx.update(replace(tx.get(Node, node_id), faults=list(faults))))
    w.hosts[node_id].wake()


async def started(w, replicas=1, mounts=(), **fields):
    service = await w.create(replicas=0, **fields)
    container = ContainerSpec(image="good", mounts=list(mounts))
    await w.change(service, lambda it: replace(it, task_template=replace(it.task_template, container_spec=container)))
    await w.scale(service, replicas)
    await w.until(lambda: len(w.running(service)) == replicas)
    return service, w.running(service)[0]


def live(w, service):
    return [task.id for task in w.tasks(service) if is_live(task)]


def simulate(scenario):
    async def main():
        async with world(placing=True) as w:
            await scenario(w)

    run(main())


def test_a_task_without_data_is_replaced_elsewhere_once_the_fault_lasts():
    async def scenario(w):
        service, old = await started(w, mounts=[replace(BIND, read_only=True)])
        await fail(w, old.node_id, replace(ENGINE, lasting=False))
        await asyncio.sleep(30)
        assert live(w, service) == [old.id]
        assert "does not answer" in explain(ClusterFacts(w.store.view()), w.service(service), clock()).facts[1]
        w.checks.append(lambda _: w.running(service) or w.errors.append("nothing served"))
        await fail(w, old.node_id, ENGINE)
        await w.until(lambda: old.id not in live(w, service), 5)
        [new] = w.running(service)
        assert new.node_id != old.node_id
        assert "did not answer" in explain(ClusterFacts(w.store.view()), new, clock()).facts[-1]
        await fail(w, old.node_id)
        await w.until(lambda: not w.hosts[old.node_id].containers, 5)
        assert live(w, service) == [new.id]

    simulate(scenario)


def test_when_all_engines_hang_no_task_is_given_up():
    async def scenario(w):
        service, _ = await started(w, replicas=3)
        before = w.running(service)
        for host in w.hosts.values():
            host.connected = False
        for node_id in w.node_ids:
            await fail(w, node_id, ENGINE)
        await w.force(service)
        await asyncio.sleep(300)
        assert w.running(service) == before and len(w.tasks(service)) < 10
        for node_id in w.node_ids:
            await fail(w, node_id)
        await w.until(lambda: w.status(service) == "completed" and len(live(w, service)) == 3)

    simulate(scenario)


def test_a_stand_in_that_finds_no_host_is_dropped_when_the_engine_answers():
    async def scenario(w):
        service, old = await started(w)
        for node_id in w.node_ids:
            await fail(w, node_id, ENGINE if node_id == old.node_id else DISK)
        await w.until(lambda: len(live(w, service)) == 2)
        await fail(w, old.node_id)
        await w.until(lambda: live(w, service) == [old.id], 5)

    simulate(scenario)


@pytest.mark.parametrize("attempts", [0, 2])
def test_a_stand_in_that_fails_is_restarted_with_the_usual_delay_and_attempts(attempts):
    async def scenario(w):
        service, old = await started(w, template={"restart_policy": RestartPolicy(max_attempts=attempts)})
        made = set()
        w.checks.append(lambda _: made.update(task.id for task in w.tasks(service)))
        await fail(w, old.node_id, replace(ENGINE, lasting=False))
        await w.set_node(next(id_ for id_ in w.node_ids if id_ != old.node_id), availability="pause")
        await fail(w, old.node_id, ENGINE)
        await w.set_image(service, "crash")
        await asyncio.sleep(60)
        assert len(made) <= (6 if attempts else 16), w.describe()

    simulate(scenario)


@pytest.mark.parametrize("mount", [LOCAL, NFS, BIND], ids=["local", "nfs", "bind"])
@pytest.mark.parametrize("order", ["nothing", "update", "drain"])
def test_a_task_with_data_gets_no_successor_while_its_engine_hangs(mount, order):
    async def scenario(w):
        service, old = await started(w, mounts=[mount])
        await fail(w, old.node_id, ENGINE)
        if order == "update":
            await w.force(service)
        elif order == "drain":
            await w.set_node(old.node_id, availability="drain")
        await asyncio.sleep(600)
        assert [id_ for host in w.hosts.values() for id_ in host.containers] == [old.id]
        assert order != "update" or re.search(r"waiting .*engine .*host", w.message(service))
        await fail(w, old.node_id)
        await w.until(lambda: [task.id == old.id for task in w.running(service)] == [order == "nothing"])

    simulate(scenario)


@pytest.mark.parametrize(
    "fields",
    [
        {"mode": ServiceMode(global_=Global())},
        {"mode": ServiceMode(replicated_job=ReplicatedJob(max_concurrent=1, total_completions=1))},
        {"template": {"restart_policy": RestartPolicy(condition="none")}},
    ],
    ids=["global", "job", "never restarted"],
)
def test_other_tasks_stay(fields):
    async def scenario(w):
        service = await w.create(**fields)
        await asyncio.sleep(5)
        before = live(w, service)
        await fail(w, w.tasks(service)[0].node_id, ENGINE)
        await asyncio.sleep(60)
        assert live(w, service) == before

    simulate(scenario)


def test_a_host_with_a_failed_disk_keeps_its_tasks_and_gets_no_new_ones():
    async def scenario(w):
        service, old = await started(w)
        await fail(w, old.node_id, DISK)
        await w.scale(service, 5)
        await w.until(lambda: len(w.running(service)) == 5)
        assert w.hosts[old.node_id].containers == {old.id}

    simulate(scenario)


def test_an_update_stops_nothing_while_all_disks_fail():
    async def scenario(w):
        service, old = await started(w)
        for node_id in w.node_ids:
            await fail(w, node_id, DISK)
        await w.force(service)
        await asyncio.sleep(300)
        assert w.running(service) == [old] and re.search(r"write .*disk", w.message(service))
        await fail(w, next(id_ for id_ in w.node_ids if id_ != old.node_id))
        await w.until(lambda: w.status(service) == "completed")

    simulate(scenario)


def test_a_task_waits_for_the_failed_host_that_has_its_data():
    home = scheduler_world.node("a", faults=[DISK])
    w = scheduler_world.World(home, scheduler_world.node("b"))
    w.core.apply([Change(HostVolumes, None, HostVolumes(id="a", report=VolumeReport(volumes=[Found("data")])))], 0)
    w.put(task := scheduler_world.task(spec=TaskSpec(container_spec=ContainerSpec(mounts=[LOCAL]))))
    w.plan()
    assert w.task(task).status.err == "its data is on a, but a cannot write to the disk of /var/lib/docker"
    w.put(replace(home, faults=[]))
    w.plan()
    assert (w.task(task).node_id, w.task(task).status.state) == ("a", TaskState.ASSIGNED)


@pytest.mark.parametrize(
    ("data", "availability", "waits"), [(["/a.db"], "active", True), (["/a.db"], "drain", False), ([], "active", False)]
)
def test_a_task_waits_for_the_host_whose_container_has_its_data(data, availability, waits):
    keeper = scheduler_world.node("a")
    keeper = replace(keeper, spec=replace(keeper.spec, availability=availability))
    w = scheduler_world.World(replace(keeper, status=replace(keeper.status, state="down")), scheduler_world.node("b"))
    w.put(task := replace(scheduler_world.task(), kept_from="earlier", kept_on="a", kept_data=data))
    w.plan()
    assert ("its container on a has /a.db" in w.task(task).status.err) == waits
    w.put(keeper)
    w.plan()
    assert w.task(task).node_id == ("a" if waits else "b")


@pytest.mark.parametrize(("fault", "on_a"), [(Fault(check="firewall"), 0), (replace(DISK, untested=True), 2)])
def test_a_flushed_firewall_makes_a_host_the_last_choice_and_an_untested_disk_does_not(fault, on_a):
    w = scheduler_world.World(scheduler_world.node("a", faults=[fault]), scheduler_world.node("b"))
    w.put(*(tasks := [scheduler_world.task() for _ in range(4)]))
    w.put(only := scheduler_world.task("db", spec=scheduler_world.placed("node.hostname==a")))
    w.plan()
    assert w.where(tasks)["a"] == on_a and w.task(only).node_id == "a"


def test_a_host_that_shuts_down_gives_away_only_its_tasks_without_data():
    async def scenario(w):
        await w.store.update(lambda tx: raise_to(tx, levels.CURRENT))
        web, old = await started(w)
        store, writer = await started(w, mounts=[NFS], name="store")
        for node_id in {old.node_id, writer.node_id}:
            await fail(w, node_id, Fault(check="shutdown", lasting=True))
        await w.until(lambda: old.id not in live(w, web), 3)
        assert next(it for it in w.tasks(web) if it.id == old.id).stop_cause == "reboot"
        await asyncio.sleep(60)
        assert live(w, store) == [writer.id]

    simulate(scenario)
