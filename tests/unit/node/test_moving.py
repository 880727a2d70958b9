"""Two managers change their addresses, one after the other. Both are needed for a quorum.

No other node knows the new address. The moved manager must be found first; only then can a leader store its address.
"""

import msgspec
import pytest
from msgspec.structs import replace

from swarm_agent.manager.dispatcher import assignments
from swarm_agent.model.host.management import RaftJoin
from swarm_agent.model.objects import Cluster, Config, Node
from swarm_agent.model.session import ManagerPeer
from swarm_agent.model.specs import ConfigSpec, RaftConfig
from swarm_agent.node.manager_role import raft_settings
from swarm_agent.raft.errors import RaftError
from swarm_agent.rpc.management_client import LeaderClient
from tests.support.waiting import until
from tests.unit.node.two_managers import PATIENCE


def members_of(manager):
    return {member.id: member.address for member in manager.role.raft.membership.members}


def told_by(manager):
    """Node id → address of its manager status, as clients see it."""
    nodes = manager.role.store.view().all(Node)
    return {node.id: node.manager_status.addr for node in nodes if node.manager_status is not None}


async def write(managers, change):
    """Write through the current leader, which may change on a busy machine. `change` must be safe to repeat."""

    async def results():
        leader = next((each for each in managers if each.role.raft.is_leader), managers[0])
        return [await leader.role.store.update(change)]

    return (await until(results, PATIENCE, 0.02, despite=(RaftError,)))[0]


async def create_config(managers, name):
    await write(managers, lambda tx: tx.get(Config, name) or tx.create(Config(id=name, spec=ConfigSpec(name=name))))


@pytest.mark.timeout(180)
async def test_moved_managers_are_found_and_their_new_addresses_are_stored(two):
    first, second = two
    await second.move("127.0.0.22")  # a follower; the leader alone has no quorum
    assert second.role.has_moved
    await second.ask("/v1/raft/move", first.address)
    await until(lambda: members_of(first) == members_of(second) == {1: first.address, 2: second.address})
    assert not second.role.has_moved
    await until(lambda: any(each.role.is_leader for each in two))

    leader, follower = (first, second) if first.role.is_leader else (second, first)
    await leader.move("127.0.0.31")
    await leader.ask("/v1/raft/move", follower.address)
    await until(lambda: members_of(first) == members_of(second) == {1: first.address, 2: second.address})
    await until(lambda: told_by(first) == told_by(second) == {"node1": first.address, "node2": second.address})
    assert {peer.addr for peer in assignments.managers(first.role.store.view())} == {first.address, second.address}

    await create_config(two, "after")
    for each in two:
        assert (await each.role.store.read()).get(Config, "after") is not None


@pytest.mark.timeout(180)
@pytest.mark.parametrize("path", ["/v1/raft/move", "/v1/raft/join"])
async def test_a_member_may_change_only_its_own_address(two, path):
    first, second = two
    body = msgspec.json.encode(RaftJoin(raft_id=first.state.raft_id, address="127.0.0.99:1"))
    with pytest.raises(Exception, match="raft member 1"):
        await LeaderClient(second.holder.client_context, lambda: [first.address]).post(path, body, patience=PATIENCE)
    assert ManagerPeer(first.id, first.address) in assignments.managers(first.role.store.view())
    assert members_of(first)[1] == first.address


@pytest.mark.timeout(180)
async def test_raft_settings_apply_at_once_on_every_manager_and_after_a_restart(two):
    _, second = two
    wanted = RaftConfig(
        snapshot_interval=40, keep_old_snapshots=1, log_entries_for_slow_followers=3, election_tick=30, heartbeat_tick=3
    )

    def change(tx):
        (cluster,) = tx.all(Cluster)
        tx.update(replace(cluster, spec=replace(cluster.spec, raft=wanted)))

    await write(two, change)
    await until(lambda: all(each.role.raft.settings == raft_settings(wanted) for each in two))
    for n in range(100):
        await create_config(two, f"c{n}")
    await until(lambda: all(len(list(each.folder.raft.glob("*.snap"))) == 2 for each in two))
    await second.role.stop()
    await second.start()
    await until(lambda: second.role.raft.settings == raft_settings(wanted))
