"""A node's session with real managers over real TLS: when the node closes it to try another manager."""

import asyncio
import gc
import logging
import random
import re
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from swarm_agent.model.objects import NodeDescription, TaskStatus
from swarm_agent.model.session import DataPath, ManagerPeer, TaskStatusUpdate
from swarm_agent.model.states import TaskState
from swarm_agent.node.news import NodeNews
from swarm_agent.node.session import SessionClient
from swarm_agent.system.background import end
from tests.support.waiting import until
from tests.unit.manager.dispatcher_world import AGENT


class Knowledge:
    """A fake node. It holds what gossip and raft know, and reports when its sessions began and ended."""

    description = NodeDescription(hostname="h2", agent=AGENT)
    host_uses = ()
    process = "p"

    def __init__(self, managers, caplog):
        self._caplog = caplog
        self.state = replace(managers[1].state, managers=[ManagerPeer(each.id, each.address) for each in managers])
        self.certificates = managers[1].holder
        self.data_path = DataPath("127.0.0.1")
        self.dead: set[str] = set()
        self.leader = ""
        self.moved: dict[str, str] = {}  # manager addresses according to gossip

    @property
    def states(self):
        """True for each session that began, False for each that ended."""
        records = [*self._caplog.get_records("setup"), *self._caplog.get_records("call")]
        changes = {"session established": True, "session lost": False}
        return [changes[record.msg] for record in records if record.msg in changes]

    def address_of(self, node):
        return self.moved.get(node, "")

    def liveness(self, node):
        return node not in self.dead

    def leader_by_raft(self):
        return self.leader

    def client(self):
        return SessionClient(self, self, self, NodeNews(), lambda message, sender: None, random.Random(1))


@pytest.fixture
def known(two, caplog):
    caplog.set_level(logging.INFO)
    return Knowledge(two, caplog)


@pytest.fixture
async def session(known):
    """The second manager's session with the first manager."""
    client = known.client()
    running = asyncio.create_task(client.run())
    await until(client.connected.is_set)
    yield client
    await end(running)


async def test_a_session_with_a_manager_that_gossip_finds_dead_is_closed_once(two, session, known, caplog):
    known.dead.add(two[0].id)
    await until(lambda: known.states[:3] == [True, False, True])  # no other leader, so it is retried last
    assert re.search(rf"closing .*{two[0].address}: gossip .*dead", caplog.text)
    await asyncio.sleep(2.5)  # several heartbeats
    assert session.connected.is_set() and known.states == [True, False, True]


async def test_a_session_is_closed_when_raft_has_another_leader(two, session, known, caplog):
    known.leader = two[0].address
    await asyncio.sleep(1.5)
    assert known.states == [True]
    known.leader = two[1].address
    await until(lambda: known.states[:3] == [True, False, True])
    assert re.search(rf"closing .*{two[0].address}: {two[1].address} .*leader", caplog.text)


async def test_a_shorter_heartbeat_period_ends_the_wait_for_the_next_beat(session, known, monkeypatch):
    sent = AsyncMock(wraps=session._post)
    monkeypatch.setattr(session, "_post", sent)
    welcome = session._welcome
    monkeypatch.setattr(session, "_welcome", lambda _: None)  # the leader's would restore its period
    welcome(SimpleNamespace(heartbeat=3600, level=session._level))
    await asyncio.sleep(1.5)  # past the beat that the former period has planned
    sent.reset_mock()
    welcome(SimpleNamespace(heartbeat=0.1, level=session._level))
    await until(lambda: sent.call_count >= 2)
    assert known.states == [True]


async def test_dead_managers_are_tried_last_and_the_raft_leader_first(two, session, known):
    first, second = (each.address for each in two)
    known.dead.add(two[0].id)
    assert {tuple(session._candidates()) for _ in range(20)} == {(second, first)}
    known.leader = first
    assert session._candidates() == [first, second]


async def test_a_dead_manager_that_had_moved_is_tried_last_at_both_of_its_addresses(two, session, known):
    first, second = (each.address for each in two)
    port = first.rpartition(":")[2]
    known.moved[two[0].id] = "127.0.0.99"
    assert {*session._candidates()} == {first, second, f"127.0.0.99:{port}"}
    known.dead.add(two[0].id)
    assert {tuple(session._candidates()) for _ in range(20)} == {(second, first, f"127.0.0.99:{port}")}


@pytest.mark.parametrize("state", [TaskState.PREPARING, TaskState.READY, TaskState.STARTING, TaskState.RUNNING])
async def test_only_states_that_managers_act_on_are_sent_at_once(state):
    news = NodeNews()
    news.report([TaskStatusUpdate("t1", TaskStatus(state=state))])
    assert news.pending.is_set() == (state in (TaskState.READY, TaskState.RUNNING))
    await until(news.pending.is_set)


async def test_a_follower_redirects_the_session_to_the_leader(two, known, caplog):
    known.state = replace(known.state, managers=[ManagerPeer(two[1].id, two[1].address)])
    client = known.client()
    running = asyncio.create_task(client.run())
    await until(client.connected.is_set)
    await end(running)
    gc.collect()
    assert "Unclosed" not in caplog.text, "the refused connection was left open"
