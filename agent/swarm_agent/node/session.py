"""A node's session with the leader, which it keeps alive as long as the node is a member.

The client connects to the known managers, follows their redirect to the leader and sends Hello. Then it forwards
incoming messages (Welcome, Assignments), and sends heartbeats and task states. When a session breaks, it reconnects
with a back-off from 100 ms to 2 s. A new session resends the latest state of each task, so none is lost.

If the leader's host loses power, the connection fails only after a delay. So at each heartbeat the client checks gossip
and, on managers, raft. It closes the session if the leader is dead or has changed.
"""

from __future__ import annotations

import asyncio
import logging
import random
import sys
import time
from collections.abc import Callable
from pathlib import Path

import aiohttp
import msgspec

from swarm_agent.dataplane.data_plane import DataPlane
from swarm_agent.identity import clones
from swarm_agent.identity.addresses import join_host_port, split_host_port
from swarm_agent.model.errors import ClusterError, Forbidden, node_removed, reason_of
from swarm_agent.model.session import (
    MAX_MESSAGE,
    Assignments,
    Challenge,
    Describe,
    FromNode,
    Heartbeat,
    Hello,
    NotWelcome,
    Origin,
    Proof,
    Statuses,
    ToNode,
    UnknownMessage,
    Welcome,
    decode_to_node,
    encode_message,
)
from swarm_agent.rpc.management_client import REDIRECT, WEBSOCKET_ERRORS, RemoteError, call, open_websocket
from swarm_agent.system.background import is_set_within, race
from swarm_client.rules.levels import OLDEST, describe_too_old

from .description import Describer
from .local_node import LocalNode
from .news import NodeNews

log = logging.getLogger(__name__)

FIRST_BACKOFF = 0.1  # seconds
LAST_BACKOFF = 2.0  # a restarted manager gives its nodes only a few seconds before it marks them down
CONNECT_TIMEOUT = 5.0
PATH = "/v1/session"
SOCKET_OPTIONS = {
    "max_msg_size": MAX_MESSAGE,
    "heartbeat": 3.0,  # pings detect a frozen manager with open connections after 3 s + 1.5 s of silence
    "timeout": aiohttp.ClientWSTimeout(ws_close=0.5),  # seconds for the close handshake; the manager may be dead
}


def build() -> str:
    """The installed agent's hash, from its folder name (module swarm_agent); empty if it runs from elsewhere."""
    name = Path(sys.prefix).name
    return name.removeprefix("swarm-agent-")[:12] if name.startswith("swarm-agent-") else ""


class SessionClient:
    """Runs a node's session. It sends `news`, and calls `receive(message, address of the leader)`."""

    def __init__(
        self,
        node: LocalNode,
        plane: DataPlane,
        describer: Describer,
        news: NodeNews,
        receive: Callable[[ToNode, str], None],
        rng: random.Random,
    ) -> None:
        self._node = node
        self._plane = plane
        self._describer = describer
        self._news = news
        self._receive = receive
        self._rng = rng
        self._preferred = ""  # the leader's address from the last redirect
        self._hints: list[str] = []
        self._interval = 1.0
        self._level = 0  # of the cluster, from the last Welcome
        self.connected = asyncio.Event()  # set from the first Welcome of a session to its end
        self.unwanted = asyncio.Event()  # set when this node learns that it was removed, until the next Welcome
        self.refusal = ""  # why this agent does not work for the leader
        self._last_error = ""

    def also_try(self, addresses: list[str]) -> None:
        """Try these addresses first, until the next Welcome. TLS verifies that a manager of this cluster answers."""
        self._hints = addresses

    async def run(self) -> None:
        """Keep a session open until cancelled, or until this host turns out to be a clone."""
        backoff = FIRST_BACKOFF
        while True:
            for address in self._candidates():
                if self._node.state.clone:
                    return
                try:
                    await self._attempt(address)
                    backoff = FIRST_BACKOFF
                    break
                except (*WEBSOCKET_ERRORS, ClusterError, msgspec.MsgspecError) as error:
                    problem = f"{address}: {reason_of(error)}"
                    if self._last_error != problem:
                        log.info("cannot open a session with %s", problem)
                    self._last_error = problem
                finally:
                    if self.connected.is_set():
                        self.connected.clear()
                        log.info("session lost")
            await asyncio.sleep(backoff * self._rng.uniform(0.7, 1.3))
            backoff = min(backoff * 2, LAST_BACKOFF)

    def _candidates(self) -> list[str]:
        listed = [peer.addr for peer in self._node.state.managers]
        self._rng.shuffle(listed)
        others = sorted([*listed, *self._known()], key=self._is_dead)  # dead ones last: each costs a time-out
        first = [address for address in (self._preferred, self._node.leader_by_raft()) if address]
        self._preferred = ""
        return list(dict.fromkeys([*first, *self._hints, *others]))

    def _known(self) -> dict[str, str]:
        """The managers' node ids by address: the addresses that the leader sent, and newer ones from gossip."""
        known = {peer.addr: peer.node_id for peer in self._node.state.managers}
        for peer in self._node.state.managers:
            host, port = split_host_port(peer.addr)
            now = self._plane.address_of(peer.node_id)
            if now and now != host:
                known.setdefault(join_host_port(now, port), peer.node_id)
        return known

    def _is_dead(self, address: str) -> bool:
        """Whether gossip says that the manager at this address is dead."""
        node_id = self._known().get(address)
        return node_id is not None and self._plane.liveness(node_id) is False

    async def _attempt(self, address: str) -> None:
        """Run one session. Returns when it was established and has ended."""
        remote, context = self._node.state.reach(address), self._node.certificates.client_context()
        try:
            socket = await open_websocket(remote, PATH, context, CONNECT_TIMEOUT, **SOCKET_OPTIONS)
        except aiohttp.WSServerHandshakeError as refusal:
            if refusal.status in (REDIRECT, Forbidden.status):  # aiohttp drops a refused handshake's body: ask again
                try:
                    await call("GET", remote, PATH, context, connect_timeout=CONNECT_TIMEOUT)
                except RemoteError as answer:
                    if answer.status == REDIRECT:
                        self._preferred = str(answer)
                    elif str(answer) == node_removed(self._node.state.node_id):
                        self.unwanted.set()
            raise
        async with socket:
            await self._exchange(socket, address)

    async def _exchange(self, socket: aiohttp.ClientWebSocketResponse, address: str) -> None:
        hello = Hello(
            description=self._describer.description,
            advertise=self._node.state.advertise,
            data_path=self._plane.data_path,
            agent=build(),
            origin=Origin(self._node.process, clones.moves(self._node.state)),
            host_uses=self._describer.host_uses,
        )
        await self._post(socket, hello)
        self._news.resend()
        self._preferred = ""
        read, sent = await race(self._read(socket, address), self._send(socket, address))
        if isinstance(sent, Exception):
            log.info("the session broke while sending: %s", sent)
        if isinstance(read, Exception):
            raise read

    async def _read(self, socket: aiohttp.ClientWebSocketResponse, address: str) -> None:
        async for message in socket:
            if message.type is not aiohttp.WSMsgType.BINARY:
                break
            match received := decode_to_node(message.data):
                case UnknownMessage():
                    log.info("skipped a message of the unknown type %.64r from the leader", received.type)
                    continue
                case NotWelcome():
                    self._receive(received, address)
                    raise Forbidden(received.reason)
                case Challenge():
                    await self._post(socket, Proof(nonce=received.nonce))
                case Welcome():
                    self._welcome(received)
                case Assignments():
                    self._news.forget_unassigned(received)
            self._receive(received, self._node.state.reach(address))

    def _welcome(self, message: Welcome) -> None:
        self.refusal = describe_too_old(message.level) if message.level < OLDEST else ""
        if self.refusal:
            raise Forbidden(self.refusal)
        if (self._interval, self._level) != (message.heartbeat, message.level):
            self._interval, self._level = message.heartbeat, message.level
            self._news.pending.set()
        self._last_error, self._hints = "", []
        self.unwanted.clear()
        if not self.connected.is_set():
            self.connected.set()
            log.info("session established")

    async def _send(self, socket: aiohttp.ClientWebSocketResponse, address: str) -> None:
        # Only changes count: at the start, the manager may be more up to date than gossip and raft.
        was_dead, led = self._is_dead(address), self._node.leader_by_raft()
        await self.connected.wait()
        loop = asyncio.get_running_loop()
        last_beat = loop.time()
        while True:
            await is_set_within(self._news.pending, last_beat + self._interval - loop.time())
            self._news.pending.clear()
            if not was_dead and self._is_dead(address):
                log.info("closing the session with %s: gossip reports it as dead", address)
                return
            if (leader := self._node.leader_by_raft()) not in ("", led, address):
                log.info("closing the session with %s: %s is now the leader", address, leader)
                return
            if self._news.take_description():
                await self._post(socket, self._describe())
            for report in self._news.take_reports(self._level):
                await self._post(socket, report)
            if updates := self._news.take_statuses():
                await self._post(socket, Statuses(updates=updates))
            if loop.time() >= last_beat + self._interval:
                await self._post(socket, Heartbeat(clock=time.time_ns()))
                last_beat = loop.time()

    def _describe(self) -> Describe:
        own = self._describer
        return Describe(description=own.description, data_path=self._plane.data_path, host_uses=own.host_uses)

    async def _post(self, socket: aiohttp.ClientWebSocketResponse, message: FromNode) -> None:
        await socket.send_bytes(encode_message(message))
