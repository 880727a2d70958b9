"""Makes this host the only manager of a cluster that has lost its quorum, from its own state or from a state backup."""

from __future__ import annotations

import asyncio
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from swarm_agent.model import times
from swarm_agent.model.errors import Conflict
from swarm_agent.model.objects import Node
from swarm_agent.model.report.quorum import QuorumReport, QuorumRequest
from swarm_agent.model.requests import InitRequest

from .founding import force_new_cluster
from .lifecycle import READY_TIMEOUT, Lifecycle, raise_explained

if TYPE_CHECKING:
    from .state_backup import Backup


async def recover_quorum(node: Lifecycle, request: QuorumRequest) -> None:
    """Make this manager the only one, and dismiss the others (dismissal.py). Raises Conflict while it has a leader,
    BadRequest and Unavailable."""
    from . import quorum  # imported lazily: it loads the manager's code, which workers do not need

    async with node.changing:
        manager, membership = node.manager(), node.require_membership()
        recovery = membership.state.recovery if membership.is_forcing else None
        if recovery is None:
            view = manager.store.view()
            own = view.get(Node, manager.node_id)
            if manager.raft.leader_id or own is None or manager.dismissal.dismissed:
                raise Conflict("this cluster has a leader, so there is no quorum to recover")
            recovery = quorum.begin(view, manager.raft.membership, own, request.lost, times.now())
            membership.node.save_state(recovery=recovery)
        await force_new_cluster(node, InitRequest(force_new_cluster=True), partial(quorum.store, recovery=recovery))
        node.require_membership().node.save_state(recovery=None)


async def survey_backup(node: Lifecycle, path: str, secret: bytes) -> QuorumReport:
    """What this worker would have as the manager of a state backup. Changes nothing. Raises ClusterError."""
    from . import quorum_backup

    saved, _ = await _open_backup(node, path, secret)
    common = await node.introspection.quorum(*node.fault, survey=False)
    return await quorum_backup.report(saved, common, node.settings.gossip_port)


async def _open_backup(node: Lifecycle, path: str, secret: bytes) -> tuple[Backup, Node]:
    from . import quorum_backup, state_backup

    membership = node.require_membership()
    if membership.manager is not None:
        raise Conflict("this host is a manager, whose own state is newer than any backup")
    saved = await asyncio.to_thread(state_backup.load, Path(path), secret)
    return saved, quorum_backup.own_node(saved, membership.state, membership.certificates.stored.root)


async def recover_from_backup(node: Lifecycle, request: QuorumRequest, secret: bytes) -> None:
    """Make this worker the only manager. Raises Conflict while it has a leader. After a failure it is a worker."""
    from . import quorum_backup

    async with node.changing:
        saved, own = await _open_backup(node, request.path, secret)
        old = node.require_membership()
        new = await quorum_backup.begin(saved, old.state, own, request.lost, times.now())
        if old.session.connected.is_set():
            raise Conflict("this cluster has a leader, so there is no quorum to recover")
        await node.end_membership(old)
        await asyncio.to_thread(node.folder.forget_raft)  # of an attempt that was interrupted
        fresh = node.membership = node.new_membership(new.state, new.certificate, new.lock)
        try:
            await fresh.found(new, READY_TIMEOUT)
            fresh.node.save_state()
        except BaseException as error:
            await fresh.stop()
            old.node.save_state()
            await asyncio.to_thread(node.folder.forget_raft)
            await asyncio.to_thread(old.certificates.keys.save_certificate, old.certificates.stored)
            await node.load_membership(old.state, None)
            raise_explained(error, new.state)
