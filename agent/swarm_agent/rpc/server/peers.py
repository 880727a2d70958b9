"""Helpers for all routes of the management plane: authentication, authorization, request bodies and WebSockets."""

from __future__ import annotations

import datetime
import ssl
from collections.abc import Iterable
from typing import Protocol, TypeVar
from weakref import WeakSet

import msgspec
from aiohttp import web

from swarm_agent.manager.dispatcher.dispatcher import Dispatcher
from swarm_agent.model.errors import ClusterError, Forbidden, InvalidArgument, NoLeader, node_removed, refusing
from swarm_agent.model.objects import Cluster, Node
from swarm_agent.model.report.quorum import ManagerPosition
from swarm_agent.model.times import SECOND, parse_rfc3339
from swarm_agent.pki.authority import Identity, identity_of_der, is_temporary
from swarm_agent.raft.driver import RaftNode
from swarm_agent.rpc.management_client import REDIRECT
from swarm_agent.rpc.raft_transport import PeerTransport
from swarm_agent.store.store import Store


class ServedManager(Protocol):
    """The part of `ManagerRole` that the management plane uses."""

    cluster_id: str
    store: Store
    transport: PeerTransport

    @property
    def raft(self) -> RaftNode: ...
    @property
    def dispatcher(self) -> Dispatcher | None: ...
    @property
    def leader_addr(self) -> str: ...
    def external_context(self, root: str) -> ssl.SSLContext: ...
    async def execute(self, request: bytes, sender: str) -> bytes: ...
    def compare(self, trusted: ManagerPosition | None) -> ManagerPosition: ...


MAX_REQUEST = 64 * 1024  # bytes; a signing request has less than 1 KiB
MANAGER: web.AppKey[ServedManager] = web.AppKey("manager")
SOCKETS: web.AppKey[WeakSet[web.WebSocketResponse]] = web.AppKey("sockets")
"""The open WebSockets. A stopping server closes them."""

T = TypeVar("T")


class LeaderRedirect(ClusterError):
    """This manager does not lead; the message is the leader's address."""

    status = REDIRECT


def peer_certificate(request: web.Request) -> bytes:
    """The peer's certificate (DER). Raises Forbidden when it sent none."""
    transport = request.transport
    connection = transport.get_extra_info("ssl_object") if transport is not None else None
    der: bytes | None = connection.getpeercert(binary_form=True) if connection is not None else None
    if not der:
        raise Forbidden("this request needs a node certificate of this cluster")
    return der


def member_of(request: web.Request) -> Identity:
    """The calling node. Raises Forbidden for nodes of other clusters and for removed nodes."""
    manager, certificate = request.app[MANAGER], peer_certificate(request)
    identity = identity_of_der(certificate)
    if identity.cluster_id != manager.cluster_id:
        raise Forbidden(f"node {identity.node_id} belongs to another cluster")
    # The store of a joining manager has no cluster yet.
    if any(identity.node_id in cluster.blacklisted for cluster in manager.store.view().all(Cluster)):
        raise Forbidden(node_removed(identity.node_id))
    if is_temporary(certificate):
        _check_still_manager(manager.store.view().get(Node, identity.node_id), identity.node_id)
    return identity


def _check_still_manager(node: Node | None, node_id: str) -> None:
    """A former manager still has the root's key, and the blacklist forgets a node after some months. So a certificate
    that a node has signed for itself counts only if this manager's store agrees."""
    if node is None:
        raise Forbidden(f"node {node_id} is not in this manager's list of nodes, and its certificate has expired")
    if node.spec.role != "manager" and not node.raft_id:
        raise Forbidden(f"node {node_id} is no longer a manager, and its certificate has expired")


def member_of_leader(request: web.Request) -> Identity:
    """The calling node, on a leader-only route."""
    identity = member_of(request)
    leading(request.app[MANAGER])
    return identity


def manager_of(request: web.Request) -> Identity:
    """The calling manager. Raises Forbidden for workers too."""
    identity = member_of(request)
    if identity.role != "manager":
        raise Forbidden(f"node {identity.node_id} is a worker; only managers may do this")
    return identity


def manager_of_leader(request: web.Request) -> Identity:
    """The calling manager, on a leader-only route. The leader's store is current, so it also refuses managers that were
    demoted after they got their certificate."""
    identity = manager_of(request)
    leading(request.app[MANAGER])
    node = request.app[MANAGER].store.view().get(Node, identity.node_id)
    if node is None or (node.spec.role != "manager" and not node.raft_id):
        raise Forbidden(f"node {identity.node_id} is no longer a manager; only managers may do this")
    return identity


def leading(manager: ServedManager) -> Dispatcher:
    """The leader's dispatcher. Raises LeaderRedirect or NoLeader when this manager does not lead."""
    if manager.dispatcher is not None:
        return manager.dispatcher
    if manager.leader_addr:
        raise LeaderRedirect(manager.leader_addr)
    raise NoLeader


def refusal(nodes: Iterable[Node], node_id: str, member: int, issued: datetime.datetime) -> str:
    """Why a node may not act as this raft member; "" when it may. `issued`: when its certificate was issued. Pure.

    A follower that lags must accept the manager that brings it up to date. So it refuses in only two
    cases: the member belongs to another node, or the node was demoted after it got its certificate.
    """
    for node in nodes:
        if node.raft_id == member and node.id != node_id:
            return f"raft member {member:x} is node {node.id}, not {node_id}"
        if node.id != node_id or node.spec.role == "manager" or node.raft_id:
            continue
        if issued.timestamp() * SECOND <= parse_rfc3339(node.updated_at):
            return f"node {node_id} is no longer a manager; only managers may do this"
    return ""


async def body_of(request: web.Request, kind: type[T]) -> T:
    """The decoded body of a request. Raises InvalidArgument when it is unreadable or larger than MAX_REQUEST bytes."""
    body, size = b"", request.content_length or 0
    while size <= MAX_REQUEST and (more := await request.content.read(MAX_REQUEST)):
        body += more
        size = len(body)
    if size > MAX_REQUEST:
        raise InvalidArgument(f"the request is larger than {MAX_REQUEST} bytes")
    with refusing(f"cannot read the body of {request.method} {request.path}: "):  # msgspec's errors are ValueErrors
        return msgspec.json.decode(body, type=kind)


def answer(message: object = None) -> web.Response:
    """A JSON response with the message, or with an empty object if there is none."""
    return web.json_response(body=msgspec.json.encode({} if message is None else message))


async def websocket(request: web.Request, max_message: int) -> web.WebSocketResponse:
    """Upgrade the request to a WebSocket that accepts messages of up to `max_message` bytes."""
    socket = web.WebSocketResponse(max_msg_size=max_message, compress=False)
    await socket.prepare(request)
    request.app[SOCKETS].add(socket)
    return socket
