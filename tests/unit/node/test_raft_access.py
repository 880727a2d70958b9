"""Which node may act as which raft member. Two real managers test impersonation and demotion."""

import asyncio
import datetime

import aiohttp
import pytest
from msgspec.structs import replace

from swarm_agent.model.objects import Node
from swarm_agent.model.specs import NodeSpec
from swarm_agent.model.times import rfc3339
from swarm_agent.pki import tls
from swarm_agent.raft.messages import RaftHeartbeat, encode_message
from swarm_agent.rpc.server.peers import refusal
from tests.support.waiting import until
from tests.unit.node.two_managers import PATIENCE

NOON = datetime.datetime(2026, 1, 1, 12, tzinfo=datetime.UTC)
HOUR = datetime.timedelta(hours=1)


def node(id_, role="manager", raft_id=0):
    return Node(id=id_, spec=NodeSpec(role=role), raft_id=raft_id, updated_at=rfc3339(int(NOON.timestamp()) * 10**9))


@pytest.mark.parametrize(
    ("nodes", "issued", "refused"),
    [
        ([node("n", raft_id=7)], NOON - HOUR, ""),
        ([node("n")], NOON - HOUR, ""),  # the node is joining
        ([], NOON - HOUR, ""),  # this manager lags
        ([node("n", raft_id=6)], NOON - HOUR, ""),  # lost its log, and joined as another member
        ([node("n"), node("x", raft_id=7)], NOON, "raft member 7 is node x, not n"),
        ([node("n", "worker", raft_id=7)], NOON - HOUR, ""),  # demoted, but not yet removed from raft
        ([node("n", "worker")], NOON - HOUR, "node n is no longer a manager; only managers may do this"),
        ([node("n", "worker")], NOON + HOUR, ""),  # promoted again; this manager does not know yet
    ],
)
def test_a_manager_refuses_a_peer_only_on_facts_that_it_knows(nodes, issued, refused):
    assert refusal(nodes, "n", 7, issued) == refused


async def connect(http, certificate, to, member):
    url = f"https://{to.address}/v1/raft?member={member:x}&address=127.0.0.99:1"
    return await http.ws_connect(url, ssl=tls.client_context(certificate))


@pytest.mark.timeout(120)
async def test_one_manager_cannot_impersonate_another(two):
    first, second = two
    term = first.role.raft.status().term
    async with aiohttp.ClientSession() as http:
        with pytest.raises(aiohttp.WSServerHandshakeError) as refused:
            await connect(http, second.holder.current, first, first.state.raft_id)
        assert refused.value.status == 403
        socket = await connect(http, second.holder.current, first, second.state.raft_id)
        await socket.send_bytes(encode_message(RaftHeartbeat(99, 1, term + 100, 0, 0)))
        await asyncio.sleep(0.5)
        assert first.role.raft.status().term < term + 100


@pytest.mark.timeout(120)
async def test_a_demoted_manager_is_refused_on_old_and_new_connections(two):
    first, second = two
    certificate = second.holder.current
    async with aiohttp.ClientSession() as http:
        await until(lambda: first.role.is_leader)
        socket = await connect(http, certificate, first, second.state.raft_id)
        await socket.send_bytes(b"")

        def demote(tx):
            found = tx.get(Node, second.id)
            tx.update(replace(found, spec=replace(found.spec, role="worker")))

        await first.role.store.update(demote)
        await until(lambda: first.role.raft.membership.get(second.state.raft_id) is None)
        await until(lambda: first.role.store.view().get(Node, second.id).raft_id == 0)
        await socket.send_bytes(b"")
        async with asyncio.timeout(PATIENCE):
            assert (await socket.receive()).type in (aiohttp.WSMsgType.CLOSE, aiohttp.WSMsgType.CLOSED)
        with pytest.raises(aiohttp.WSServerHandshakeError):
            await connect(http, certificate, first, second.state.raft_id)
