"""The part of the management plane that managers use among themselves.

| route | what |
|---|---|
| GET /v1/raft | WebSocket: raft messages to this member |
| POST /v1/raft/join | leader: make the caller a raft member, first as learner, then with a vote |
| POST /v1/raft/move | leader: store the new address of the caller, which is a member |
| POST /v1/raft/leave | leader: remove the caller from raft before it leaves the cluster |
| POST /v1/position | exchange positions, so that a former manager learns of a recovery (node/dismissal.py) |
| POST /v1/api | leader: a request to the cluster's API that a follower received |
"""

from __future__ import annotations

import logging
import ssl

from aiohttp import WSMsgType, web
from msgspec.structs import replace

from swarm_agent.identity.addresses import split_host_port
from swarm_agent.model.errors import FailedPrecondition, Forbidden, InvalidArgument, NotFound, refusing
from swarm_agent.model.host.management import RaftJoin
from swarm_agent.model.objects import Node
from swarm_agent.model.report.quorum import ManagerPosition
from swarm_agent.model.times import SECOND, parse_rfc3339
from swarm_agent.pki.authority import identity_of_der, issued_at, validity
from swarm_agent.rpc.raft_transport import MAX_MESSAGE
from swarm_agent.store.tx import Tx

from .peers import MANAGER, answer, body_of, manager_of, manager_of_leader, peer_certificate, refusal, websocket

log = logging.getLogger(__name__)

API = "/v1/api"
MAX_API_REQUEST = 32 * 1024 * 1024
CATCH_UP_TIMEOUT = 15.0  # seconds for a new member to get the log before it may vote

routes = web.RouteTableDef()


@routes.get("/v1/raft")
async def _raft(request: web.Request) -> web.WebSocketResponse:
    manager, identity = request.app[MANAGER], manager_of(request)
    text, address = request.query.get("member", ""), request.query.get("address", "")
    try:
        member = int(text, 16)
    except ValueError:
        raise InvalidArgument(f"member={text!r} is not a raft id") from None
    _check_member(request, identity.node_id, member)
    manager.transport.introduced(member, address)
    listed = False
    socket = await websocket(request, MAX_MESSAGE)
    try:
        async for message in socket:
            # A joining member is not listed yet. A member that disappears from the list was removed.
            was, listed = listed, manager.raft.membership.get(member) is not None
            if was and not listed:
                log.info("raft member %x at %s was removed", member, address)
                await socket.close()
                break
            if message.type is WSMsgType.BINARY:
                manager.raft.deliver(message.data, member)
    except ConnectionError:
        log.info("raft member %x at %s closed the connection", member, address)
    return socket


@routes.post("/v1/raft/join")
async def _join(request: web.Request) -> web.Response:
    manager, identity = request.app[MANAGER], manager_of_leader(request)
    asked = await _raft_member_in(request)
    _check_member(request, identity.node_id, asked.raft_id)
    raft = manager.raft
    member = raft.membership.get(asked.raft_id)
    if member is None:
        await raft.members.add_learner(asked.raft_id, asked.address)
    elif member.address != asked.address:
        await raft.members.set_address(asked.raft_id, asked.address)
    # Before the member can vote, its node object must name it. Otherwise the raft roster would remove it.
    await manager.store.update(lambda tx: _set_raft_id(tx, identity.node_id, asked.raft_id))
    member = raft.membership.get(asked.raft_id)
    if member is not None and not member.voter:
        await raft.members.promote(asked.raft_id, CATCH_UP_TIMEOUT)
    log.info("node %s is raft member %x at %s", identity.node_id, asked.raft_id, asked.address)
    return answer()


@routes.post("/v1/raft/move")
async def _move(request: web.Request) -> web.Response:
    manager, identity = request.app[MANAGER], manager_of_leader(request)
    asked = await _raft_member_in(request)
    raft, node = manager.raft, manager.store.view().get(Node, identity.node_id)
    member = raft.membership.get(asked.raft_id)
    if node is None or member is None or node.raft_id != asked.raft_id:
        raise FailedPrecondition(f"node {identity.node_id} is not raft member {asked.raft_id:x}")
    if member.address != asked.address:
        await raft.members.set_address(asked.raft_id, asked.address)
        log.info("node %s moved from %s to %s", node.id, member.address, asked.address)
    return answer()


@routes.post("/v1/raft/leave")
async def _leave(request: web.Request) -> web.Response:
    manager, identity = request.app[MANAGER], manager_of_leader(request)
    await manager.store.update(lambda tx: _demote(tx, identity.node_id))
    return answer()


@routes.post("/v1/position")
async def _position(request: web.Request) -> web.Response:
    """A manager that was removed or demoted gets an answer too, but its own position is ignored."""
    manager, identity = request.app[MANAGER], identity_of_der(peer_certificate(request))
    if identity.cluster_id != manager.cluster_id or identity.role != "manager":
        raise Forbidden(f"node {identity.node_id} is not a manager of this cluster; only managers may do this")
    theirs = await body_of(request, ManagerPosition)
    return answer(manager.compare(theirs if _is_trusted(request, theirs.raft_id) else None))


@routes.post(API)
async def _api(request: web.Request) -> web.Response:
    manager, identity = request.app[MANAGER], manager_of_leader(request)
    found = await manager.execute(await request.read(), f"node {identity.node_id}")
    return web.Response(body=found, content_type="application/octet-stream")


def _is_trusted(request: web.Request, member: int) -> bool:
    """Whether the caller is a manager here, or has become one from a state backup. Then its certificate is newer than
    any that this cluster has given it."""
    try:
        node_id = manager_of(request).node_id
        node = request.app[MANAGER].store.view().get(Node, node_id)
        if node is None or not _is_newer_than_known(node, peer_certificate(request)):
            _check_member(request, node_id, member)
    except Forbidden:
        return False
    return True


def _is_newer_than_known(node: Node, certificate: bytes) -> bool:
    """The expiry alone does not show it: a node can lower the stored one by a session with an earlier certificate."""
    expiry = validity(ssl.DER_cert_to_PEM_cert(certificate))[1]
    if not node.certified_until or expiry.timestamp() <= parse_rfc3339(node.certified_until) // SECOND:
        return False
    return not node.renewed_at or issued_at(certificate).timestamp() > parse_rfc3339(node.renewed_at) // SECOND


def _check_member(request: web.Request, node_id: str, member: int) -> None:
    nodes = request.app[MANAGER].store.view().all(Node)
    if refused := refusal(nodes, node_id, member, issued_at(peer_certificate(request))):
        raise Forbidden(refused)


async def _raft_member_in(request: web.Request) -> RaftJoin:
    asked = await body_of(request, RaftJoin)
    with refusing("invalid raft member address: "):
        split_host_port(asked.address)
    return asked


def _set_raft_id(tx: Tx, node_id: str, raft_id: int) -> None:
    node = tx.get(Node, node_id)
    if node is None:
        raise NotFound(f"node {node_id} not found")
    if node.spec.role != "manager":
        raise FailedPrecondition(f"node {node_id} does not have the manager role")
    if node.raft_id != raft_id:
        tx.update(replace(node, raft_id=raft_id))


def _demote(tx: Tx, node_id: str) -> None:
    node = tx.get(Node, node_id)
    if node is None or node.spec.role != "manager":
        return
    if len(tx.find(Node, role="manager")) == 1:
        raise FailedPrecondition("attempting to demote the last manager of the swarm")
    tx.update(replace(node, spec=replace(node.spec, role="worker")))
