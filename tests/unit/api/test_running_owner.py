"""A host that counts as down keeps its volumes while gossip hears it."""

import re

import pytest

from tests.unit.api.kit import NODE_ID, make_node
from tests.unit.status import kit

CALLS = [
    ("GET", "recovery/far", None),
    ("POST", "volumes/db/adopt", {"Node": NODE_ID, "Empty": True, "Force": True}),
    ("POST", "volumes/db/restore", {"ReplaceGeneration": 1}),
]


@pytest.mark.parametrize(("method", "path", "body"), CALLS)
async def test_its_volume_gets_no_second_writer(swarm, method, path, body):
    owner = make_node("node00000000000000000000b", "far", state="down")
    await swarm.store.update(lambda tx: [tx.create(owner), tx.create(kit.volume("db", owner))])
    swarm.node.role.heard.add(owner.id)
    status, answer = await swarm.call(method, f"/swarm-agent/v1/{path}", body)
    assert status == 409 and re.search(r"far .* db .*second writer", answer["message"])
    swarm.node.role.heard.clear()
    assert "second writer" not in str(await swarm.call(method, f"/swarm-agent/v1/{path}", body))
