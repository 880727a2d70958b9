"""Writes that arrive while the leader hands its leadership over, with whole managers on loopback."""

# ruff: noqa: F811

import asyncio
import json
from dataclasses import replace

import pytest

from swarm_agent.api.calls import ask_cluster
from swarm_agent.api.context import LocalContext
from swarm_agent.api.message import Request
from swarm_agent.daemon import serve_forwarded
from swarm_agent.model.objects import Config
from tests.support.waiting import until
from tests.unit.node.test_lost_quorum import group  # noqa: F401


async def create_config(node):
    body = json.dumps({"Name": "settings", "Data": "eA=="}).encode()
    headers = {"content-type": "application/json"}
    request = Request(method="POST", path="/configs/create", query={}, headers=headers, body=body)
    return await ask_cluster(LocalContext(request=request, term="", node=node, engine=None))


@pytest.mark.parametrize("succeeds", [True, False], ids=["handed over", "given up"])
@pytest.mark.parametrize("door", ["leader", "follower"])
async def test_a_write_waits_for_the_end_of_the_handover(group, monkeypatch, door, succeeds):
    await group.form()
    for node in group.nodes.values():
        node.manager().api = serve_forwarded
    [leader] = await until(lambda: [node for node in group.nodes.values() if node.manager().is_leader])
    follower, successor = (node for node in group.nodes.values() if node is not leader)
    old, new = leader.manager().raft, successor.manager().raft
    if succeeds:  # a busy machine must not end the handover
        old.configure(replace(old.settings, election_ticks=30_000))

    delayed = []
    with monkeypatch.context() as slow_link:
        slow_link.setattr(new, "deliver", lambda *message: delayed.append(message))
        old.input(old.core.leading().transfer, new.id)
        writing = asyncio.create_task(create_config(leader if door == "leader" else follower))
        await asyncio.wait([writing], timeout=0.3 if succeeds else None)
    for message in delayed if succeeds else ():
        new.deliver(*message)

    answer = await writing
    assert answer.status == 201, answer.body
    assert [it.spec.name for it in (await follower.manager().store.read()).all(Config)] == ["settings"]
