"""Restoring a backup on a single host gives the same objects, a new raft group and one manager."""

import random

import pytest

from swarm_agent.identity.keys import NodeKeys
from swarm_agent.identity.state import SavedState, StateFolder
from swarm_agent.manager.control import levels
from swarm_agent.model.backup import restoring
from swarm_agent.model.errors import BadRequest
from swarm_agent.model.levels import CURRENT
from swarm_agent.model.objects import Cluster, ManagerStatus, Node, NodeDescription, Secret
from swarm_agent.model.session import ManagerPeer
from swarm_agent.model.specs import NodeSpec, SecretSpec
from swarm_agent.node import state_backup
from swarm_agent.raft.driver import RaftNode
from swarm_agent.raft.files import OsFiles
from swarm_agent.store import archive
from swarm_agent.store.store import Store
from tests.memory_store import memory_store

SECRET = b"a long enough secret"


class Nowhere:
    """A transport without peers."""

    def send(self, member, data):
        raise AssertionError("the only member has nobody to talk to")


def node(id_: str, hostname: str, role: str, raft_id: int = 0) -> Node:
    status = ManagerStatus(leader=True, reachability="reachable", addr="10.0.0.1:2377") if raft_id else None
    return Node(
        id=id_,
        spec=NodeSpec(role=role, availability="active", labels={"was": id_}),
        description=NodeDescription(hostname=hostname),
        manager_status=status,
        raft_id=raft_id,
    )


@pytest.fixture
async def file(tmp_path):
    store = memory_store()
    objects = [
        Cluster(id="c", blacklisted={"m2": "2030-01-01T00:00:00Z"}),
        node("m1", "host1", "manager", 11),
        node("m2", "host2", "manager", 12),
        Secret(id="s", spec=SecretSpec(name="password", data="aGlkZGVu")),
    ]
    await store.update(lambda tx: [tx.create(obj) for obj in objects])
    head = archive.ArchiveHead(created="", cluster_id="c", node_id="m1", hostname="host1", index=40, term=5)
    path = tmp_path / "cluster.snapshot"
    path.write_bytes(b"".join(archive.write(head, store.snapshot(), SECRET)))
    await store.close()
    return path


async def test_raft_starts_from_a_restored_snapshot_as_the_only_member(file, tmp_path):
    folder = StateFolder(tmp_path / "state")
    head, view, parts = state_backup.load(file, SECRET)
    state = SavedState(
        node_id=state_backup.identity_for(view, "host2", "fresh"),
        cluster_id="c",
        role="manager",
        listen="0.0.0.0",
        listen_port=2377,
        advertise="10.9.9.9",
        advertise_port=2377,
        data_path="10.9.9.9",
        managers=[ManagerPeer("m2", "10.9.9.9:2377")],
        raft_id=77,
    )
    keys = NodeKeys(folder).raft_keys().raw
    state_backup.write_initial_snapshot(folder, keys, head, parts, state)
    store = Store()
    raft = await RaftNode.start(OsFiles(folder.raft), 77, keys, store, Nowhere(), rng=random.Random(1), bootstrap="x")
    try:
        store.proposer = raft
        await raft.barrier()
        await store.update(lambda tx: state_backup.take_over(tx, state, "host2"))
        assert raft.membership.voters == (77,)
        assert store.view().get(Secret, "s").spec.data == "aGlkZGVu"
        own, other = (store.view().get(Node, id_) for id_ in ("m2", "m1"))
        assert (own.spec.role, own.raft_id, own.manager_status.addr) == ("manager", 77, "10.9.9.9:2377")
        assert own.spec.labels == {"was": "m2"}
        assert (other.spec.role, other.raft_id, other.manager_status) == ("worker", 0, None)
        assert store.view().all(Cluster)[0].blacklisted == {}
        assert own.version.index > head.index  # versions keep increasing
    finally:
        await raft.stop()


async def test_a_host_takes_the_node_id_of_its_hostname_or_a_new_one(file):
    view = state_backup.load(file, SECRET)[1]
    assert state_backup.identity_for(view, "host1", "fresh") == "m1"
    assert state_backup.identity_for(view, "elsewhere", "fresh") == "fresh"


async def test_a_wrong_secret_and_a_missing_file_are_reported(file):
    with pytest.raises(BadRequest, match="wrong passphrase"):
        state_backup.load(file, b"another secret")
    with pytest.raises(BadRequest, match="No such file"):
        state_backup.load(file.with_name("none"), SECRET)


def test_a_weak_secret_is_refused():
    with pytest.raises(BadRequest, match=r"\b8 bytes"):
        state_backup.check_secret(b"1234567")


async def test_after_the_loss_of_all_hosts_the_old_nodes_are_down_and_share_no_gossip(file):
    saved, store = state_backup.load(file, SECRET).view, memory_store()
    await store.update(lambda tx: [tx.create(obj) for kind in (Cluster, Node) for obj in saved.all(kind)])
    await store.update(lambda tx: state_backup.give_up_hosts(tx, "m2", "paused a b", b"new key"))
    view = store.view()
    assert {node.id: node.status.state for node in view.all(Node)} == {"m1": "down", "m2": ""}
    [cluster] = view.all(Cluster)
    assert cluster.gossip_keys == ["bmV3IGtleQ=="] and restoring.is_paused(cluster.spec.labels)
    assert levels.current(view) == CURRENT  # the lost agents would keep everybody from deploying
    await store.close()
