"""`docker swarm join` and `leave`."""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Awaitable
from functools import partial

from swarm_agent.dataplane.host_use import host_uses
from swarm_agent.identity import address_change, addresses
from swarm_agent.identity.addresses import Resolved
from swarm_agent.identity.state import state_at
from swarm_agent.model import errors
from swarm_agent.model.errors import BadRequest, Unavailable
from swarm_agent.model.requests import JoinRequest
from swarm_agent.model.session import ManagerPeer
from swarm_agent.network.kernel import wireguard
from swarm_agent.pki.files import NodeCertificate
from swarm_agent.rpc.management_client import request_admission
from swarm_agent.system.background import end, is_set_within

from . import bootstrap
from .lifecycle import MAX_REMOTES, READY_TIMEOUT, Lifecycle, LocalState
from .membership import Membership
from .workload import remove_leftovers

log = logging.getLogger(__name__)


async def join(node: Lifecycle, request: JoinRequest) -> None:
    """Join a cluster with a token. Raises with Swarm's messages; a failure leaves no state.

    When that takes longer than READY_TIMEOUT, this raises Unavailable, and the attempt continues in the background.
    A member whose certificate has expired gets a new one, and stays the same node.
    """
    async with node.changing:
        if node.membership is not None and node.membership.certificates.expired and not node.failure:
            await _readmit(node, node.membership, request)
            return
        node.check_outside()
        if not request.remote_addrs or not request.remote_addrs[0]:
            raise BadRequest("at least 1 RemoteAddr is required to join")
        availability = bootstrap.check_availability(request.availability)
        remote = addresses.with_port(request.remote_addrs[0], node.port)
        where = await address_change.resolve(request, node.engine, node.port, remote=remote)
        uses = await host_uses(node.engine, where.advertise, where.data_path)
        lacking = await asyncio.to_thread(wireguard.available)
        token, hostname = request.join_token, socket.gethostname()
        admitting = request_admission(remote, token, availability, hostname, uses, lacking, where.data_path)
        joining = node.joining = asyncio.create_task(_join(node, admitting, where), name="join")
        try:
            async with asyncio.timeout(READY_TIMEOUT):
                await asyncio.shield(joining)
                await node.settle()
        except TimeoutError:
            joining.add_done_callback(partial(_joined_late, node))
            refusal = node.membership.session.refusal if node.membership is not None else ""
            raise Unavailable(refusal or errors.JOIN_TIMEOUT) from None


async def _readmit(node: Lifecycle, membership: Membership, request: JoinRequest) -> None:
    if request.advertise_addr or request.data_path_addr or request.availability:
        raise BadRequest(
            "this node keeps its addresses and its availability when it replaces its expired certificate; "
            "give only the token and a manager's address"
        )
    if not 0 < len(request.remote_addrs) <= MAX_REMOTES:
        raise BadRequest(f"RemoteAddrs must have 1 to {MAX_REMOTES} addresses of managers")
    remotes = [addresses.of_manager(remote, node.port) for remote in request.remote_addrs]
    await membership.readmit(remotes, request.join_token)
    if not await is_set_within(membership.session.connected, READY_TIMEOUT):
        raise Unavailable(errors.JOIN_TIMEOUT)


async def _join(node: Lifecycle, admitting: Awaitable[tuple[str, NodeCertificate]], where: Resolved) -> None:
    """Become a member of the cluster that admits this host. Returns before the first session."""
    leader, certificate = await admitting
    await asyncio.to_thread(certificate.save, node.folder.certificates)
    membership = node.new_membership(state_at(where, certificate.identity, ManagerPeer("", leader)), certificate)
    await node.enter(membership, membership.join())


def _joined_late(node: Lifecycle, joining: asyncio.Task[None]) -> None:
    """Record the failure of a join whose request has already timed out."""
    error = None if joining.cancelled() else joining.exception()
    if error is not None:
        node.failure = (
            f"this node could not join: {error}; run `docker --context swarm swarm leave` before you try again"
        )


async def leave(node: Lifecycle, force: bool) -> None:
    """Leave the cluster: remove its tasks and this host's state. Raises Unavailable with Swarm's warnings."""
    async with node.changing:
        if node.local_state is LocalState.INACTIVE:
            raise Unavailable(errors.NO_SWARM)
        if node.locked is not None and not force:
            raise Unavailable(errors.LEAVE_LOCKED)
        await end(node.joining)
        membership = node.membership
        if membership is not None and membership.manager is not None and not membership.state.clone:
            if not force:
                raise Unavailable(errors.leave_warning(*membership.manager.count_managers()))
            await membership.role.leave_raft()
        if membership is None or not membership.workload.started:  # locked or broken
            if membership is not None:
                await node.end_membership(membership)
            if saved := await asyncio.to_thread(node.folder.load):
                await remove_leftovers(node.host, saved)
        node.membership = node.locked = None
        node.failure = node.failure_kind = ""
        if membership is not None:
            await node.end_membership(membership, leave=True)
        await asyncio.to_thread(node.folder.forget)
        log.info("this node left its cluster")
