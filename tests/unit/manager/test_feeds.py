"""Features send hosts their wanted state, and get their reports. GetImage stands in for a feature's message."""

import asyncio

from swarm_agent.manager.control.levels import raise_to
from swarm_agent.manager.dispatcher.assignments import Outbox
from swarm_agent.manager.feeds import Feed, HostReports
from swarm_agent.model import levels
from swarm_agent.model.objects import AgentDescription, Cluster, Config, Node, NodeDescription
from swarm_agent.model.session import Assignments, GetImage, Proof, Welcome
from swarm_agent.node.news import NodeNews
from swarm_agent.pki.row_signatures import new_key
from tests.memory_store import memory_store

CURRENT = NodeDescription(agent=AgentDescription(feature_level=levels.CURRENT))
COUNT = Feed(kinds=(Config,), compute=lambda view, node: GetImage(reference=str(len(list(view.all(Config))))))


async def store_with(node, level=levels.CURRENT):
    store = memory_store()
    await store.update(lambda tx: [tx.create(node), tx.create(Cluster(id="k", row_key=new_key()))])
    await store.update(lambda tx: raise_to(tx, level))
    return store


async def test_a_feed_comes_before_the_tasks_and_again_only_when_it_differs():
    store, outbox = await store_with(Node(id="n", description=CURRENT)), Outbox("n", 7946, [COUNT])
    assert [type(message) for message in outbox.next(store.view())] == [Welcome, GetImage, Assignments]
    outbox.mark_feeds([COUNT])
    assert outbox.next(store.view()) == []
    await store.update(lambda tx: tx.create(Config(id="c")))
    outbox.mark_feeds([COUNT])
    assert outbox.next(store.view()) == [GetImage(reference="1")]


async def test_a_feed_waits_until_all_agents_understand_it(monkeypatch):
    monkeypatch.setattr(GetImage, "needs", levels.CURRENT)
    store, outbox = await store_with(Node(id="n", description=CURRENT), levels.CURRENT - 1), Outbox("n", 7946, [COUNT])
    assert [type(message) for message in outbox.next(store.view())] == [Welcome, Assignments]


async def test_a_failing_feed_holds_back_nothing_else():
    broken = Feed(kinds=(), compute=lambda view, node: 1 / 0)
    store, outbox = await store_with(Node(id="n", description=CURRENT)), Outbox("n", 7946, [broken, COUNT])
    assert [type(message) for message in outbox.next(store.view())] == [Welcome, GetImage, Assignments]


def test_the_leader_keeps_the_newest_report_until_the_session_ends():
    reports, heard = HostReports(), []
    reports.listen(Proof, heard.append)
    for nonce in "ab":
        reports.add("n", Proof(nonce=nonce))
    assert reports.latest(Proof) == {"n": Proof(nonce="b")}
    reports.forget("n")
    reports.forget("n")
    assert (reports.latest(Proof), heard) == ({}, ["n"] * 3)


async def test_a_host_sends_a_report_once_a_session_and_only_to_a_leader_that_knows_it(monkeypatch):
    monkeypatch.setattr(GetImage, "needs", levels.CURRENT)
    news, report = NodeNews(), GetImage(reference="x")
    news.publish(report)
    await asyncio.wait_for(news.pending.wait(), 1)
    assert news.take_reports(levels.CURRENT - 1) == []
    assert news.take_reports(levels.CURRENT) == [report]
    news.publish(report)
    assert news.take_reports(levels.CURRENT) == []
    news.resend()
    assert news.take_reports(levels.CURRENT) == [report]
