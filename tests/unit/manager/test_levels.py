"""The leader raises the cluster's feature level, and refuses features above it and agents below it."""

import asyncio
import re

import msgspec
import pytest

from swarm_agent.manager.control import levels
from swarm_agent.manager.level_raiser import LevelRaiser
from swarm_agent.model.errors import FailedPrecondition
from swarm_agent.model.levels import CURRENT
from swarm_agent.model.objects import AgentDescription, FeatureLevel, Node, NodeDescription, NodeStatus
from swarm_agent.model.session import GetImage, Hello, OpenStream, Welcome
from swarm_agent.model.states import TaskState
from swarm_agent.store.snapshot import SnapshotError
from swarm_agent.store.store import Store
from swarm_agent.store.tables import TooNew
from swarm_agent.store.tx import Put, StoreEntry, encode_entry
from swarm_client.rules.levels import OLDEST
from tests.memory_store import memory_store
from tests.unit.manager.dispatcher_world import Peer, simulate, task


async def connect(world, name, level):
    """Send the Hello that an agent of this level sends."""
    if world.store.view().get(Node, name) is None:
        await world.create(Node(id=name))
    agent = AgentDescription(version="1.0.0", feature_level=level) if level else None
    peer = Peer(world.dispatcher, name)
    peer.say(Hello(description=NodeDescription(hostname=name, agent=agent), advertise="10.9.0.1"))
    await asyncio.sleep(0.1)
    return peer


def with_raiser(scenario):
    async def run(world):
        raiser = LevelRaiser(world.store, world.dispatcher.is_connected)
        await raiser.start()
        try:
            await scenario(world)
        finally:
            await raiser.stop()

    simulate(run)


def level(world):
    return levels.current(world.store.view())


def test_the_level_follows_the_oldest_agent_and_nodes_learn_it():
    async def scenario(world):
        await world.create(Node(id="a"), Node(id="b"))
        first = await connect(world, "a", CURRENT)
        await connect(world, "b", OLDEST)
        assert level(world) == OLDEST
        await connect(world, "b", CURRENT)
        assert level(world) == CURRENT
        told = []
        while not await first.silent(0):
            told.append(await first.next())
        assert [one.level for one in told if isinstance(one, Welcome)][-1] == CURRENT

    with_raiser(scenario)


def test_the_level_never_exceeds_the_leaders_own():
    async def scenario(world):
        await connect(world, "a", CURRENT + 1)
        assert level(world) == CURRENT

    with_raiser(scenario)


def test_a_node_that_is_down_holds_the_level_until_it_is_removed():
    async def scenario(world):
        await world.create(Node(id="gone", status=NodeStatus(state="down")))
        await connect(world, "a", CURRENT)
        with pytest.raises(FailedPrecondition, match=r"upgrade .* on gone \(down[^)]*\)$"):
            levels.require(world.store.view(), CURRENT, "a volume")
        await world.delete(Node, "gone")
        await asyncio.sleep(0.1)
        levels.require(world.store.view(), CURRENT, "a volume")

    with_raiser(scenario)


def test_a_level_that_an_earlier_leader_stored_does_not_count_while_the_node_may_still_connect():
    async def scenario(world):
        stale = NodeDescription(agent=AgentDescription(feature_level=CURRENT))
        await world.create(Node(id="back", description=stale, status=NodeStatus(state="ready")))
        await connect(world, "a", CURRENT)
        assert level(world) == OLDEST
        await connect(world, "back", OLDEST)
        assert level(world) == OLDEST

    with_raiser(scenario)


def test_a_refusal_names_the_hosts_to_upgrade():
    async def scenario(world):
        await world.create(Node(id="old2"), Node(id="old1"))
        for name, of_agent in (("new", CURRENT), ("old2", OLDEST), ("old1", OLDEST)):
            await connect(world, name, of_agent)
        with pytest.raises(FailedPrecondition) as refusal:
            levels.require(world.store.view(), 9, "a login")
        assert str(refusal.value) == (
            "a login needs feature level 9, but the cluster has level 8: upgrade the agent on old1, old2"
        )

    with_raiser(scenario)


@pytest.mark.parametrize("old", [0, OLDEST - 1, OLDEST])
def test_a_host_that_went_back_is_told_why_and_shown_as_down_until_it_is_upgraded(old):
    async def scenario(world):
        await connect(world, "a", CURRENT)
        peer = await connect(world, "a", old)
        assert re.search(rf"too old .*level {CURRENT}", (await peer.next()).reason)
        assert await peer.closed() and await peer.silent()
        status = world.node("a").status
        assert status.state == "down" and "too old" in status.message and f"level {CURRENT}" in status.message
        assert [one.level for one in levels.of_nodes(world.store.view())] == [old or 1]
        index = world.store.index
        await connect(world, "a", old)
        assert (world.store.index, level(world)) == (index, CURRENT)
        await connect(world, "a", CURRENT)
        assert world.node("a").status == NodeStatus(state="ready", addr="10.9.0.1")

    with_raiser(scenario)


def test_a_message_of_a_newer_agent_is_skipped():
    async def scenario(world):
        await world.create(task("t"))
        peer = await world.join()
        peer.say_bytes(msgspec.msgpack.encode({"type": "volume-moved", "id": 1}))
        peer.report("t", TaskState.RUNNING)
        await asyncio.sleep(1)
        assert world.status("t").state is TaskState.RUNNING and world.dispatcher.is_connected("n")

    simulate(scenario)


def test_an_old_agent_gets_no_message_that_it_would_misread(monkeypatch):
    monkeypatch.setattr(GetImage, "needs", CURRENT)
    message = GetImage(reference="app")

    async def scenario(world):
        old = await world.join("old")
        with pytest.raises(FailedPrecondition, match=r"level .*upgrade .* on old$"):
            world.dispatcher.send("old", message)
        assert await old.silent() and world.dispatcher.send("old", OpenStream(id="2"))
        await connect(world, "new", CURRENT)
        assert world.dispatcher.send("new", message)

    simulate(scenario)


@pytest.mark.parametrize(("kind", "text"), [("comet", "kind 'comet'"), (FeatureLevel.KIND, f"level {CURRENT + 1}")])
def test_a_manager_stops_at_an_entry_of_a_newer_agent_and_applies_no_part_of_it(kind, text):
    store = Store()
    newer = msgspec.Raw(b'{"ID": "level", "Level": %d}' % (CURRENT + 1))
    entry = StoreEntry(0, [Put("node", "n", msgspec.Raw(b'{"ID": "n"}')), Put(kind, "level", newer)])
    with pytest.raises(TooNew, match=rf"{text}.*`swarm upgrade`"):
        store.apply(1, encode_entry(entry))
    assert not store.view().all(Node)


async def test_a_snapshot_above_this_agents_level_is_refused():
    store = memory_store()
    await store.update(lambda tx: tx.create(FeatureLevel(id=FeatureLevel.ID, level=CURRENT)))
    bodies = [part[4:].replace(b'"Level":%d' % CURRENT, b'"Level":%d' % (CURRENT + 1)) for part in store.snapshot()]
    newer = [len(body).to_bytes(4, "big") + body for body in bodies]
    with pytest.raises(SnapshotError, match=rf"level {CURRENT + 1}.*`swarm upgrade`"):
        store.load(newer)
