"""Two real managers on loopback, over real TLS. Both are needed for a quorum."""

import asyncio
import datetime
import random

import msgspec
import pytest

from swarm_agent.identity import address_change
from swarm_agent.identity.certificates import CertificateStore
from swarm_agent.identity.keys import NodeKeys
from swarm_agent.identity.state import SavedState, StateFolder
from swarm_agent.model.host.management import RaftJoin
from swarm_agent.model.objects import Node, NodeStatus
from swarm_agent.model.requests import InitRequest
from swarm_agent.model.specs import NodeSpec
from swarm_agent.node import bootstrap
from swarm_agent.node.manager_role import ManagerRole
from swarm_agent.pki import authority, tls
from swarm_agent.pki.authority import Authority, Identity
from swarm_agent.pki.files import NodeCertificate
from swarm_agent.rpc.management_client import LeaderClient
from tests.support.waiting import until
from tests.unit.ports import free_port

NOW = datetime.datetime.now(datetime.UTC)
PATIENCE = 60


async def listen(server, certificate):
    """Start a management server on a free port; returns its address."""
    await server.start("127.0.0.1", 0, tls.server_context(certificate))
    return f"127.0.0.1:{server._server.sockets[0].getsockname()[1]}"


class Manager:
    """One host's manager role, as the agent runs it. `move` does what the agent does after an address change."""

    def __init__(self, path, root, number, port):
        address = f"127.0.0.{number + 10}"
        self.id = f"node{number}"
        key = authority.new_key()
        identity = Identity(self.id, "manager", "cluster")
        cert = root.issue(authority.new_signing_request(key), identity, NOW, datetime.timedelta(days=1))
        self.folder = StateFolder(path / self.id)
        self.holder = CertificateStore(NodeCertificate(root.cert, cert, key), NodeKeys(self.folder))
        self.state = SavedState(
            node_id=self.id, cluster_id="cluster", role="manager", listen=address, listen_port=port,
            advertise=address, advertise_port=port, data_path=address, managers=[], raft_id=number,
        )  # fmt: skip
        self.role = None

    @property
    def address(self):
        return self.state.advertise_addr

    async def start(self, *, bootstrap=False):
        self.role = ManagerRole(
            self.folder,
            self.state,
            self.holder,
            api=None,
            liveness=lambda _: True,
            keys_settled=lambda keys, nodes: False,
            relocked=lambda: None,
            on_fatal=lambda error: pytest.fail(str(error)),
        )
        await self.role.start(bootstrap=bootstrap)

    async def ask(self, path, *managers):
        """Send a request to the leader as a node does: try the known leader, then this manager, then `managers`."""
        body = msgspec.json.encode(RaftJoin(raft_id=self.state.raft_id, address=self.address))
        known = lambda: [each for each in (self.role.leader_addr, self.address, *managers) if each]  # noqa: E731
        await LeaderClient(self.holder.client_context, known).post(path, body, patience=PATIENCE)

    async def move(self, address):
        await self.role.stop()
        self.state = address_change.moved(self.state, address)
        await self.start()


@pytest.fixture
async def two(tmp_path):
    root, port = Authority.create(NOW), free_port()
    first, second = (Manager(tmp_path, root, number, port) for number in (1, 2))
    await first.start(bootstrap=True)
    await first.role.wait_until_leader(PATIENCE)
    settings = bootstrap.with_defaults(InitRequest(availability="active"))
    found = bootstrap.found(settings, first.state, "h1", root, random.Random(1))
    other = Node(id=second.id, spec=NodeSpec(role="manager"), status=NodeStatus(state="ready"))
    await first.role.store.update(lambda tx: [tx.create(obj) for obj in (found.cluster, found.node, other)])
    await until(lambda: first.role.is_leader)
    await second.start()
    await second.ask("/v1/raft/join", first.address)
    yield first, second
    await asyncio.gather(first.role.stop(), second.role.stop())
