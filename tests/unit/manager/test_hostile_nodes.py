"""Hostile nodes send invalid or excessive data. Other nodes must not be affected."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest
from msgspec.structs import replace

from swarm_agent.manager.dispatcher import reported
from swarm_agent.manager.dispatcher.assignments import gossip_seeds
from swarm_agent.model.objects import ContainerStatus, Node, NodeDescription, NodeStatus, PortStatus, TaskStatus
from swarm_agent.model.session import Describe, Hello
from swarm_agent.model.specs import PortConfig, Resources
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import parse_rfc3339
from tests.unit.manager.dispatcher_world import AGENT, Peer, World, simulate, task


def test_a_huge_error_is_truncated_and_does_not_block_other_reports() -> None:
    async def scenario(world: World) -> None:
        await world.create(task("bad", "x"), task("good"))
        hostile, honest = await world.join("x"), await world.join()
        hostile.report("bad", TaskState.RUNNING, err="e" * 1_600_000)
        honest.report("good", TaskState.RUNNING)
        await asyncio.sleep(0.5)
        assert world.status("good").state is TaskState.RUNNING
        assert world.status("bad").state is TaskState.RUNNING and len(world.status("bad").err) == reported.MAX_TEXT

    simulate(scenario)


def test_the_leader_replaces_the_reported_timestamp() -> None:
    async def scenario(world: World) -> None:
        await world.create(task("t"))
        peer = await world.join()
        peer.report("t", TaskState.FAILED, timestamp="never")
        await asyncio.sleep(0.5)
        assert parse_rfc3339(world.status("t").timestamp)

    simulate(scenario)


def test_reports_on_unknown_tasks_are_not_queued() -> None:
    async def scenario(world: World) -> None:
        peer = await world.join()
        for number in range(100):
            peer.report(f"nosuch{number}", TaskState.RUNNING)
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        assert world.dispatcher._reports._waiting == {}

    simulate(scenario)


def describing(**resources: int) -> NodeDescription:
    return NodeDescription(hostname="x", resources=Resources(**resources))


@pytest.mark.parametrize(
    "told",
    [
        describing(nano_cpus=2**64 - 1),
        describing(nano_cpus=-1),
        describing(memory_bytes=2**63),
        NodeDescription(hostname="x" * reported.MAX_DESCRIPTION),
    ],
    ids=["cpus", "negative", "memory", "size"],
)
def test_a_description_beyond_the_limits_ends_the_session_and_changes_nothing(told: NodeDescription) -> None:
    async def scenario(world: World) -> None:
        peer = await world.join()
        before = world.node().description
        peer.say(Describe(description=told))
        assert await peer.closed()
        assert world.node().description == before
        again = Peer(world.dispatcher, "n")
        again.say(Hello(description=replace(told, agent=AGENT), advertise="10.9.0.1"))
        assert await again.closed()
        assert world.node().description == before

    simulate(scenario)


def test_the_advertised_address_must_be_an_ip_address() -> None:
    async def scenario(world: World) -> None:
        peer = await world.join()
        peer.say_bytes(None)
        await peer.closed()
        liar = Peer(world.dispatcher, "n")
        liar.hello(advertise="no such host")
        assert await liar.closed()
        assert world.node().status.addr == "10.9.0.1"

    simulate(scenario)


@pytest.mark.parametrize(
    "told",
    [
        {"container_status": ContainerStatus(container_id="c", pid=2**40)},
        {"port_status": PortStatus(ports=[PortConfig(target_port=80, published_port=70_000)])},
        {"port_status": PortStatus(ports=[PortConfig(target_port=80)] * (reported.MAX_PORTS + 1))},
    ],
    ids=["pid", "port", "ports"],
)
def test_a_status_beyond_the_limits_is_refused(told: dict[str, Any]) -> None:
    with pytest.raises(ValueError, match="status has"):
        reported.status(TaskStatus(state=TaskState.RUNNING, **told), "2026-01-01T00:00:00Z")


def test_a_valid_status_is_kept_unchanged() -> None:
    told = TaskStatus(
        state=TaskState.RUNNING, message="started", timestamp="2026-01-01T00:00:00Z",
        container_status=ContainerStatus(container_id="c" * 64, pid=4711, exit_code=0),
        port_status=PortStatus(ports=[PortConfig(protocol="tcp", target_port=80, published_port=30000)]),
    )  # fmt: skip
    assert reported.status(told, told.timestamp) == told


def test_repeated_descriptions_do_not_flood_the_raft_log() -> None:
    async def scenario(world: World) -> None:
        peer, honest = await world.join("x"), await world.join()
        await world.create(task("t"))
        before = len(world.store.proposer.entries)  # type: ignore[union-attr]
        for number in range(60):
            peer.say(Describe(description=NodeDescription(hostname=f"x{number}")))
        honest.report("t", TaskState.RUNNING)
        await asyncio.sleep(3)
        assert world.status("t").state is TaskState.RUNNING
        assert len(world.store.proposer.entries) - before <= reported.BURST + 4  # type: ignore[union-attr]

    simulate(scenario)


def test_a_node_without_a_valid_address_is_not_a_seed() -> None:
    async def scenario(world: World) -> None:
        await world.create(Node(id="old", status=NodeStatus(state="ready", addr="no such host")))
        await world.create(Node(id="good", status=NodeStatus(state="ready", addr="10.9.0.7")))
        assert gossip_seeds(world.store.view(), "n", 7946) == ["10.9.0.7:7946"]

    simulate(scenario)
