"""Saves a running cluster's state to a file, and restores a cluster from such a file.

A snapshot holds every write acknowledged before it was taken. A restored cluster keeps its id, root, tokens, services,
secrets and node objects. Its raft group is new, with the restoring host as the only member, as after
--force-new-cluster. The host takes over the node object with its host name, if there is one, so labels survive the loss
of all machines.

`swarm restore` says that all hosts are lost. The host is then a new node, and all others are down from the start. So
their volumes count as lost, and are recovered from backups.

Workers of the old cluster find the restored manager when it has the address of a manager that they know.
"""

from __future__ import annotations

import asyncio
import base64
import random
import secrets
import socket
from collections.abc import AsyncGenerator, Callable, Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from swarm_agent.identity.addresses import Resolved
from swarm_agent.identity.state import SavedState, StateFolder, first_manager
from swarm_agent.manager.backups import offsite
from swarm_agent.manager.backups.cluster_state import MIN_SECRET
from swarm_agent.manager.control import levels, volume_defaults
from swarm_agent.manager.gossip_keys import KEY_SIZE
from swarm_agent.manager.previews.removal import begin_removal
from swarm_agent.model import times
from swarm_agent.model.backup import restoring
from swarm_agent.model.errors import BadRequest, FailedPrecondition
from swarm_agent.model.levels import CURRENT
from swarm_agent.model.objects import Cluster, Node, NodeDescription
from swarm_agent.model.specs import NodeSpec
from swarm_agent.model.stack.previews import Preview
from swarm_agent.pki import authority, locking, tls
from swarm_agent.pki.authority import Identity
from swarm_agent.pki.files import NodeCertificate
from swarm_agent.raft.files import OsFiles
from swarm_agent.raft.messages import RaftMember, RaftMembership, SnapshotMeta
from swarm_agent.raft.snapshots import Snapshots
from swarm_agent.rpc.server.signing import sign
from swarm_agent.store import archive
from swarm_agent.store.archive import ArchiveError, ArchiveHead
from swarm_agent.store.snapshot import SnapshotError
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import View

from .bootstrap import NewCluster, as_leader, sole_manager
from .manager_role import ManagerRole


async def save(manager: ManagerRole, secret: bytes) -> AsyncGenerator[bytes, None]:
    """The backup file in chunks. Raises BadRequest (weak secret) or ClusterError (no quorum) before the first chunk."""
    check_secret(secret)
    if (await manager.store.read()).cluster() is None:
        raise FailedPrecondition("there is no cluster to save yet")
    # No await between these calls, so that the snapshot matches the applied index.
    status, parts = manager.raft.status(), manager.store.snapshot()
    head = ArchiveHead(
        created=times.now(),
        cluster_id=manager.cluster_id,
        node_id=manager.node_id,
        hostname=socket.gethostname(),
        index=status.applied,
        term=status.term,
    )
    return _threaded(archive.write(head, parts, secret))


async def _threaded(pieces: Iterator[bytes]) -> AsyncGenerator[bytes, None]:
    while (piece := await asyncio.to_thread(next, pieces, None)) is not None:
        yield piece


def check_secret(secret: bytes) -> None:
    """Raises BadRequest if the secret is too short."""
    if len(secret) < MIN_SECRET:
        raise BadRequest(f"the passphrase or key must have at least {MIN_SECRET} bytes")


class Backup(NamedTuple):
    """The content of a backup."""

    head: ArchiveHead
    view: View
    parts: list[bytes]


def load(path: Path, secret: bytes) -> Backup:
    """Read and check a whole backup. Raises BadRequest. Blocks."""
    try:
        with path.open("rb") as file:
            head, parts = archive.read(file, secret)
            kept = list(parts)
            store = Store()
            store.install(store.load(kept))
    except (OSError, ArchiveError, SnapshotError) as error:
        raise BadRequest(f"the snapshot {path} cannot be restored: {error}") from None
    view = store.view()
    if not view.all(Cluster):
        raise BadRequest(f"the snapshot {path} holds no cluster")
    return Backup(head, view, kept)


def write_initial_snapshot(
    folder: StateFolder, keys: list[bytes], head: ArchiveHead, parts: Iterable[bytes], state: SavedState
) -> None:
    """Write the state as raft's initial snapshot, with this host as the only member. Blocks."""
    only = RaftMembership((RaftMember(state.raft_id, state.advertise_addr),))
    files = OsFiles(folder.raft)
    try:
        Snapshots(files, keys).write(SnapshotMeta(head.index, head.term, only), parts)
    finally:
        files.close()


def identity_for(view: View, hostname: str, fresh: str) -> str:
    """The node id for a restoring host. Reuses a node's id if only that node has the host name; otherwise `fresh`."""
    namesakes = [node for node in view.all(Node) if node.description.hostname == hostname]
    return namesakes[0].id if len(namesakes) == 1 else fresh


async def begin(saved: Backup, where: Resolved, hostname: str, fresh: str, progress: str = "") -> NewCluster:
    """The backup's cluster with this host as its only manager. `fresh` is a new node id, and `progress` is as in
    RestoreRequest. Raises ClusterError when an external CA does not sign."""
    cluster = saved.view.all(Cluster)[0]
    state = first_manager(where, fresh if progress else identity_for(saved.view, hostname, fresh), cluster.id)

    def first_change(tx: Tx) -> None:
        take_over(tx, state, hostname)
        if progress:
            give_up_hosts(tx, state.node_id, progress, secrets.token_bytes(KEY_SIZE))

    return await build_cluster(saved, state, first_change)


async def build_cluster(saved: Backup, state: SavedState, first_change: Callable[[Tx], None]) -> NewCluster:
    """Return the backup's cluster, with a new certificate for its only manager. Raises ClusterError."""
    cluster = saved.view.all(Cluster)[0]
    key = await asyncio.to_thread(authority.new_key)
    identity = Identity(state.node_id, "manager", cluster.id)
    cert = await sign(cluster, authority.new_signing_request(key), identity, tls.root_only_context)
    return NewCluster(
        state,
        NodeCertificate(cluster.trust_bundle, cert, key),
        locking.parse_unlock_key(cluster.unlock_key),
        first_change,
        lambda folder, keys: write_initial_snapshot(folder, keys.raft_keys().raw, saved.head, saved.parts, state),
    )


def take_over(tx: Tx, state: SavedState, hostname: str) -> None:
    """Make this host the only manager in the restored state."""
    if node := tx.get(Node, state.node_id):
        tx.update(as_leader(node, state))
    else:
        spec, description = NodeSpec(availability="active"), NodeDescription(hostname=hostname)
        tx.create(as_leader(Node(id=state.node_id, spec=spec, description=description), state))
    sole_manager(tx, state.node_id)
    offsite.pause_restored_copy(tx)
    for cluster in tx.all(Cluster):
        kept = {id_: until for id_, until in cluster.blacklisted.items() if id_ != state.node_id}
        tx.update(replace(cluster, blacklisted=kept, starts_with_backups=False))


def give_up_hosts(tx: Tx, node_id: str, progress: str, gossip_key: bytes) -> None:
    """Count all other nodes as down, and mark the restore as unfinished.

    The old hosts may run, as during a trial. With their gossip key, the two clusters would mix their routes and names.
    Their agents no longer hold the feature level back, because a deployment may be needed to bring the images back.
    """
    levels.raise_to(tx, CURRENT)
    volume_defaults.store_default(tx)
    for node in tx.all(Node):
        if node.id != node_id:
            tx.update(replace(node, status=replace(node.status, state="down", message="lost before the restore")))
    for preview in tx.all(Preview):  # its data and images have no backups
        begin_removal(tx, preview.id, random.SystemRandom())
    for cluster in tx.all(Cluster):
        spec = replace(cluster.spec, labels={**cluster.spec.labels, restoring.LABEL: progress})
        tx.update(replace(cluster, spec=spec, gossip_keys=[base64.b64encode(gossip_key).decode()], gossip_step=0))
