"""A reinstalled host shares its hostname with its former node. No lookup may take one for the other."""

import pytest

from swarm_client.resources import health
from swarm_client.resources.cluster import named_node
from tests.unit.api.kit import make_node

OLD, NEW = "old0000000000000000000000", "new0000000000000000000000"


@pytest.fixture
async def nodes(swarm):
    await swarm.store.update(
        lambda tx: [tx.create(make_node(OLD, "web", state="down")), tx.create(make_node(NEW, "web"))]
    )
    return (await swarm.call("GET", "/nodes"))[1]


async def test_a_removal_by_the_shared_name_is_refused(nodes, swarm, module):
    refused = await module("swarm_node", name="web", state="absent", force=True)
    assert OLD in refused["msg"] and NEW in refused["msg"]
    assert (await module("swarm_node", name=OLD, state="absent"))["changed"]
    assert [it["ID"] for it in (await swarm.call("GET", "/nodes"))[1] if it["Description"]["Hostname"] == "web"] == [
        NEW
    ]


async def test_a_change_by_name_goes_to_the_node_that_runs(nodes, module):
    assert (await module("swarm_node", name="web", labels={"a": "b"}))["node"]["id"] == NEW


async def test_a_wait_by_name_is_for_the_node_that_runs(nodes):
    assert health.problems(nodes, [], ["web"]) == []
    assert health.problems(nodes, [], [OLD]) == health.problems(nodes, []) == ["node web is down"]


@pytest.mark.parametrize(
    ("name", "told", "meant", "former"),
    [("web", NEW, NEW, [OLD]), ("web", "", NEW, [OLD]), ("web", "of-another-cluster", OLD, []), (NEW, NEW, NEW, [])],
)
async def test_a_host_of_the_inventory_knows_its_former_node(nodes, name, told, meant, former):
    found = named_node(nodes, name, {"web": {"node_id": told}})
    assert (found["id"], found["former"]) == (meant, former)
