"""The leader uses the setting `gossip_port` in the gossip seeds that it sends to nodes."""

from swarm_agent.dataplane.data_plane import DataPlane
from swarm_agent.model.objects import Node, NodeStatus
from tests.support.waiting import until
from tests.unit.node.whole_node import init_request


async def test_gossip_seeds_have_the_configured_port(hosts, monkeypatch):
    seeds = []
    monkeypatch.setattr(DataPlane, "welcome", lambda plane, message: seeds.extend(message.gossip_seeds))
    node = await hosts.make(gossip_port=8000)
    await node.init(init_request())
    other = Node(id="other", status=NodeStatus(state="ready", addr="203.0.113.7"))
    await node.manager().store.update(lambda tx: tx.create(other))
    await hosts.stop()
    await hosts.make(gossip_port=8000)
    await until(lambda: seeds)
    assert set(seeds) == {"203.0.113.7:8000"}
