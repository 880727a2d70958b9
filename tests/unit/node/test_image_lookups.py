"""The leader's search for an image: nodes share it, and its result expires."""

import asyncio
from types import SimpleNamespace

from swarm_agent.management.server import image_routes
from swarm_agent.model.images import ImageRequest
from swarm_agent.model.objects import Cluster, Node, NodeStatus
from swarm_agent.model.specs import NodeSpec
from swarm_agent.pki.row_signatures import new_key
from tests.memory_store import memory_store
from tests.unit.node.two_managers import until

IMAGE = "app:1"


async def test_requests_share_one_lookup_until_it_expires(monkeypatch):
    asked = []

    async def ask_engines(node_ids, connect, ask):
        asked.extend(node_ids)
        return {}

    monkeypatch.setattr(image_routes, "ask_engines", ask_engines)
    monkeypatch.setattr(image_routes, "LOOKUP_TTL", 0.05)
    store, node = memory_store(), Node(id="m", spec=NodeSpec(role="manager"), status=NodeStatus(state="ready"))
    await store.update(lambda tx: [tx.create(obj) for obj in (Cluster(id="c", row_key=new_key()), node)])
    manager = SimpleNamespace(store=store, dispatcher=SimpleNamespace(send=lambda node_id, message: True))
    routes = image_routes.ImageRoutes(manager, SimpleNamespace(open=None))
    routes.order(IMAGE, ["a", "b"])
    request = ImageRequest(reference=IMAGE, everywhere=True)
    offers = await asyncio.gather(routes.offer("a", request), routes.offer("b", request))
    assert [offer.reason for offer in offers] == ["no other host has it"] * 2 and asked == ["m"]
    await until(lambda: not routes._lookups)
    await routes.offer("a", request)
    assert asked == ["m", "m"]
    await store.close()
