"""A malicious member: it has a valid worker certificate and the gossip key, and sends invalid messages.

    python -m tests.support.hostile --manager 10.0.0.1:2377 --token SWMTKN-… --address 10.0.0.254 --messages 20000

It joins as a worker. Then it sends malformed messages and well-formed but false ones, of every kind: gossip packets and
streams under its own id and those of other nodes, session messages, and requests to the management plane. It prints how
many of each kind it sent.
"""

from __future__ import annotations

import argparse
import asyncio
import base64
import contextlib
import json
import random
import socket
import ssl
import time
import typing
from collections import Counter
from collections.abc import Callable
from typing import Any

import aiohttp
import msgspec

from swarm_agent.gossip import messages as m
from swarm_agent.gossip.seal import HELLO_SIZE, Keyring, PacketSealer, StreamSealer
from swarm_agent.images import exchange
from swarm_agent.images.cache import SourceError
from swarm_agent.images.sharing import ROUTE as IMAGE
from swarm_agent.model.image.images import ImageRequest
from swarm_agent.model.levels import CURRENT
from swarm_agent.model.network.rows import ENDPOINTS, PEERS, AddressRow, EndpointRow, PeerRow, PortRow, encode_row
from swarm_agent.model.objects import AgentDescription, NodeDescription, TaskStatus
from swarm_agent.model.session import (
    Assignments,
    DataPath,
    Describe,
    Heartbeat,
    Hello,
    Statuses,
    TaskStatusUpdate,
    Welcome,
    decode_to_node,
    encode_message,
)
from swarm_agent.model.specs import Resources
from swarm_agent.model.states import TaskState
from swarm_agent.model.transfers import Ticket
from swarm_agent.pki import tls
from swarm_agent.pki.files import NodeCertificate
from swarm_agent.rpc.management_client import request_admission

GOSSIP = 7946
PACKETS_A_SECOND = 1500  # the victims share two processors with this program
ROUTES = (
    ("POST", "/v1/attach"), ("POST", "/v1/attach/bind"), ("POST", "/v1/attach/release"), ("POST", "/v1/renew"),
    ("POST", "/v1/certificate"), ("POST", "/v1/api"), ("POST", "/v1/raft/join"), ("POST", "/v1/raft/move"),
    ("POST", "/v1/raft/leave"), ("GET", "/v1/raft?member=1&address=x"), ("GET", "/v1/engine/x"),
    ("GET", "/v1/stream/x"), ("DELETE", "/v1/session"), ("GET", "/v1/root"), ("POST", IMAGE), ("POST", IMAGE),
)  # fmt: skip


class Liar:
    """Generates messages. It mixes in real ids and addresses from the cluster to make them plausible."""

    def __init__(self, rng: random.Random, certificate: NodeCertificate, address: str) -> None:
        self.rng = rng
        self.own = certificate.identity.node_id
        self.address = address
        self.nodes: list[str] = [certificate.identity.node_id]
        self.hosts: list[str] = [address]
        self.tasks: list[str] = ["nosuchtask"]
        self.networks: list[str] = ["nosuchnetwork"]

    def learn(self, message: Welcome | Assignments) -> None:
        """Collect ids and addresses from the leader's messages to a worker."""
        if isinstance(message, Welcome):
            self.nodes = sorted({self.own, *(peer.node_id for peer in message.managers)})
            self.hosts = sorted({self.address, *(seed.rpartition(":")[0] for seed in message.gossip_seeds)})
            self.networks = [network.id for network in message.networks]
        else:
            self.tasks += [task.id for task in message.tasks]

    def text(self) -> str:
        return self.rng.choice(
            (
                "", "x", *self.nodes, *self.hosts, *self.tasks[-5:], *self.networks, "10.0.0.1; reboot", "\0",
                "é" * 120, "../../etc/passwd", "-1", "999.1.1.1", "x" * 2000,
            )
        )  # fmt: skip

    def number(self) -> int:
        now = int(time.time() * 1000)
        return self.rng.choice((0, 1, self.rng.getrandbits(16), now, now + 60_000, now * 2, 2**62, 2**63 - 1))

    def value(self, kind: Any) -> Any:
        """Return a random value of the given type. Only the types that messages use are supported."""
        origin, arguments = typing.get_origin(kind), typing.get_args(kind)
        if origin is typing.Annotated:
            return self.value(arguments[0])
        if origin is dict:
            return {self.value(arguments[0]): self.value(arguments[1]) for _ in range(self.rng.randrange(4))}
        if origin is tuple:
            return tuple(self.value(arguments[0]) for _ in range(self.rng.randrange(4)))
        if arguments:  # a union
            return self.value(self.rng.choice(arguments))
        if isinstance(kind, type) and issubclass(kind, msgspec.Struct):
            fields = typing.get_type_hints(kind, include_extras=True)
            return kind(**{name: self.value(fields[name]) for name in kind.__struct_fields__})
        made: dict[Any, Callable[[], Any]] = {
            str: self.text, int: self.number, bytes: self.row, bool: lambda: self.rng.random() < 0.5,
            type(None): lambda: None,
        }  # fmt: skip
        return made[kind]()

    def row(self) -> bytes:
        """A row that claims the addresses and ports of other nodes, or random bytes."""
        if self.rng.random() < 0.2:
            return self.rng.randbytes(self.rng.randrange(200))
        network = self.rng.choice(self.networks)
        if self.rng.random() < 0.3:
            key = base64.b64encode(self.rng.randbytes(32)).decode()
            return encode_row(PeerRow(network, "10.0.0.2", "02:42:0a:00:00:02", key, self.address))
        ip = f"10.0.{self.rng.randrange(4)}.{self.rng.randrange(256)}"
        ports = tuple(PortRow("tcp", 80, port, "ingress") for port in (22, 443, 2377, 8080))
        place = AddressRow(network, ip, "02:42:0a:00:00:05", f"10.0.{self.rng.randrange(4)}.2", ("db",))
        return encode_row(EndpointRow(self.rng.choice(self.tasks), "s", "web", 1, "c", (place,), ports))

    def gossip(self) -> m.Message:
        """A gossip message of a random kind. Rows go to the tables that agents use."""
        message = self.value(self.rng.choice(typing.get_args(m.Message)))
        if isinstance(message, m.Record):
            table = self.rng.choice((ENDPOINTS, PEERS))
            message = m.Record(
                self.rng.choice(self.nodes), message.epoch, message.seq, table, message.key, message.value
            )
        return typing.cast(m.Message, message)

    def payload(self, frame: int) -> bytes:
        """Messages with a header from a random node. Some payloads are corrupted."""
        header = m.Header(self.rng.choice(self.nodes), self.number(), self.number(), self.number(), self.number())
        said = m.pack(m.begin(header), [m.encode(self.gossip()) for _ in range(self.rng.randrange(1, 4))], frame)
        if self.rng.random() < 0.3:
            at = self.rng.randrange(len(said))
            said = said[:at] + self.rng.randbytes(self.rng.randrange(1, 9)) + said[at + self.rng.randrange(4) :]
        return said

    def session(self) -> bytes:
        """A session message. Most are well-formed; a few are truncated."""
        status = TaskStatus(
            timestamp=self.text(), state=self.rng.choice(list(TaskState)), message=self.text(), err="e" * 10_000
        )
        cpus = self.rng.choice((0, 4 * 10**9, -1, 2**63 - 1))
        described = NodeDescription(hostname=self.text(), resources=Resources(nano_cpus=cpus, memory_bytes=2**30))
        message = self.rng.choice(
            (
                Heartbeat(),
                Statuses(updates=[TaskStatusUpdate(self.rng.choice(self.tasks), status) for _ in range(3)]),
                Statuses(updates=[TaskStatusUpdate(self.rng.choice(self.tasks), status)]),
                Describe(description=described, data_path=DataPath(self.text(), self.text())),
            )
        )
        said = encode_message(message)
        return said if self.rng.random() < 0.95 else said[: self.rng.randrange(len(said))]


class Member:
    """Sends what a `Liar` makes."""

    def __init__(self, liar: Liar, certificate: NodeCertificate, manager: str) -> None:
        self._liar = liar
        self._context: ssl.SSLContext = tls.client_context(certificate)
        self._manager = manager
        self._label = certificate.identity.cluster_id.encode()
        self._keys: list[bytes] = []
        self._ready = asyncio.Event()
        self.sent: Counter[str] = Counter()

    async def attack(self, messages: int) -> None:
        """Send `messages` messages in total, all kinds concurrently."""
        shares = {
            self._packets: 0.8, self._session: 0.1, self._requests: 0.07, self._streams: 0.02, self._images: 0.01,
        }  # fmt: skip
        async with asyncio.TaskGroup() as group:
            for way, share in shares.items():
                group.create_task(way(round(messages * share)))

    async def _packets(self, count: int) -> None:
        await self._ready.wait()
        loop = asyncio.get_running_loop()
        begun = loop.time()
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as link:
            for number in range(count):
                if number % 50 == 0:  # use a new session, because a session is bound to one sender
                    sealer = PacketSealer(Keyring(self._label, self._keys))
                    await asyncio.sleep(max(0.0, begun + number / PACKETS_A_SECOND - loop.time()))
                packet = sealer.seal(self._liar.payload(m.PACKET_FRAME))
                link.sendto(packet[:60_000], (self._liar.rng.choice(self._liar.hosts), GOSSIP))
                self.sent["gossip packets"] += 1

    async def _streams(self, count: int) -> None:
        await self._ready.wait()
        for _ in range(count):
            try:
                async with asyncio.timeout(3):
                    reader, writer = await asyncio.open_connection(self._liar.rng.choice(self._liar.hosts), GOSSIP)
                    sealer = StreamSealer(Keyring(self._label, self._keys), client=True)
                    writer.write(sealer.hello)
                    sealer.greet(await reader.readexactly(HELLO_SIZE))
                    writer.write(sealer.seal(self._liar.payload(m.STREAM_FRAME)))
                    await writer.drain()
                    writer.close()
            except (OSError, EOFError, TimeoutError):
                pass
            self.sent["gossip streams"] += 1

    async def _images(self, count: int) -> None:
        """Ask hosts for images with tickets that the leader did not sign, in parallel."""
        await self._ready.wait()

        def ask() -> None:
            address = self._liar.rng.choice(self._liar.hosts), GOSSIP
            ticket = self._liar.value(Ticket)
            try:
                with contextlib.closing(exchange.LayerClient(address, self._context, ticket)) as host:
                    host.contents()
                self.sent["images stolen"] += 1
            except (OSError, SourceError) as error:
                if "the leader did not let node" in str(error):
                    self.sent["image tickets refused"] += 1

        for _ in range(count // 10):
            await asyncio.gather(*(asyncio.to_thread(ask) for _ in range(10)))
            self.sent["image requests"] += 10

    async def _session(self, count: int) -> None:
        """Send a valid Hello, then false messages until the leader ends the session. Then reconnect."""
        async with aiohttp.ClientSession() as http:
            while self.sent["session messages"] < count:
                try:
                    url = f"wss://{self._manager}/v1/session"
                    async with http.ws_connect(url, ssl=self._context, max_msg_size=0) as link:
                        await self._talk(link, count)
                except (aiohttp.ClientError, OSError, TimeoutError):
                    self.sent["sessions refused"] += 1
                    await asyncio.sleep(0.2)  # another manager may be the leader

    async def _talk(self, link: aiohttp.ClientWebSocketResponse, count: int) -> None:
        agent = AgentDescription(feature_level=CURRENT)
        hello = Hello(
            description=NodeDescription(hostname="hostile", agent=agent), advertise=self._liar.address,
            data_path=DataPath(self._liar.address),
        )  # fmt: skip
        await link.send_bytes(encode_message(hello))
        welcome = decode_to_node(await link.receive_bytes(timeout=5))
        assert isinstance(welcome, Welcome)
        self._liar.learn(welcome)
        self._keys = [base64.b64decode(key) for key in welcome.gossip_keys]
        self._ready.set()
        while self.sent["session messages"] < count and not link.closed:
            self.sent["session messages"] += 1
            await link.send_bytes(self._liar.session())
            await asyncio.sleep(0.01)

    async def _requests(self, count: int) -> None:
        await self._ready.wait()
        async with aiohttp.ClientSession() as http:
            for _ in range(count):
                method, path = self._liar.rng.choice(ROUTES)
                body = json.dumps(
                    {self._liar.text(): self._liar.text(), "network": self._liar.rng.choice(self._liar.networks)}
                )
                image = msgspec.json.encode(self._liar.value(ImageRequest))
                data = self._liar.rng.choice((body.encode(), image, self._liar.rng.randbytes(200), b"x" * 100_000))
                try:
                    async with http.request(
                        method, f"https://{self._manager}{path}", data=data, ssl=self._context,
                        timeout=aiohttp.ClientTimeout(total=5),
                    ) as answer:  # fmt: skip
                        self.sent[f"answers {answer.status}"] += 1
                except (aiohttp.ClientError, OSError, TimeoutError):
                    self.sent["requests without an answer"] += 1
                self.sent["requests"] += 1


async def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--manager", required=True, help="host:port of the leader")
    parser.add_argument("--token", required=True, help="of workers")
    parser.add_argument("--address", required=True, help="of this machine, as the hosts see it")
    parser.add_argument("--messages", type=int, default=20_000)
    parser.add_argument("--seed", type=int, default=1)
    given = parser.parse_args()
    _, certificate = await request_admission(given.manager, given.token, "active", "hostile")
    member = Member(Liar(random.Random(given.seed), certificate, given.address), certificate, given.manager)
    await member.attack(given.messages)
    print(json.dumps(member.sent))


if __name__ == "__main__":
    asyncio.run(main())
