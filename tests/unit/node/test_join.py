"""Joining over real TLS on loopback: what a token permits, and how requests are refused."""

import asyncio
import datetime
import random
import ssl
from dataclasses import dataclass

import aiohttp
import msgspec
import pytest

from swarm_agent.identity.certificates import CertificateStore
from swarm_agent.identity.keys import NodeKeys
from swarm_agent.identity.state import StateFolder
from swarm_agent.manager.control import levels
from swarm_agent.model.errors import BadRequest, ClusterError, Unavailable
from swarm_agent.model.levels import CURRENT
from swarm_agent.model.objects import Cluster, JoinTokens, Node
from swarm_agent.model.report.host_use import MEMBER, HostUse
from swarm_agent.model.specs import CAConfig, SwarmSpec
from swarm_agent.pki import authority, tls, tokens
from swarm_agent.pki.authority import Authority, Identity
from swarm_agent.pki.files import NodeCertificate
from swarm_agent.raft.errors import NotLeader
from swarm_agent.rpc import management_client
from swarm_agent.rpc.management_client import LeaderClient, request_admission
from swarm_agent.rpc.server import server
from swarm_agent.rpc.server.server import ManagementServer
from tests.memory_store import memory_store
from tests.unit.node.two_managers import listen

NOW = datetime.datetime.now(datetime.UTC)


class RecordingDispatcher:
    """Accepts sessions and records their node ids."""

    def __init__(self):
        self.seen: list[str] = []

    async def session(self, node_id, channel):
        self.seen.append(node_id)
        data = await channel.receive()
        await channel.send(data)


@dataclass
class Manager:
    """The parts of a manager that the management server uses."""

    store: object
    dispatcher: object
    leader_addr: str = ""
    root: Authority = None
    address: str = ""
    folder: object = None
    cluster_id: str = "cluster1"
    external_context: object = None
    execute: object = None

    @property
    def cluster(self):
        return self.store.view().all(Cluster)[0]


@pytest.fixture
async def manager(tmp_path):
    root = Authority.create(NOW)
    rng = random.Random(7)
    store = memory_store()
    cluster = Cluster(
        id="cluster1",
        spec=SwarmSpec(ca_config=CAConfig(node_cert_expiry=90 * 86400 * 10**9)),
        join_tokens=JoinTokens(worker=tokens.new_token(root.cert, rng), manager=tokens.new_token(root.cert, rng)),
        ca_cert=root.cert,
        ca_key=root.key,
    )
    await store.update(lambda tx: tx.create(cluster))
    key = authority.new_key()
    cert = root.issue(
        authority.new_signing_request(key), Identity("m1", "manager", "cluster1"), NOW, datetime.timedelta(days=1)
    )
    certificate = NodeCertificate(root.cert, cert, key)
    certificate.save(tmp_path / "m1")
    manager = Manager(store, RecordingDispatcher(), root=root, folder=tmp_path)
    server = ManagementServer(manager)
    manager.address = await listen(server, certificate)
    yield manager
    await server.stop()
    await store.close()


async def test_a_worker_token_admits_a_worker(manager):
    _, found = await request_admission(manager.address, manager.cluster.join_tokens.worker, "pause", "host7")
    identity = authority.identity_of_pem(found.cert)
    assert identity == Identity(found.identity.node_id, "worker", "cluster1")
    node = manager.store.view().get(Node, found.identity.node_id)
    assert (node.spec.role, node.spec.availability, node.description.hostname) == ("worker", "pause", "host7")


async def test_a_manager_token_admits_a_manager(manager):
    _, found = await request_admission(manager.address, manager.cluster.join_tokens.manager, "active", "host7")
    assert found.identity.role == authority.identity_of_pem(found.cert).role == "manager"


async def test_only_a_public_data_path_needs_encryption(manager):
    public, token = "93.184.216.34", manager.cluster.join_tokens.worker
    uses = [HostUse(MEMBER, public), HostUse(MEMBER, "10.1.1.2")]
    await manager.store.update(lambda tx: levels.raise_to(tx, CURRENT))
    await request_admission(manager.address, token, "active", "first")
    with pytest.raises(ClusterError, match=f"needs encryption.*{public}"):
        await request_admission(manager.address, token, "active", "public", uses, data_path=public)
    await request_admission(manager.address, token, "active", "private", uses, data_path="10.1.1.2")
    assert {node.description.hostname for node in manager.store.view().all(Node)} == {"first", "private"}


async def test_a_wrong_secret_is_refused_with_swarms_text_and_leaves_no_node(manager):
    other = tokens.new_token(manager.root.cert, random.Random(99))
    with pytest.raises(ClusterError, match="A valid join token is necessary to join this cluster") as refusal:
        await request_admission(manager.address, other, "active", "host7")
    assert refusal.value.status == 400
    assert manager.store.view().all(Node) == []


async def test_a_token_of_another_cluster_is_detected_before_its_secret_is_sent(manager):
    foreign = tokens.new_token(Authority.create(NOW).cert, random.Random(1))
    with pytest.raises(BadRequest, match="remote CA does not match fingerprint"):
        await request_admission(manager.address, foreign, "active", "host7")


async def test_a_malformed_token_is_refused(manager):
    with pytest.raises(BadRequest, match=r"^invalid join token$"):
        await request_admission(manager.address, "SWMTKN-nonsense", "active", "host7")


@pytest.mark.parametrize("token", ["", " "])
async def test_an_empty_token_is_refused_with_swarms_message(manager, token):
    with pytest.raises(ClusterError, match="A valid join token is necessary to join this cluster") as refusal:
        await request_admission(manager.address, token, "active", "host7")
    assert refusal.value.status == 400


async def test_a_refused_connection_is_reported(manager):
    with pytest.raises(Unavailable, match=r"dial tcp 127\.0\.0\.1:1: connect: connection refused"):
        await request_admission("127.0.0.1:1", manager.cluster.join_tokens.worker, "active", "host7")


async def test_a_follower_redirects_a_joining_node_to_the_leader(manager):
    follower = Manager(manager.store, None, leader_addr=manager.address)
    server = ManagementServer(follower)
    certificate = NodeCertificate.load(manager.folder / "m1")
    address = await listen(server, certificate)
    try:
        token = manager.cluster.join_tokens.worker
        leader, _ = await request_admission(address, token, "active", "host7")
    finally:
        await server.stop()
    assert leader == manager.address


async def _open_session(manager: Manager, context: ssl.SSLContext) -> bytes:
    async with (
        aiohttp.ClientSession() as http,
        http.ws_connect(f"wss://{manager.address}/v1/session", ssl=context) as socket,
    ):
        await socket.send_bytes(b"hello")
        return (await socket.receive()).data


async def test_a_members_session_reaches_the_dispatcher_under_its_own_id(manager):
    _, found = await request_admission(manager.address, manager.cluster.join_tokens.worker, "active", "host7")
    found.save(manager.folder / "w")
    assert await _open_session(manager, tls.client_context(found)) == b"hello"
    assert manager.dispatcher.seen == [found.identity.node_id]
    node = manager.store.view().get(Node, found.identity.node_id)
    end = authority.validity(found.cert)[1]
    assert (node.certified_until[:19], node.renewed_at) == (f"{end:%Y-%m-%dT%H:%M:%S}", "")


async def test_a_worker_cannot_pose_as_a_manager(manager, monkeypatch):
    """The worker's certificate has the same root, but it must receive neither the token nor requests for the leader.

    The joining node must not mistake it for a manager without a leader, because it would then wait.
    """
    monkeypatch.setattr(management_client, "JOIN_LEADER_TIMEOUT", 3600.0)
    key = authority.new_key()
    request = authority.new_signing_request(key)
    cert = manager.root.issue(request, Identity("w1", "worker", "cluster1"), NOW, datetime.timedelta(days=1))
    worker = NodeCertificate(manager.root.cert, cert, key)
    said = []

    async def pose(reader, writer):
        while line := await reader.readline():
            said.append(line)
            if line == b"\r\n" and b"GET /v1/root" in said[0]:
                root = manager.root.cert.encode()
                writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(root) + root)
                break
        writer.close()

    server = await asyncio.start_server(pose, "127.0.0.1", 0, ssl=tls.server_context(worker))
    async with server:
        address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        with pytest.raises(Unavailable, match="swarm-manager"):
            await request_admission(address, manager.cluster.join_tokens.manager, "active", "host7")
        holder = CertificateStore(worker, NodeKeys(StateFolder(manager.folder)))
        with pytest.raises(Unavailable, match="swarm-manager"):
            await LeaderClient(holder.client_context, lambda: [address]).post("/v1/api", b"a secret", patience=0)
    assert said[0].startswith(b"GET /v1/root") and not any(b"POST" in line for line in said)


async def test_a_client_without_a_certificate_gets_no_session(manager):
    with pytest.raises(aiohttp.WSServerHandshakeError) as refusal:
        await _open_session(manager, tls.root_only_context(manager.root.cert))
    assert refusal.value.status == 403


async def test_a_removed_node_gets_no_session(manager):
    _, found = await request_admission(manager.address, manager.cluster.join_tokens.worker, "active", "host7")
    found.save(manager.folder / "w")
    cluster = manager.cluster

    def blacklist(tx):
        tx.update(msgspec.structs.replace(cluster, blacklisted={found.identity.node_id: "2100-01-01T00:00:00Z"}))

    await manager.store.update(blacklist)
    with pytest.raises(aiohttp.WSServerHandshakeError) as refusal:
        await _open_session(manager, tls.client_context(found))
    assert refusal.value.status == 403
    assert manager.dispatcher.seen == []


async def test_the_old_certificate_of_a_demoted_manager_is_refused(manager):
    _, found = await request_admission(manager.address, manager.cluster.join_tokens.manager, "active", "host7")
    found.save(manager.folder / "m")

    async def ask(path):
        context = tls.client_context(found)
        async with (
            aiohttp.ClientSession() as http,
            http.post(f"https://{manager.address}{path}", ssl=context) as response,
        ):
            return response.status, (await response.json(content_type=None))["message"]

    async def execute(data, via):
        return msgspec.json.encode({"message": via})

    manager.execute = execute
    assert await ask("/v1/api") == (200, f"node {found.identity.node_id}")

    def demote(tx):
        node = tx.get(Node, found.identity.node_id)
        tx.update(msgspec.structs.replace(node, spec=msgspec.structs.replace(node.spec, role="worker")))

    await manager.store.update(demote)
    for path in ("/v1/api", "/v1/raft/join", "/v1/raft/move", "/v1/raft/leave"):
        refusal = f"node {found.identity.node_id} is no longer a manager; only managers may do this"
        assert await ask(path) == (403, refusal)


async def test_garbage_is_answered_with_400(manager):
    async with aiohttp.ClientSession() as http:
        for body in (b"", b"{", b"[]", b'{"token": 3}', b"\xff" * 100):
            async with http.post(
                f"https://{manager.address}/v1/certificate", data=body, ssl=tls.root_only_context(manager.root.cert)
            ) as response:
                assert response.status == 400, body
        async with http.post(
            f"https://{manager.address}/v1/certificate",
            data=b"x" * 200_000,
            ssl=tls.root_only_context(manager.root.cert),
        ) as response:
            assert response.status == 400
            assert "larger than" in (await response.json())["message"]


async def test_a_connection_costs_a_manager_little_memory(manager):
    """asyncio's default is 256 KiB per connection, so a thousand nodes would use a quarter of a gigabyte."""
    context = tls.root_only_context(manager.root.cert)
    host, port = manager.address.split(":")
    _, writer = await asyncio.open_connection(host, int(port), ssl=context)
    protocol = writer.transport._ssl_protocol
    assert len(protocol._ssl_buffer) <= 64 * 1024
    writer.close()


async def test_a_connection_without_a_request_is_closed_and_an_active_one_stays_open(manager, monkeypatch):
    # Both timers expire at once, but their checks are held back until the first request has been answered.
    checks, close_silent = asyncio.Queue(), ManagementServer._close_silent
    monkeypatch.setattr(ManagementServer, "_close_silent", lambda *args: checks.put_nowait(args))
    monkeypatch.setattr(server, "HANDSHAKE_TIMEOUT", 0)
    monkeypatch.setattr(server, "FIRST_REQUEST", 0)
    context = tls.root_only_context(manager.root.cert)
    host, port = manager.address.split(":")
    (silent, one), (asks, two) = [await asyncio.open_connection(host, int(port), ssl=context) for _ in range(2)]
    two.write(b"GET /v1/root HTTP/1.1\r\nHost: manager\r\n\r\n")
    async with asyncio.timeout(30):
        assert b"200 OK" in await asks.readline()
        for _ in range(2):
            close_silent(*await checks.get())
        assert await silent.read() == b""
    two.write(b"GET /v1/root HTTP/1.1\r\nHost: manager\r\n\r\n")
    assert (await asks.readuntil(b"200 OK")).endswith(b"200 OK")
    for writer in (one, two):
        writer.close()


async def test_a_joining_node_waits_while_the_managers_elect_a_leader(manager):
    """Example: the second manager has just joined and is slow. Two managers have no quorum without it."""
    manager.store.proposer.refusal = NotLeader(0)
    joining = asyncio.create_task(
        request_admission(manager.address, manager.cluster.join_tokens.worker, "active", "host7")
    )
    await asyncio.wait({joining}, timeout=0.5)
    assert not joining.done()
    manager.store.proposer.refusal = None
    assert (await joining)[1].identity.role == "worker"
