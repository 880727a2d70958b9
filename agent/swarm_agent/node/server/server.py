"""The management plane of a manager: HTTP on 2377/tcp, over TLS with the cluster's root on both sides.

| route | who may | what |
|---|---|---|
| GET /v1/root | anyone | the root certificate; a joining node compares it with its token |
| POST /v1/certificate | anyone with a join token | signs a new node's request and creates its node object |
| POST /v1/renew | members | a new certificate for the same node, with its current role |
| GET /v1/session | members | WebSocket: the node's session with the dispatcher |
| GET /v1/stream/ID | members | WebSocket: a byte stream that the leader asked for in the session (engine_streams.py) |
| POST /v1/image | members | where to get an image from (image_routes.py) |
| POST /v1/attach… | members | network attachments for plain containers (attachment_routes.py) |
| /v1/raft…, /v1/engine…, /v1/api | managers | manager_routes.py |

The peer's certificate names its node id and role. Each route checks them (peers.py). A manager that does not lead
answers 421 with the leader's address.
"""

from __future__ import annotations

import asyncio
import datetime
import hmac
import logging
import random
import ssl
import weakref
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from aiohttp import WSMsgType, web
from aiohttp.web_protocol import RequestHandler
from msgspec.structs import replace

from swarm_agent import audit
from swarm_agent.images.sharing import ROUTE as IMAGE
from swarm_agent.model.errors import ClusterError, Forbidden, InvalidArgument, NoLeader
from swarm_agent.model.ids import new_id
from swarm_agent.model.management import CertificateAnswer, CertificateRequest, RenewalRequest
from swarm_agent.model.objects import Cluster, Node, NodeDescription, NodeStatus
from swarm_agent.model.specs import NodeSpec
from swarm_agent.model.times import SECOND, rfc3339
from swarm_agent.pki.authority import Identity, identity_of_der, validity
from swarm_agent.pki.tokens import NEEDED, parse_token
from swarm_agent.store.tx import Tx

from .attachment_routes import AttachmentRoutes
from .engine_streams import StreamBroker
from .image_routes import ImageRoutes
from .manager_routes import API, MAX_API_REQUEST, ManagerRoutes
from .peers import SOCKETS, answer, body_of, leading, member_of, peer_certificate, websocket
from .signing import sign

if TYPE_CHECKING:
    from swarm_agent.node.manager_role import ManagerRole

log = logging.getLogger(__name__)

MAX_REPORT = 8 * 1024 * 1024  # bytes per session message from a node; enough for ten thousand tasks
HANDSHAKE_TIMEOUT = 10.0  # seconds for TLS
FIRST_REQUEST = 10.0  # seconds after which a connection without any request is closed


class _SocketChannel:
    """A WebSocket as the dispatcher's channel."""

    def __init__(self, socket: web.WebSocketResponse) -> None:
        self._socket = socket

    async def send(self, data: bytes) -> None:
        await self._socket.send_bytes(data)

    async def receive(self) -> bytes | None:
        message = await self._socket.receive()
        return message.data if message.type is WSMsgType.BINARY else None


class ManagementServer:
    """Serves the management plane until `stop`."""

    def __init__(self, manager: ManagerRole) -> None:
        self._manager = manager
        self._rng = random.SystemRandom()
        self._server: asyncio.Server | None = None
        self._heard: weakref.WeakSet[asyncio.Transport] = weakref.WeakSet()  # connections that carried a request
        self.streams = StreamBroker(manager)
        self._app = web.Application(client_max_size=MAX_API_REQUEST, middlewares=[self._note_speaker, _errors_as_json])
        self._app[SOCKETS] = set()
        self._app.router.add_get("/v1/root", self._root)
        self._app.router.add_post("/v1/certificate", self._certificate)
        self._app.router.add_post("/v1/renew", self._renew)
        self._app.router.add_get("/v1/session", self._session)
        self._app.router.add_get("/v1/stream/{id}", self.streams.accept)
        self.images = ImageRoutes(manager, self.streams)
        self.images.add_to(self._app.router)
        AttachmentRoutes(manager).add_to(self._app.router)
        ManagerRoutes(manager, self.streams).add_to(self._app.router)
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
        assert self._runner.server is not None
        handler = self._runner.server()
        asyncio.get_running_loop().call_later(HANDSHAKE_TIMEOUT + FIRST_REQUEST, self._close_silent, handler)
        return handler

    def _close_silent(self, handler: RequestHandler) -> None:
        if handler.transport is not None and handler.transport not in self._heard:
            handler.transport.close()

    @property
    def port(self) -> int:
        """The listening port."""
        assert self._server is not None, "the server is not started"
        return int(self._server.sockets[0].getsockname()[1])

    async def stop(self) -> None:
        """Close all sessions and stop listening."""
        if self._server is not None:
            self._server.close()
        sockets = self._app[SOCKETS]
        await asyncio.gather(*(socket.close() for socket in tuple(sockets)), return_exceptions=True)
        await self._runner.cleanup()

    @web.middleware
    async def _note_speaker(
        self, request: web.Request, handler: Callable[[web.Request], Awaitable[web.StreamResponse]]
    ) -> web.StreamResponse:
        if request.transport is not None:
            self._heard.add(request.transport)
        if request.method in audit.READING or request.path in (
            API,
            IMAGE,
        ):  # API writes its own audit line, and IMAGE changes nothing
            return await handler(request)
        try:
            by = f"node {identity_of_der(peer_certificate(request)).node_id} at {request.remote}"
        except Forbidden:
            by = f"{request.remote}"
        response = await handler(request)
        if response.status < 400:
            audit.record(request.method, request.path, by, status=response.status)
        return response

    def _cluster(self) -> Cluster:
        clusters = self._manager.store.view().all(Cluster)
        if not clusters:
            raise NoLeader
        return clusters[0]

    async def _root(self, request: web.Request) -> web.Response:
        return web.Response(text=self._cluster().ca_cert, content_type="application/x-pem-file")

    async def _certificate(self, request: web.Request) -> web.Response:
        leading(self._manager)
        asked = await body_of(request, CertificateRequest)
        cluster = self._cluster()
        role = role_of_token(cluster, asked.token)
        identity = Identity(new_id(self._rng), role, cluster.id)
        certificate = await self._issue(cluster, asked.csr, identity)
        node = Node(
            id=identity.node_id,
            spec=NodeSpec(role=role, availability=asked.availability or "active"),
            description=NodeDescription(hostname=asked.hostname),
            status=NodeStatus(state="unknown", addr=request.remote or ""),
            certified_until=valid_until(certificate),
        )
        await self._manager.store.update(lambda tx: tx.create(node))
        log.info("node %s (%s) joined as %s from %s", node.id, asked.hostname, role, request.remote)
        return answer(CertificateAnswer(identity.node_id, identity.cluster_id, role, certificate))

    async def _issue(self, cluster: Cluster, csr: str, who: Identity) -> str:
        now = datetime.datetime.now(datetime.UTC)
        return await sign(cluster, csr, who, now, self._manager.external_context)

    async def _note_certificate(self, node_id: str, certificate: str) -> None:
        """Record the expiry of a node's certificate in its node object, for display."""
        until = valid_until(certificate)

        def write(tx: Tx) -> None:
            node = tx.get(Node, node_id)
            if node is not None and node.certified_until != until:
                renewed = tx.now if node.certified_until else ""
                tx.update(replace(node, certified_until=until, renewed_at=renewed))

        await self._manager.store.update(write)

    async def _renew(self, request: web.Request) -> web.Response:
        identity = member_of(self._manager, request)
        leading(self._manager)
        asked = await body_of(request, RenewalRequest)
        node = self._manager.store.view().get(Node, identity.node_id)
        if node is None:
            raise Forbidden(f"node {identity.node_id} was removed from the cluster")
        # A demoted manager keeps a manager's certificate until it is removed from raft.
        role = "manager" if node.raft_id else node.spec.role
        cluster = self._cluster()
        certificate = await self._issue(cluster, asked.csr, Identity(node.id, role, cluster.id))
        await self._note_certificate(node.id, certificate)
        return answer(CertificateAnswer(node.id, cluster.id, role, certificate))

    async def _session(self, request: web.Request) -> web.WebSocketResponse:
        identity = member_of(self._manager, request)
        dispatcher = leading(self._manager)
        await self._note_certificate(identity.node_id, ssl.DER_cert_to_PEM_cert(peer_certificate(request)))
        async with websocket(request, MAX_REPORT) as socket:
            try:
                await dispatcher.session(identity.node_id, _SocketChannel(socket))
            except ConnectionError as error:
                log.info("session of node %s broke: %s", identity.node_id, error)
            finally:
                await socket.close()
        return socket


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
async def _errors_as_json(request: web.Request, handler: Callable[[web.Request], object]) -> web.StreamResponse:
    try:
        return await handler(request)  # type: ignore[misc,no-any-return]
    except web.HTTPException as error:
        return web.json_response({"message": error.text or error.reason}, status=error.status)
    except ClusterError as error:
        if error.status >= 500:
            log.warning("%s %s from %s: %s", request.method, request.path, request.remote, error)
        return web.json_response({"message": str(error)}, status=error.status)
    except ConnectionError as error:
        # The client disconnected. It needs no response, and operators need no warning.
        log.debug("%s %s: %s went away: %s", request.method, request.path, request.remote, error)
        return web.Response(status=400)
