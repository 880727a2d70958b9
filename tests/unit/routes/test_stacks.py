"""The leader tells the routers each service's stack."""

from tests.unit.routes.test_rules import table_of


async def test_the_table_has_the_stacks_of_the_labels(cluster):
    await cluster.add_router()
    await cluster.declare("web", {"host": "a.test", "com.docker.stack.namespace": "shop"})
    await cluster.declare("shop_alone", {"host": "b.test"})
    table = table_of(cluster)
    assert [dict(table.stacks)[route.service_id] for route in table.routes] == ["shop", ""]
