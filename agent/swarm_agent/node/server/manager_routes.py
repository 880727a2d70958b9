"""The part of the management plane that managers use among themselves.

| route | what |
|---|---|
| GET /v1/raft | WebSocket: raft messages to this member |
| POST /v1/raft/join | leader: make the caller a raft member, first as learner, then with a vote |
| POST /v1/raft/move | leader: store the new address of the caller, which is a member |
| POST /v1/raft/leave | leader: take the caller out of raft before it leaves the cluster |
| GET /v1/engine/NODE | leader: WebSocket: a byte stream to the engine, or agent, of a node (engine_streams.py) |
| POST /v1/api | leader: a request to the cluster's API that a follower received |
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from aiohttp import WSMsgType, web
from msgspec.structs import replace

from swarm_agent.model.errors import ClusterError, FailedPrecondition, Forbidden, InvalidArgument, NotFound
from swarm_agent.model.management import RaftJoin
from swarm_agent.model.objects import Node
from swarm_agent.node.addresses import split_host_port
from swarm_agent.node.raft_transport import MAX_MESSAGE
from swarm_agent.pki.authority import issued_at
from swarm_agent.store.tx import Tx

from .engine_streams import StreamBroker
from .peers import answer, body_of, manager_of, manager_of_leader, peer_certificate, refusal, websocket

if TYPE_CHECKING:
    from swarm_agent.node.manager_role import ManagerRole

log = logging.getLogger(__name__)

API = "/v1/api"
MAX_API_REQUEST = 32 * 1024 * 1024
CATCH_UP_TIMEOUT = 15.0  # seconds for a new member to get the log before it may vote

ApiHandler = Callable[["ManagerRole", bytes, str], Awaitable[bytes]]
"""Executes an encoded API request on a manager's store. The string names the node that sent it. The API is a higher
layer, so the handler is passed in as an argument."""


class ManagerRoutes:
    """The handlers of the manager-only routes."""

    def __init__(self, manager: ManagerRole, streams: StreamBroker) -> None:
        self._manager = manager
        self._streams = streams

    def add_to(self, router: web.UrlDispatcher) -> None:
        router.add_get("/v1/raft", self._raft)
        router.add_post("/v1/raft/join", self._join)
        router.add_post("/v1/raft/move", self._move)
        router.add_post("/v1/raft/leave", self._leave)
        router.add_get("/v1/engine/{node}", self._engine)
        router.add_post(API, self._api)

    async def _raft(self, request: web.Request) -> web.WebSocketResponse:
        identity = manager_of(self._manager, request)
        text, address = request.query.get("member", ""), request.query.get("address", "")
        try:
            member = int(text, 16)
        except ValueError:
            raise InvalidArgument(f"member={text!r} is not a raft id") from None
        nodes = self._manager.store.view().all(Node)
        if refused := refusal(nodes, identity.node_id, member, issued_at(peer_certificate(request))):
            raise Forbidden(refused)
        self._manager.transport.introduced(member, address)
        listed = False
        async with websocket(request, MAX_MESSAGE) as socket:
            try:
                async for message in socket:
                    # A joining member is not listed yet. One that was listed and no longer is has been removed.
                    was, listed = listed, self._manager.raft.membership.get(member) is not None
                    if was and not listed:
                        log.info("raft member %x at %s was removed", member, address)
                        await socket.close()
                        break
                    if message.type is WSMsgType.BINARY:
                        self._manager.raft.deliver(message.data, member)
            except ConnectionError:
                log.info("raft member %x at %s closed the connection", member, address)
        return socket

    async def _join(self, request: web.Request) -> web.Response:
        identity = manager_of_leader(self._manager, request)
        asked = await _asked(request)
        nodes = self._manager.store.view().all(Node)
        if refused := refusal(nodes, identity.node_id, asked.raft_id, issued_at(peer_certificate(request))):
            raise Forbidden(refused)
        raft = self._manager.raft
        member = raft.membership.get(asked.raft_id)
        if member is None:
            await raft.members.add_learner(asked.raft_id, asked.address)
        elif member.address != asked.address:
            await raft.members.set_address(asked.raft_id, asked.address)
        # Before the member can vote, its node object must name it. Otherwise the role manager would remove it.
        await self._manager.store.update(lambda tx: _set_raft_id(tx, identity.node_id, asked.raft_id))
        member = raft.membership.get(asked.raft_id)
        if member is not None and not member.voter:
            await raft.members.promote(asked.raft_id, CATCH_UP_TIMEOUT)
        log.info("node %s is raft member %x at %s", identity.node_id, asked.raft_id, asked.address)
        return answer()

    async def _move(self, request: web.Request) -> web.Response:
        identity = manager_of_leader(self._manager, request)
        asked = await _asked(request)
        raft, node = self._manager.raft, self._manager.store.view().get(Node, identity.node_id)
        member = raft.membership.get(asked.raft_id)
        if node is None or member is None or node.raft_id != asked.raft_id:
            raise FailedPrecondition(f"node {identity.node_id} is not raft member {asked.raft_id:x}")
        if member.address != asked.address:
            await raft.members.set_address(asked.raft_id, asked.address)
            log.info("node %s moved from %s to %s", node.id, member.address, asked.address)
        return answer()

    async def _leave(self, request: web.Request) -> web.Response:
        identity = manager_of_leader(self._manager, request)
        await self._manager.store.update(lambda tx: _demote(tx, identity.node_id))
        return answer()

    async def _engine(self, request: web.Request) -> web.WebSocketResponse:
        manager_of_leader(self._manager, request)
        return await self._streams.relay(request)

    async def _api(self, request: web.Request) -> web.Response:
        identity = manager_of_leader(self._manager, request)
        if self._manager.api is None:
            raise ClusterError("this manager does not serve the cluster's API yet")
        found = await self._manager.api(self._manager, await request.read(), f"node {identity.node_id}")
        return web.Response(body=found, content_type="application/octet-stream")


async def _asked(request: web.Request) -> RaftJoin:
    asked = await body_of(request, RaftJoin)
    try:
        split_host_port(asked.address)
    except ValueError as error:
        raise InvalidArgument(f"the address of a raft member is wrong: {error}") from None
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
