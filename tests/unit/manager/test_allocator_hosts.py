"""The allocator keeps addresses for the hosts: on small networks, and on removed ones while their tasks end."""

from __future__ import annotations

import itertools

import pytest

from swarm_agent.manager.allocator.core import Allocator
from swarm_agent.model.objects import Cluster, Node, Task, TaskStatus
from swarm_agent.model.states import TaskState
from swarm_agent.store.store import Store
from tests.unit.manager.allocator_world import World, network, replace, service, task


def schedule(world: World, node_ids: list[str]) -> list[Task]:
    """Allocate and assign tasks to the nodes in turn, until nothing changes. Returns the assigned tasks."""
    turns, placed = itertools.cycle(node_ids), []
    while True:
        world.plan(100)
        tasks = [one for one in world.objects.values() if isinstance(one, Task)]
        pending = [one for one in tasks if one.status.state is TaskState.PENDING]
        if not pending:
            return placed
        assigned = TaskStatus(state=TaskState.ASSIGNED)
        placed += [replace(one, node_id=one.node_id or next(turns), status=assigned) for one in pending]
        world.put(*placed[-len(pending) :])


@pytest.mark.parametrize(
    ("nodes", "eligible", "running"),
    [(3, 3, 6), (1, 1, 8), (20, 20, 4), (20, 1, 7)],
)
def test_the_tasks_that_fit_a_small_network_leave_addresses_for_their_nodes(nodes, eligible, running) -> None:
    """A /28 has ten addresses to give, and the VIP takes one."""
    web, ids = service("web", "small"), [f"n{number}" for number in range(nodes)]
    world = World(network("small", "10.5.0.0/28"), web, *(Node(id=id_) for id_ in ids), *(task(web) for _ in range(12)))
    placed = schedule(world, ids[:eligible])
    assert len(placed) == running
    assert all("net-small" in world.objects[one.node_id].attachments for one in placed)


def test_global_tasks_leave_addresses_for_their_nodes() -> None:
    web, ids = service("web", "small"), [f"n{number}" for number in range(12)]
    world = World(network("small", "10.5.0.0/28"), web, *(Node(id=id_) for id_ in ids))
    world.put(*(task(web, node_id=id_) for id_ in ids))
    placed = schedule(world, ids)
    assert len(placed) == 4
    assert all("net-small" in world.objects[one.node_id].attachments for one in placed)


def test_a_vip_does_not_take_the_address_that_a_node_needs() -> None:
    web = service("web", "tiny")
    world = World(network("tiny", "10.5.0.0/29"), web, Node(id="n"), *(task(web) for _ in range(3)))
    world.plan()
    world.put(service("late", "tiny"))
    assert len(schedule(world, ["n"])) == 3
    assert "net-tiny" in world.objects["n"].attachments


def test_a_node_keeps_its_address_on_a_removed_network_until_its_last_task_there_has_ended() -> None:
    net, web = network("back"), service("web", "back")
    first, last = task(web, node_id="n"), task(web, node_id="n")
    world = World(Cluster(id="c"), net, web, Node(id="n"), first, last)
    world.plan()
    before = world.objects["n"].attachments
    world.drop(world.get(web))
    world.drop(world.get(net))
    world.end(first)
    world.plan()
    assert world.objects["n"].attachments == before != {}

    world = World(*world.objects.values())  # a new leader
    world.plan()
    assert world.objects["n"].attachments == before
    world.end(last)
    world.plan()
    assert world.objects["n"].attachments == {}


def test_an_address_on_a_removed_network_does_not_block_new_addresses_of_the_node() -> None:
    stored = Node(id="n", attachments={"removed": "10.5.0.2/24"})

    class Stored:
        def get(self, kind, id_):
            return {"n": stored, "net-new": network("new")}.get(id_)

    def accepted(network_id: str) -> bool:
        planned = replace(stored, attachments={**stored.attachments, network_id: "10.6.0.2/24"})
        return Allocator(Store()).still_right(Stored(), planned)

    assert accepted("net-new")
    assert not accepted("also-removed")
