"""Finds the backups that survive the loss of a node. Pure."""

from __future__ import annotations

from collections.abc import Collection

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
    return jobs.find_newest_backup(replace(state, snapshots=list_surviving(view, state, {lost_node_id}, hosts)))


def list_surviving(view: Reader, state: BackupState, gone: Collection[str], hosts: Collection[str]) -> list[Snapshot]:
    """Return the backups that are readable without the nodes `gone`. `hosts` are the names of those that remain."""
    if state.plan.repository == CLUSTER:
        return [it for it in state.snapshots if replication.find_holders(view, state, it).difference(gone)]
    is_folder = state.plan.repository.startswith("/")
    return [it for it in state.snapshots if not is_folder or it.hostname in {"", *hosts}]
