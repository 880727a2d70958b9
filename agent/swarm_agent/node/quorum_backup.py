"""A worker's part in `swarm recover` when no manager is left: it becomes the manager, from a state backup.

Unlike a restore, it stays the same node, so its tasks keep running and its volumes keep their owner.
"""

from __future__ import annotations

from collections.abc import Collection

from msgspec.structs import replace

from swarm_agent.identity.state import SavedState, new_raft_id
from swarm_agent.model.errors import BadRequest
from swarm_agent.model.objects import Cluster, Node
from swarm_agent.model.report.quorum import ManagerPosition, QuorumReport
from swarm_agent.model.session import ManagerPeer
from swarm_agent.model.stack.access import AccessKey
from swarm_agent.raft.messages import RaftMember, RaftMembership
from swarm_agent.store.tx import Tx

from . import quorum, state_backup
from .bootstrap import NewCluster
from .state_backup import Backup


def own_node(saved: Backup, state: SavedState, root: str) -> Node:
    """This host's node in the backup. `root`: the roots that it trusts. Raises BadRequest if they do not fit."""
    cluster, node = saved.view.all(Cluster)[0], saved.view.get(Node, state.node_id)
    if cluster.id != state.cluster_id:
        raise BadRequest(f"the state backup belongs to cluster {cluster.id}, but this host is in {state.cluster_id}")
    if cluster.ca_cert.strip() not in root:
        raise BadRequest("the root certificate was rotated after this state backup, so the workers would not trust it")
    if node is None:
        raise BadRequest("this host joined after the state backup; choose another host as the manager")
    return node


def _members(saved: Backup) -> RaftMembership:
    voters = [(node.raft_id, node.manager_status) for node in saved.view.all(Node) if node.raft_id]
    return RaftMembership(tuple(RaftMember(raft_id, status.addr) for raft_id, status in voters if status is not None))


async def report(saved: Backup, common: QuorumReport, gossip_port: int) -> QuorumReport:
    """The report of a manager that had the backup's state."""
    found = await quorum.describe(saved.view, _members(saved), common, quorum.NodeProber(gossip_port))
    position = ManagerPosition(term=saved.head.term, index=saved.head.index)
    keys = sorted(key.name for key in saved.view.all(AccessKey))
    return replace(found, position=position, changed_at=saved.head.created, from_backup=True, access_keys=keys)


async def begin(saved: Backup, state: SavedState, own: Node, lost: Collection[str], now: str) -> NewCluster:
    """The backup's cluster with this node as its only manager. Raises ClusterError."""
    # The node may have been a manager at that time. It gets a new raft id, so its former one is dismissed too.
    recovery = quorum.begin(saved.view, _members(saved), replace(own, raft_id=0), lost, now)
    managers = [ManagerPeer(state.node_id, state.advertise_addr)]
    state = replace(state, role="manager", raft_id=new_raft_id(), managers=managers)

    def first_change(tx: Tx) -> None:
        state_backup.take_over(tx, state, own.description.hostname)
        quorum.store(tx, recovery)

    return await state_backup.build_cluster(saved, state, first_change)
