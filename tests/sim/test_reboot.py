"""The leader empties a node for its reboot without a gap, leaves all data on it, and spreads the tasks again."""

from __future__ import annotations

import re
from collections import Counter

import pytest
from msgspec.structs import replace

from swarm_agent.manager.control import nodes, services
from swarm_agent.manager.loss import absence
from swarm_agent.model.errors import FailedPrecondition
from swarm_agent.model.kinds import KINDS
from swarm_agent.model.objects import Node
from swarm_agent.model.specs import (
    EndpointSpec,
    Global,
    Placement,
    PortConfig,
    ReplicatedJob,
    ServiceMode,
    UpdateConfig,
)
from swarm_agent.model.states import TaskState

from .virtual_time import clock
from .volume_world import simulate, spec_of

LABELS = {"swarm.cluster.reboot": "boot-1", "swarm.cluster.leaving": "reboot"}


async def change(world, host, **fields):
    def write(tx):
        node = tx.get(Node, host.node_id)
        nodes.update_node(tx, node.id, node.version.index, replace(node.spec, **fields), can_remove=lambda _: True)

    await world.store.update(write)


def ask(world, host):
    objects = [one for kind in KINDS for one in world.view.all(kind)]
    return absence.predict(objects, {}, clock(), world.view.get(Node, host.node_id))


def costs(world, host):
    """The world has no managers."""
    found = ask(world, host).findings
    return {one.name: one.kind for one in found if one.severity == "bad" and one.name}


async def empty(world, host):
    await change(world, host, availability="pause", labels=LABELS)
    await world.until(lambda: not ask(world, host).remaining)
    assert not host.containers


async def reboot(world, host):
    await empty(world, host)
    host.power_off()
    await world.until(lambda: world.view.get(Node, host.node_id).status.state == "down")
    await world.wait(90)
    host.mend()
    await world.until(lambda: world.view.get(Node, host.node_id).status.state == "ready")
    await change(world, host, availability="active")
    await world.until(lambda: not ask(world, host).unsettled)
    await world.wait(10)


def watch_fewest(world, name):
    counts = []
    world.on_step = lambda: counts.append(len(world.running(name)))
    return counts


@pytest.mark.parametrize(("order", "replicas", "fewest"), [("stop-first", 3, 2), ("start-first", 3, 3)])
def test_a_round_keeps_a_service_up_and_ends_with_it_spread(order, replicas, fewest):
    async def scenario(world):
        await world.start("web", label="", replicas=replicas, restart="none", update_config=UpdateConfig(order=order))
        counts = watch_fewest(world, "web")
        for host in world.hosts.values():
            assert not costs(world, host)
            await reboot(world, host)
            assert world.view.get(Node, host.node_id).spec.labels == {}
        assert min(counts) == fewest
        assert Counter(world.running("web")) == dict.fromkeys(world.hosts, 1)

    simulate(scenario)


def test_replicas_that_share_the_host_move_one_at_a_time():
    async def scenario(world):
        first, *others = world.hosts.values()
        for host in others:
            await change(world, host, availability="pause")
        await world.start("web", label="", replicas=3)
        assert costs(world, first) == {"web": "service"}
        for host in others:
            await change(world, host, availability="active")
        assert not costs(world, first)
        counts = watch_fewest(world, "web")
        await empty(world, first)
        assert min(counts) == 2 and counts[-1] == 3

    simulate(scenario)


@pytest.mark.parametrize(("order", "cost", "fewest"), [("stop-first", {"web": "service"}, 0), ("start-first", {}, 1)])
def test_the_cost_of_a_single_task_is_what_happens(order, cost, fewest):
    async def scenario(world):
        host = await world.start("web", label="", update_config=UpdateConfig(order=order))
        assert costs(world, host) == cost
        counts = watch_fewest(world, "web")
        await reboot(world, host)
        assert min(counts) == fewest and len(world.running("web")) == 1 and host.name not in world.running("web")

    simulate(scenario)


@pytest.mark.parametrize("label", ["managed", ""])
@pytest.mark.parametrize("restart", ["any", "none"])
def test_a_task_with_data_waits_for_its_host(label, restart):
    """The world fails if a task starts on other data."""

    async def scenario(world):
        host = await world.start("db", "data", label=label, restart=restart)
        assert costs(world, host) == {"db": "volume"}
        await reboot(world, host)
        assert world.running("db") == [host.name]
        assert not any(other.disk.data for other in world.others(host))

    simulate(scenario)


def test_tasks_that_cannot_move_stop_and_return():
    async def scenario(world):
        await world.create("each", label="", mode=ServiceMode(global_=Global()))
        host = await world.start("bound", label="", on=["node.hostname==host2"])
        assert costs(world, host) == {"bound": "service"}
        await reboot(world, host)
        assert (world.running("bound"), len(world.running("each"))) == (["host2"], 3)

    simulate(scenario)


def test_slots_that_replicate_cost_nothing_and_stay_on_their_hosts():
    async def scenario(world):
        spec = spec_of("db", "d{{.Task.Slot}}", replicas=3)
        template = replace(spec.task_template, placement=Placement(max_replicas=1))
        spec = replace(spec, task_template=template, labels={**spec.labels, "swarm.volumes.replicated": "true"})
        await world.store.update(lambda tx: services.create_service(tx, spec, world.rng))
        await world.until(lambda: len(world.running("db")) == 3)
        hosts, spare = list(world.hosts.values()), await world.join("spare")
        await world.wait(5)
        counts = watch_fewest(world, "db")
        for host in hosts:
            assert not costs(world, host)
            await reboot(world, host)
        assert min(counts) == 2 and counts[-1] == 3 and not spare.disk.data

    simulate(scenario)


def test_nothing_pauses_while_a_job_runs_on_the_host():
    async def scenario(world):
        host = await world.start("db", "data")
        job = ServiceMode(replicated_job=ReplicatedJob(max_concurrent=1, total_completions=1))
        await world.start("dump", label="", mode=job, on=[f"node.hostname=={host.name}"])
        await change(world, host, availability="pause", labels=LABELS)
        await world.wait(120)
        assert world.running("db") and re.search(r"job dump .*runs", ask(world, host).remaining["dump"])
        await world.remove("dump")
        await world.until(lambda: not host.containers)

    simulate(scenario)


def test_nothing_pauses_while_a_moved_task_fails_to_start():
    async def scenario(world):
        host = await world.start("web", label="", update_config=UpdateConfig(order="start-first"))
        await world.start("db", "data", on=[f"node.hostname=={host.name}"])
        tried = []
        for other in world.others(host):

            def reject(task, other=other):
                is_new = task.id not in tried
                return is_new and not tried.append(task.id) and other._set(task, TaskState.REJECTED, "no such image")

            other._advance = reject
        await change(world, host, availability="pause", labels=LABELS)
        await world.wait(60)
        assert world.running("db") == world.running("web") == [host.name]
        assert "web" in ask(world, host).remaining and 2 <= len(tried) <= 7

    simulate(scenario)


def test_a_host_port_that_moves_gets_a_warning():
    async def scenario(world):
        ports = EndpointSpec(
            ports=[PortConfig(protocol="tcp", target_port=80, published_port=8099, publish_mode="host")]
        )
        host = await world.start("web", label="", endpoint_spec=ports)
        [warning] = [one.text for one in ask(world, host).findings if one.severity == "warning"]
        assert re.search(r"^web moves .*8099/tcp", warning)

    simulate(scenario)


def test_only_one_host_reboots_at_a_time():
    async def scenario(world):
        await change(world, world.hosts["host1"], availability="pause", labels=LABELS)
        with pytest.raises(FailedPrecondition, match=r"reboot .*host1.*swarm host ls"):
            await change(world, world.hosts["host2"], availability="pause", labels=LABELS)

    simulate(scenario)
