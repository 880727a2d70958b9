"""The management plane of a manager: HTTP on 2377/tcp, over TLS with the cluster's root on both sides.

| route | allowed callers | purpose |
|---|---|---|
| GET /v1/root | anyone | the root certificate; a joining node compares it with its token |
| POST /v1/certificate | anyone with a join token | signs a new node's request and creates its node object |
| POST /v1/renew | members | a new certificate for the same node, with its current role |
| POST /v1/readmit | a node with a join token | the same, after its certificate has expired (readmission.py) |
| GET /v1/session | members | WebSocket: the node's session with the dispatcher |
| GET /v1/stream/ID | members | WebSocket: a byte stream that the leader asked for in the session (engine_streams.py) |
| POST /v1/image | members | where to get an image from (image_calls.py) |
| POST /v1/attach… | members | network attachments for plain containers (attachment_calls.py) |
| GET /v1/engine/NODE | managers | WebSocket: a byte stream to the engine, or agent, of a node (engine_streams.py) |
| /v1/raft…, /v1/api | managers | manager_calls.py |

The peer's certificate names its node id and role. Each route checks them (peers.py). A manager that does not lead
answers 421 with the leader's address.
"""

from __future__ import annotations

import asyncio
import hmac
import logging
import random
import ssl
import weakref
from dataclasses import dataclass
from functools import partial
from typing import cast

from aiohttp import WSMsgType, web
from aiohttp.typedefs import Handler
from aiohttp.web_protocol import RequestHandler
from msgspec.structs import replace

from swarm_agent import audit
from swarm_agent.images.sharing import ROUTE as IMAGE
from swarm_agent.manager.control import encryption, levels
from swarm_agent.manager.encryption_switch import encrypt_before_join
from swarm_agent.model.errors import ClusterError, FailedPrecondition, Forbidden, InvalidArgument, NoLeader
from swarm_agent.model.host.management import CertificateAnswer, CertificateRequest, ReadmissionRequest, RenewalRequest
from swarm_agent.model.ids import new_id
from swarm_agent.model.levels import too_old
from swarm_agent.model.network import overlaps
from swarm_agent.model.objects import Cluster, Network, Node, NodeDescription, NodeStatus
from swarm_agent.model.report import host_use
from swarm_agent.model.specs import NodeSpec
from swarm_agent.model.times import SECOND, rfc3339
from swarm_agent.pki.authority import Identity, identity_of_der, validity
from swarm_agent.pki.tokens import NEEDED, parse_token
from swarm_agent.store.tx import Tx

from . import attachment_calls, manager_calls
from .engine_streams import StreamBroker
from .image_calls import ImageCalls
from .manager_calls import API, MAX_API_REQUEST
from .peers import (
    MANAGER,
    SOCKETS,
    ServedManager,
    answer,
    body_of,
    leading,
    member_of,
    member_of_leader,
    peer_certificate,
    websocket,
)
from .readmission import readmitted
from .signing import sign

log = logging.getLogger(__name__)

MAX_REPORT = 8 * 1024 * 1024  # bytes per session message from a node; enough for ten thousand tasks
HANDSHAKE_TIMEOUT = 10.0  # seconds for TLS
FIRST_REQUEST = 10.0  # seconds after which a connection without any request is closed

routes = web.RouteTableDef()


@dataclass(frozen=True, slots=True)
class _SocketChannel:
    """A WebSocket as the dispatcher's channel."""

    socket: web.WebSocketResponse

    async def send(self, data: bytes) -> None:
        await self.socket.send_bytes(data)

    async def receive(self) -> bytes | None:
        message = await self.socket.receive()
        return message.data if message.type is WSMsgType.BINARY else None


class ManagementServer:
    """Serves the management plane until `stop`."""

    def __init__(self, manager: ServedManager) -> None:
        self._server: asyncio.Server | None = None
        self._used: weakref.WeakSet[asyncio.Transport] = weakref.WeakSet()  # connections that carried a request
        self.streams = StreamBroker(manager)
        self.images = ImageCalls(manager, self.streams)
        middlewares = [self._mark_used, _audit, _errors_as_json]
        self._app = web.Application(client_max_size=MAX_API_REQUEST, middlewares=middlewares)
        self._app[MANAGER], self._app[SOCKETS] = manager, weakref.WeakSet()
        self._app.add_routes([*routes, *attachment_calls.routes, *manager_calls.routes])
        self._app.router.add_get("/v1/stream/{id}", self.streams.accept)
        self._app.router.add_get("/v1/engine/{node}", self.streams.relay)
        self._app.router.add_post(IMAGE, self.images.handle)
        self._runner = web.AppRunner(self._app, access_log=None, shutdown_timeout=1)

    async def start(self, host: str, port: int, context: ssl.SSLContext) -> None:
        """Listen. Raises OSError when the address is in use."""
        await self._runner.setup()
        # Create first, then serve: if this task is cancelled while it starts, `stop` can still close the server.
        self._server = await asyncio.get_running_loop().create_server(
            self._connection, host, port, ssl=context, reuse_address=True, start_serving=False,
            ssl_handshake_timeout=HANDSHAKE_TIMEOUT,
        )  # fmt: skip
        await self._server.start_serving()

    def _connection(self) -> asyncio.Protocol:
        """The protocol of a new connection. aiohttp itself would wait for the first request forever."""
        handler = cast(web.Server, self._runner.server)()  # `start` has set it up
        asyncio.get_running_loop().call_later(HANDSHAKE_TIMEOUT + FIRST_REQUEST, self._close_silent, handler)
        return handler

    def _close_silent(self, handler: RequestHandler) -> None:
        if handler.transport is not None and handler.transport not in self._used:
            handler.transport.close()

    async def stop(self) -> None:
        """Close all sessions and stop listening."""
        if self._server is not None:
            self._server.close()
        sockets = self._app[SOCKETS]
        await asyncio.gather(*(socket.close() for socket in tuple(sockets)), return_exceptions=True)
        await self._runner.cleanup()

    @web.middleware
    async def _mark_used(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        if request.transport is not None:
            self._used.add(request.transport)
        return await handler(request)


@routes.get("/v1/root")
async def _root(request: web.Request) -> web.Response:
    return web.Response(text=_cluster(request.app[MANAGER]).ca_cert, content_type="application/x-pem-file")


@routes.post("/v1/certificate")
async def _certificate(request: web.Request) -> web.Response:
    manager = request.app[MANAGER]
    leading(manager)
    asked = await body_of(request, CertificateRequest)
    cluster = _cluster(manager)
    node_id, role = new_id(random.SystemRandom()), role_of_token(cluster, asked.token)
    uses = host_use.bounded(asked.host_uses)
    for overlap in overlaps.check_joining(manager.store.view().all(Network), asked.hostname, uses):
        log.warning("%s", overlap)
    certificate = await sign(cluster, asked.csr, Identity(node_id, role, cluster.id), manager.external_context)
    node = Node(
        id=node_id,
        spec=NodeSpec(role=role, availability=asked.availability or "active"),
        description=NodeDescription(hostname=asked.hostname),
        status=NodeStatus(state="unknown", addr=request.remote or ""),
        certified_until=valid_until(certificate),
        host_uses=overlaps.with_data_path(uses, asked.data_path) if asked.data_path else uses,
    )
    await encrypt_before_join(manager.store, node, asked.cannot_encrypt)
    await manager.store.update(partial(_admit, node, asked))
    log.info("node %s (%s) joined as %s from %s", node_id, asked.hostname, role, request.remote)
    return answer(CertificateAnswer(node_id, cluster.id, role, certificate))


@routes.post("/v1/renew")
async def _renew(request: web.Request) -> web.Response:
    manager, node_id = request.app[MANAGER], member_of_leader(request).node_id
    asked = await body_of(request, RenewalRequest)
    node = manager.store.view().get(Node, node_id)
    if node is None:
        raise Forbidden(f"node {node_id} was removed from the cluster")
    # A demoted manager keeps a manager's certificate until it is removed from raft.
    role = "manager" if node.raft_id else node.spec.role
    cluster = _cluster(manager)
    certificate = await sign(cluster, asked.csr, Identity(node_id, role, cluster.id), manager.external_context)
    await manager.store.update(partial(_record_expiry, node_id, valid_until(certificate)))
    return answer(CertificateAnswer(node_id, cluster.id, role, certificate))


@routes.post("/v1/readmit")
async def _readmit(request: web.Request) -> web.Response:
    manager = request.app[MANAGER]
    dispatcher = leading(manager)
    asked = await body_of(request, ReadmissionRequest)
    cluster = _cluster(manager)
    token_role = role_of_token(cluster, asked.token)
    identity = readmitted(manager.store.view(), cluster, asked, token_role, dispatcher.is_connected)
    certificate = await sign(cluster, asked.csr, identity, manager.external_context)
    await manager.store.update(partial(_record_expiry, identity.node_id, valid_until(certificate)))
    log.info("node %s at %s replaced its expired certificate with a join token", identity.node_id, request.remote)
    return answer(CertificateAnswer(identity.node_id, cluster.id, identity.role, certificate))


@routes.get("/v1/session")
async def _session(request: web.Request) -> web.WebSocketResponse:
    manager, node_id = request.app[MANAGER], member_of(request).node_id
    dispatcher = leading(manager)
    until = valid_until(ssl.DER_cert_to_PEM_cert(peer_certificate(request)))
    await manager.store.update(partial(_record_expiry, node_id, until))
    socket = await websocket(request, MAX_REPORT)
    try:
        await dispatcher.session(node_id, _SocketChannel(socket))
    except ConnectionError as error:
        log.info("session of node %s broke: %s", node_id, error)
    finally:
        await socket.close()
    return socket


def _cluster(manager: ServedManager) -> Cluster:
    cluster = manager.store.view().cluster()
    if cluster is None:
        raise NoLeader
    return cluster


def _admit(node: Node, asked: CertificateRequest, tx: Tx) -> None:
    """Create a joining host's node. Raises FailedPrecondition if it lacks the cluster's feature level or WireGuard."""
    if reason := too_old(asked.level, levels.current(tx)):
        raise FailedPrecondition(reason)
    encryption.check_joining(tx, asked.cannot_encrypt)
    encryption.check_join_encrypted(tx, node)
    tx.create(node)


def _record_expiry(node_id: str, until: str, tx: Tx) -> None:
    """Record the expiry of a node's certificate in its node object, for display."""
    node = tx.get(Node, node_id)
    if node is not None and node.certified_until != until:
        tx.update(replace(node, certified_until=until, renewed_at=tx.now if node.certified_until else ""))


def valid_until(certificate: str) -> str:
    """A certificate's expiry time in RFC 3339 format."""
    return rfc3339(int(validity(certificate)[1].timestamp()) * SECOND)


def role_of_token(cluster: Cluster, text: str) -> str:
    """The role that a join token grants. Raises InvalidArgument with Swarm's message if it grants none."""
    parse_token(text)
    tokens = cluster.join_tokens
    if tokens is not None:
        for role, token in (("worker", tokens.worker), ("manager", tokens.manager)):
            if hmac.compare_digest(token.encode(), text.strip().encode()):
                return role
    raise InvalidArgument(NEEDED)


@web.middleware
async def _audit(request: web.Request, handler: Handler) -> web.StreamResponse:
    # API writes its own audit line, and IMAGE changes nothing.
    if request.method in audit.READING or request.path in (API, IMAGE):
        return await handler(request)
    try:
        by = f"node {identity_of_der(peer_certificate(request)).node_id} at {request.remote}"
    except Forbidden:
        by = f"{request.remote}"
    response = await handler(request)
    if response.status < 400:
        audit.record(request.method, request.path, by, status=response.status)
    return response


@web.middleware
async def _errors_as_json(request: web.Request, handler: Handler) -> web.StreamResponse:
    try:
        return await handler(request)
    except web.HTTPException as error:
        return web.json_response({"message": error.text or error.reason}, status=error.status)
    except ClusterError as error:
        if error.status >= 500:
            log.warning("%s %s from %s: %s", request.method, request.path, request.remote, error)
        return web.json_response(error.answer(), status=error.status)
    except ConnectionError as error:
        # The client disconnected. It needs no response, and operators need no warning.
        log.debug("%s %s: %s went away: %s", request.method, request.path, request.remote, error)
        return web.Response(status=400)
