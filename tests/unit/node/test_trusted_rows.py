"""A gossiped row is trusted only if the leader signed it for its owner."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec
import pytest

from swarm_agent.dataplane.data_plane import TrustedRows
from swarm_agent.gossip.types import Row
from swarm_agent.manager.dispatcher.assignments import Outbox
from swarm_agent.model.network.rows import (
    ENDPOINTS,
    PEERS,
    EndpointRow,
    PeerRow,
    PortRow,
    decode_endpoint,
    decode_peer,
    encode_row,
    row_of_task,
)
from swarm_agent.model.objects import (
    Cluster,
    Endpoint,
    EndpointVirtualIP,
    Network,
    NetworkAttachment,
    Node,
    Task,
    TaskStatus,
)
from swarm_agent.model.session import Assignments, DataPath, Welcome
from swarm_agent.model.specs import PortConfig
from swarm_agent.model.states import TaskState
from swarm_agent.pki.row_signatures import new_key, public_key
from tests.memory_store import memory_store

KEY = new_key()
WEB = Task(
    id="t1",
    node_id="worker",
    service_id="s1",
    service_name="web",
    slot=1,
    networks_attachments=[NetworkAttachment(network=Network(id="n1"), addresses=["10.0.1.5/24"])],
    endpoint=Endpoint(
        ports=[PortConfig(protocol="tcp", target_port=80, published_port=8080, publish_mode="ingress")],
        virtual_ips=[EndpointVirtualIP(network_id="n1", addr="10.0.1.2/24")],
    ),
    status=TaskStatus(state=TaskState.ASSIGNED),
)


async def told(key: str = KEY) -> tuple[Welcome, Assignments]:
    """The messages that the leader sends to the node "worker", which runs the task above."""
    store = memory_store()
    await store.update(lambda tx: tx.create(Cluster(id="c", row_key=key, rows_signed=True)))
    await store.update(lambda tx: tx.create(Node(id="worker", attachments={"n1": "10.0.1.9/24"})))
    await store.update(lambda tx: tx.create(WEB))
    outbox = Outbox("worker", 7946)
    outbox.data_path = DataPath("192.168.7.5")
    welcome, assignments = outbox.next(store.view())
    assert isinstance(welcome, Welcome) and isinstance(assignments, Assignments)
    return welcome, assignments


async def honest() -> EndpointRow:
    _, assignments = await told()
    running = msgspec.structs.replace(row_of_task(WEB), container_id="c1", hostname="web-1")
    return msgspec.structs.replace(running, signature=assignments.signatures["t1"])


class Heard:
    """Fake gossip that returns the rows with `owner` as their owner."""

    def __init__(self, owner: str, rows: Sequence[EndpointRow | PeerRow]) -> None:
        self._owner, self._rows = owner, rows

    def rows(self, table: str) -> list[Row]:
        kind = PeerRow if table == PEERS else EndpointRow
        return [
            Row(self._owner, str(number), encode_row(row)) for number, row in enumerate(self._rows) if type(row) is kind
        ]


def believed(*rows: EndpointRow | PeerRow, owner: str = "worker", key: str = "") -> list[object]:
    """The rows that another host accepts when `owner` gossips them."""
    gossip, key = Heard(owner, rows), key or public_key(KEY)
    found = [
        *TrustedRows(ENDPOINTS, decode_endpoint).read(gossip, "other", key),
        *TrustedRows(PEERS, decode_peer).read(gossip, "other", key),
    ]
    return [row for _, row in found]


async def test_a_node_announces_the_tasks_that_it_was_given() -> None:
    row = await honest()
    starting = msgspec.structs.replace(row, active=False, container_id="", hostname="")
    on_host = msgspec.structs.replace(row, ports=(*row.ports, PortRow("tcp", 80, 32768, "host")))
    assert believed(row, starting, on_host) == [row, starting, on_host]


@pytest.mark.parametrize(
    "lie",
    [
        {"service_id": "s2"},
        {"service_name": "bank"},
        {"task_id": "t2"},
        {"ports": (PortRow("tcp", 80, 443, "ingress"),)},
        {"ports": (PortRow("tcp", 22, 22, "ingress"),)},
        {"signature": b""},
        {"signature": b"s" * 64},
    ],
    ids=str,
)
async def test_a_node_cannot_claim_services_or_ports(lie: dict[str, object]) -> None:
    assert believed(msgspec.structs.replace(await honest(), **lie)) == []


@pytest.mark.parametrize(("target", "published"), [(70000, 80), (-1, 80), (80, 70000)])
async def test_a_row_with_a_port_out_of_range_is_ignored(target: int, published: int) -> None:
    """Host-mode ports are not signed. Such a number would break the SRV answers for all tasks of the service."""
    row = await honest()
    forged = msgspec.structs.replace(row, ports=(*row.ports, PortRow("tcp", target, published, "host", "http")))
    assert believed(forged) == []


async def test_a_node_cannot_claim_addresses_vips_or_names() -> None:
    row = await honest()
    (address,) = row.addresses
    for lie in ({"ip": "10.0.1.6"}, {"vip": "10.0.1.3"}, {"network_id": "n2"}, {"aliases": ("bank",)}):
        false = msgspec.structs.replace(row, addresses=(msgspec.structs.replace(address, **lie),))
        assert believed(false) == [], lie


async def test_another_node_cannot_use_the_signature() -> None:
    assert believed(await honest(), owner="removed") == []


async def test_a_peer_row_must_have_the_addresses_and_wireguard_key_from_the_session() -> None:
    welcome, _ = await told()
    (peer,) = welcome.peers
    assert (peer.gateway, peer.underlay) == ("10.0.1.9", "192.168.7.5")
    assert welcome.row_key == public_key(KEY)
    assert believed(peer) == [peer]
    for lie in ({"underlay": "192.168.7.66"}, {"key": "planted"}, {"gateway": "10.0.1.1"}):
        assert believed(msgspec.structs.replace(peer, **lie)) == [], lie


async def test_signatures_are_not_required_while_a_leader_of_0_10_sends_no_key() -> None:
    row = row_of_task(WEB)
    assert TrustedRows(ENDPOINTS, decode_endpoint).read(Heard("old", [row]), "other", "") == [("old", row)]
