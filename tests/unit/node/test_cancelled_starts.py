"""A component whose start is cancelled frees its ports when it is stopped, because the next cluster needs them."""

import asyncio
import datetime
import itertools
import socket

import pytest

from swarm_agent.dataplane.dns.server import Listener
from swarm_agent.gossip import GossipNode
from swarm_agent.pki import authority, tls
from swarm_agent.pki.authority import Authority, Identity
from swarm_agent.pki.files import NodeCertificate
from swarm_agent.rpc.server.server import ManagementServer
from tests.unit.ports import free_port

NOW = datetime.datetime.now(datetime.UTC)
HOST = "127.0.0.1"


def is_free(port: int) -> bool:
    for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
        with socket.socket(socket.AF_INET, kind) as probe:
            if kind is socket.SOCK_STREAM:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind((HOST, port))
            except OSError:
                return False
    return True


def gossip(port):
    node = GossipNode("n", (HOST, port), (HOST, port), "cluster", [bytes(32)])
    return node.start, node.stop


def names(port):
    listener = Listener(HOST, port, lambda source: None)
    return listener.start, listener.stop


def management(port):
    root, key = Authority.create(NOW), authority.new_key()
    identity = Identity("n", "manager", "cluster")
    cert = root.issue(authority.new_signing_request(key), identity, NOW, datetime.timedelta(days=1))
    context = tls.server_context(NodeCertificate(root.cert, cert, key))
    server = ManagementServer(None)
    return lambda: server.start(HOST, port, context), server.stop


@pytest.mark.parametrize("part", [gossip, names, management])
async def test_a_part_that_is_cancelled_at_any_step_of_its_start_frees_its_port(part):
    port = free_port()
    for steps in itertools.count(1):
        start, stop = part(port)
        starting = asyncio.ensure_future(start())
        for _ in range(steps):
            await asyncio.sleep(0)
        done = starting.done()
        starting.cancel()
        result = (await asyncio.gather(starting, return_exceptions=True))[0]
        await stop()
        assert is_free(port), f"cancelled after {steps} steps"
        if done:
            assert result is None
            return
