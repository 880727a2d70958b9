"""The leader tells the routers each service's stack."""

import msgspec

from swarm_agent.manager.control import levels
from swarm_agent.model.levels import V0_7, V0_8
from tests.unit.routes.test_rules import add_router, table_of


async def test_the_table_has_the_stacks_of_the_labels_from_level_6(cluster):
    await add_router(cluster, level=V0_7)
    await cluster.declare("web", {"host": "a.test", "com.docker.stack.namespace": "shop"})
    await cluster.declare("shop_alone", {"host": "b.test"})
    assert "Stacks" not in msgspec.to_builtins(table_of(cluster))

    await cluster.store.update(lambda tx: levels.raise_to(tx, V0_8))
    table = table_of(cluster)
    assert [dict(table.stacks)[route.service_id] for route in table.routes] == ["shop", ""]
