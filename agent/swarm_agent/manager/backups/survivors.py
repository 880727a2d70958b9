"""Finds the backups that survive the loss of a node. Pure."""

from __future__ import annotations

from msgspec.structs import replace

from swarm_agent.manager.predicates import node_is_lost
from swarm_agent.model.backup.backups import CLUSTER, BackupState, Snapshot
from swarm_agent.model.objects import Node
from swarm_agent.store.view import Reader

from . import jobs, replication


def find_volume_backup(view: Reader, volume_id: str, lost_node_id: str) -> Snapshot | None:
    """Return the newest backup of the current data that is readable without this node and the nodes that are down.

    If its `hostname` is set, only that host can restore it. A folder on an unknown disk counts as lost."""
    state = view.get(BackupState, volume_id)
    if state is None:
        return None
    hosts = {it.description.hostname for it in view.all(Node) if it.id != lost_node_id and not node_is_lost(it)}

    def survives_loss(snapshot: Snapshot) -> bool:
        if state.plan.repository == CLUSTER:
            return bool(replication.find_holders(view, state, snapshot) - {lost_node_id})
        return not state.plan.repository.startswith("/") or snapshot.hostname in {"", *hosts}

    return jobs.find_newest_backup(replace(state, snapshots=list(filter(survives_loss, state.snapshots))))
