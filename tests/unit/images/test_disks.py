"""When a disk is short, and what follows for placement, the page and the clean-up."""

from datetime import UTC, datetime

import pytest

from swarm_agent.images.arrivals import BUILT, PULLED, RECEIVED, Arrival
from swarm_agent.images.build_cache import CacheRecord, surplus
from swarm_agent.images.cleanup import Retention, is_due
from swarm_agent.manager.dispatcher import reported
from swarm_agent.model.host.disks import INODES, SPACE, DiskRoom, shortages
from swarm_agent.model.objects import DiskShortage, Node, NodeDescription
from swarm_agent.status import disks
from tests.memory_store import memory_store
from tests.unit.manager.scheduler_world import World, node, placed, replace, task

GB, DAY = 10**9, 86400


@pytest.mark.parametrize(
    ("resource", "free", "total", "full"),
    [
        (SPACE, 50 * GB, 95 * GB, []),
        (SPACE, 100 * GB, 4000 * GB, []),
        (SPACE, 3 * GB, 40 * GB, [False]),
        (SPACE, 0, 40 * GB, [True]),
        (INODES, 40_000, 1_000_000, [False]),
        (INODES, 0, 0, []),
    ],
)
def test_limits(resource, free, total, full):
    assert [it.full for it in shortages("/", {resource: DiskRoom(free, total)}, ())] == full


def test_a_disk_at_its_limit_keeps_its_verdict():
    verdict, seen = [], []
    for free in (101, 99, 101, 99, 149, 151, 101):
        seen.append(len(verdict := list(shortages("/", {SPACE: DiskRoom(free, 1000)}, verdict))))
    assert seen == [0, 1, 1, 1, 1, 0, 0]


@pytest.mark.parametrize("prefer", [(), ("node.labels.rack",)])
def test_new_tasks_go_to_a_short_disk_only_if_nothing_else_fits(prefer):
    short = node("a", labels={"rack": "1"})
    short = replace(short, description=replace(short.description, short_disks=[DiskShortage("/", SPACE)]))
    free, bound = [task(spec=placed(prefer=prefer)) for _ in range(3)], task("b", spec=placed("node.labels.rack == 1"))
    world = World(short, node("b"), *free, bound)
    world.plan()
    assert [world.task(it).node_id for it in (*free, bound)] == ["b", "b", "b", "a"]


async def test_the_page_shows_a_checked_report():
    told = [DiskShortage("/", "luck"), *[DiskShortage("/da\x1bta", INODES, True)] * 50]
    store, description = memory_store(), reported.description(NodeDescription(hostname="h", short_disks=told))
    await store.update(lambda tx: tx.create(Node(id="n", description=description)))
    [problem] = disks.problems(store.view(), 0)
    assert (problem.text, problem.severity) == ("a disk of h is almost out of inodes", "bad")
    assert "the disk of /data," in problem.reason
    await store.close()


@pytest.mark.parametrize(
    ("way", "served", "newer", "rules", "age", "due"),
    [
        (PULLED, True, "app:2", Retention((), DAY), 60, True),
        (PULLED, True, "other:2", Retention((), DAY), 60, False),
        (PULLED, True, "other:2", Retention((), DAY), DAY, True),
        (PULLED, True, "other:2", Retention((), DAY, short=True), 60, True),
        (RECEIVED, False, "app:2", Retention((), DAY, short=True), 60, False),  # pushed ahead of an update
        (BUILT, False, "app", Retention((), DAY), 60, True),
        (BUILT, True, "app", Retention(None, DAY, short=True), 9 * DAY, False),  # nobody has said what is needed
    ],
)
def test_when_an_unused_image_goes(way, served, newer, rules, age, due):
    old = Arrival("", "app:1", 0, way=way, served=served)
    assert is_due(old, {"1": old, "2": Arrival("", newer, 1, way=way, came=1)}, rules, age) == due


@pytest.mark.parametrize(
    ("created", "used", "room", "goes"),
    [
        (110, 120, 0, True),
        (110, 120, 9, False),
        (110, 201, 0, True),  # released after the build's end
        (110, 900, 0, False),  # the owner has used it since
        (90, 120, 0, False),
        (201, 202, 0, False),
    ],
)
def test_which_build_cache_goes(created, used, room, goes):
    record = CacheRecord("r", datetime.fromtimestamp(created, UTC), datetime.fromtimestamp(used, UTC), size=5)
    assert bool(list(surplus([record], [(100, 200)], room, 0))) == goes
