"""`swarm init --force-new-cluster` on a manager: what it takes from the request, and what stays."""

import pytest

from swarm_agent.model.errors import BadRequest
from swarm_agent.model.objects import Node, NodeStatus
from swarm_agent.model.requests import InitRequest
from swarm_agent.model.specs import OrchestrationConfig, SwarmSpec
from tests.support.waiting import until
from tests.unit.node.whole_node import init_request
from tests.unit.ports import free_port

DEFAULT_LISTEN = "0.0.0.0:2377"  # the CLI's default


@pytest.fixture
async def manager(hosts):
    node = await hosts.make()
    await node.init(init_request(spec=SwarmSpec(labels={"team": "a"})))
    return node


async def test_addresses_settings_and_autolock_are_taken_from_the_request(hosts, manager):
    before, port = manager.manager().cluster, free_port()
    asked = InitRequest(
        force_new_cluster=True,
        listen_addr=f"127.0.0.2:{port}",
        auto_lock_managers=True,
        availability="drain",
        default_addr_pool=["10.30.0.0/16"],
        subnet_size=26,
        spec=SwarmSpec(orchestration=OrchestrationConfig(task_history_retention_limit=2)),
    )
    node_id = await manager.init(asked)
    cluster = manager.manager().cluster
    assert (cluster.id, cluster.join_tokens, cluster.spec.labels) == (before.id, before.join_tokens, {"team": "a"})
    assert cluster.spec.orchestration.task_history_retention_limit == 2
    assert cluster.spec.raft == before.spec.raft
    assert (cluster.default_addr_pool, cluster.subnet_size) == (["10.30.0.0/16"], 26)
    assert cluster.unlock_key and cluster.spec.encryption_config.auto_lock_managers
    assert manager.manager().store.view().get(Node, node_id).spec.availability == "drain"
    assert manager.node_addr == "127.0.0.2" and manager.manager().leader_addr == f"127.0.0.2:{port}"
    await until(lambda: manager.membership.certificates.keys.lock is not None)
    manager = await hosts.restarted()
    await manager.unlock(cluster.unlock_key)
    assert manager.node_addr == "127.0.0.2"


async def test_settings_that_the_request_omits_are_kept(manager):
    before, address = manager.manager().cluster, manager.manager().leader_addr
    await manager.init(InitRequest(force_new_cluster=True, listen_addr=DEFAULT_LISTEN, subnet_size=24))
    cluster = manager.manager().cluster
    assert cluster.spec == before.spec and cluster.default_addr_pool == before.default_addr_pool
    assert manager.manager().leader_addr == address


@pytest.mark.parametrize(
    ("wrong", "text"),
    [
        ({"listen_addr": "203.0.113.7:2377"}, r"listen .*203\.0\.113\.7"),
        ({"availability": "asleep"}, "invalid Availability"),
    ],
)
async def test_a_refused_request_changes_nothing(manager, wrong, text):
    role = manager.manager()
    with pytest.raises(BadRequest, match=text):
        await manager.init(InitRequest(force_new_cluster=True, **wrong))
    assert manager.manager() is role


async def test_a_taken_port_leaves_the_manager_as_it_was(manager, hosts):
    address = manager.manager().leader_addr
    other, taken = await hosts.make("other"), init_request()
    await other.init(taken)
    with pytest.raises(BadRequest, match=r"listen .*127\.0\.0\.1.* in use"):
        await manager.init(InitRequest(force_new_cluster=True, listen_addr=taken.listen_addr))
    await manager.settled()
    assert manager.local_state == "active" and manager.manager().leader_addr == address


async def test_the_data_path_port_of_a_cluster_cannot_be_changed(manager):
    with pytest.raises(BadRequest, match=r"data path port .*4789"):
        await manager.init(InitRequest(force_new_cluster=True, data_path_port=4800))
    assert manager.local_state == "active"


async def test_the_other_nodes_are_not_ready_until_they_report(manager):
    ready, down = NodeStatus(state="ready", addr="127.0.0.8"), NodeStatus(state="down", message="heartbeat failure")
    others = [Node(id="dead", status=ready), Node(id="long-dead", status=down)]
    await manager.manager().store.update(lambda tx: [tx.create(node) for node in others])
    node_id = await manager.init(InitRequest(force_new_cluster=True))
    states = {node.id: node.status.state for node in manager.manager().store.view().all(Node)}
    assert states == {node_id: "ready", "dead": "unknown", "long-dead": "down"}
