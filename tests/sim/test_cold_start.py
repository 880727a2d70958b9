"""All hosts lose their power and return one after the other. The leader waits for them, so their tasks stay spread."""

from __future__ import annotations

import asyncio
from collections import Counter

import pytest

from swarm_agent.model.host.reboots import BOOT_WAIT
from swarm_agent.model.objects import Node
from swarm_agent.model.specs import Global, ServiceMode
from swarm_agent.status.hosts import node_problem

from .virtual_time import clock
from .volume_world import simulate

PROJECTS = 6


def now():
    return asyncio.get_running_loop().time()


def loads(world):
    return [len(host.containers) for host in world.hosts.values()]


def node_of(world, host):
    return world.view.get(Node, host.node_id)


def services_on(host):
    return Counter(task.service_name for task in host.containers.values())


async def fill(world):
    """Give each host four tasks of the projects, of which two have a volume, and one of a global service."""
    for number in range(PROJECTS):
        await world.start(f"db{number}", f"data{number}")
    for number in range(PROJECTS):
        await world.create(f"web{number}", label="")
    await world.create("everywhere", label="", mode=ServiceMode(global_=Global()))
    await world.until(lambda: loads(world) == [5, 5, 5])
    await world.wait(1)
    return world.hosts.values()


async def cold_start(world, *first):
    """Cut all power. These hosts return and have a quorum."""
    await world.depose()
    for host in world.hosts.values():
        host.power_off()
    world.unheard = {host.node_id for host in world.hosts.values()}
    for host in first:
        host.mend()
    await world.lead(booting_until=now() + BOOT_WAIT)


@pytest.mark.parametrize("quorum", [1, 2], ids=["one manager", "three managers"])
def test_hosts_that_return_in_turn_keep_their_share(quorum):
    async def scenario(world):
        hosts = list(await fill(world))
        await cold_start(world, *hosts[:quorum])
        for back, host in enumerate(hosts[quorum:], start=quorum):
            await world.wait(35)
            assert loads(world) == [5] * back + [0] * (3 - back)
            assert "boot" in node_problem(world.view, node_of(world, host), clock()).text
            host.mend()
        await world.until(lambda: loads(world) == [5, 5, 5], seconds=10)
        assert not any(node_problem(world.view, node, clock()) for node in world.view.all(Node))

    simulate(scenario)


def test_no_task_is_given_to_a_host_that_is_still_off():
    async def scenario(world):
        first, *_ = world.hosts.values()
        for host in world.others(first):
            await world.set_node(host, availability="pause")
        await world.start("web", label="", replicas=3)
        for host in world.others(first):
            await world.set_node(host, availability="active")
        await cold_start(world, first)
        await world.until(lambda: services_on(first)["web"] == 3, seconds=8)

    simulate(scenario)


def test_the_tasks_of_a_host_that_stays_off_move_when_the_wait_ends():
    async def scenario(world):
        first, second, third = await fill(world)
        await cold_start(world, first, second)
        await world.wait(BOOT_WAIT - 2)
        assert loads(world) == [5, 5, 0]
        await world.until(lambda: loads(world) == [6, 6, 0], seconds=6)
        assert node_of(world, third).status.state == "down"

    simulate(scenario)


def test_new_control_loops_continue_the_wait():
    async def scenario(world):
        first, second, third = world.hosts.values()
        ends = now() + BOOT_WAIT
        await cold_start(world, first, second)
        await world.wait(20)
        await world.depose()
        await world.lead(booting_until=ends)
        await world.until(lambda: node_of(world, third).status.state == "down")
        assert now() == pytest.approx(ends, abs=2)

    simulate(scenario)


def test_a_host_that_was_down_before_is_not_awaited():
    async def scenario(world):
        first, second, third = world.hosts.values()
        third.power_off()
        await world.until(lambda: node_of(world, third).status.state == "down")
        await cold_start(world, first, second)
        await world.wait(3)
        assert node_of(world, third).status.state == "down"

    simulate(scenario)


def test_a_host_that_fails_again_during_the_wait_is_down_at_once():
    async def scenario(world):
        first, second, _ = world.hosts.values()
        await cold_start(world, first)
        await world.wait(15)
        second.mend()
        await world.wait(3)
        second.power_off()
        await world.until(lambda: node_of(world, second).status.state == "down", seconds=4)

    simulate(scenario)


def test_a_leader_that_has_booted_does_not_wait_for_a_host_whose_death_others_saw():
    async def scenario(world):
        first, second, third = world.hosts.values()
        await cold_start(world, first, second)
        await world.wait(1)
        world.unheard.clear()  # gossip with a host that kept its power
        await world.until(lambda: node_of(world, third).status.state == "down", seconds=4)

    simulate(scenario)


def test_a_host_that_gossip_finds_late_has_time_to_open_its_session():
    async def scenario(world):
        first, second, third = world.hosts.values()
        await cold_start(world, first, second)
        await world.wait(50)
        third._talk = lambda: None
        third.mend()
        await world.wait(20)
        assert node_of(world, third).status.state == "unknown"
        await world.until(lambda: node_of(world, third).status.state == "down", seconds=15)

    simulate(scenario)
