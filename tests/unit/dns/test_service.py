"""The server on real loopback sockets. Two networks in 127/8 let the source address select the names, as on a host."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import pytest

from swarm_agent.dns.service import CustomResolvers, DnsService
from swarm_agent.model.objects import Network
from swarm_agent.model.rows import AddressRow, EndpointRow
from swarm_agent.model.specs import IPAMConfig, IPAMOptions, NetworkSpec
from tests.unit.dns.sockets import Resolver, ask, ask_stream, saying
from tests.unit.ports import free_port

OWN = {"n1": "127.71.1.2/24", "n2": "127.71.2.2/24"}


def network(number: int) -> Network:
    configs = [IPAMConfig(subnet=f"127.71.{number}.0/24")]
    return Network(id=f"n{number}", spec=NetworkSpec(name=f"net{number}"), ipam_options=IPAMOptions(configs=configs))


def task(service: str, *ips: str) -> EndpointRow:
    places = tuple(AddressRow("n" + ip.split(".")[2], ip, "") for ip in ips)
    return EndpointRow(service + "task", service + "id", service, 1, "c" * 64, places)


NETWORKS = [network(1), network(2)]
ROWS = [
    ("node1", task("web", "127.71.1.10")),
    ("node1", task("db", "127.71.2.10")),
    ("node2", task("both", "127.71.1.20", "127.71.2.20")),
]


@pytest.fixture
async def outside():
    """An upstream resolver of the host. The server under test uses the same port."""
    resolver = Resolver(saying("192.0.2.1"))
    resolver.port = await resolver.start("127.71.9.9")
    yield resolver
    resolver.stop()


@pytest.fixture
def others():
    """Custom resolvers by client address."""
    return {}


@pytest.fixture
async def dns(outside, tmp_path, others):
    (tmp_path / "resolv.conf").write_text("nameserver 127.71.1.2\nnameserver 127.71.9.9\n")
    loopback_port = free_port()
    service = DnsService(
        port=outside.port, loopback_port=loopback_port, resolv_conf=tmp_path / "resolv.conf", others=others.get
    )
    service.update(NETWORKS, OWN, ROWS)
    await service.open()
    yield service
    await service.close()


def addresses(answer) -> list[str] | int:
    return [str(record.rdata) for record in answer.rr] or answer.header.rcode


async def test_the_client_address_selects_the_visible_names(dns, outside):
    first, second = ("127.71.1.2", outside.port), ("127.71.2.2", outside.port)
    assert addresses(await ask(first, "web", source="127.71.1.10")) == ["127.71.1.10"]
    assert addresses(await ask(second, "db", source="127.71.2.10")) == ["127.71.2.10"]
    assert addresses(await ask(first, "db", source="127.71.1.20")) == ["127.71.2.10"]
    # This client is not on net2, so its query for `db` is forwarded.
    assert addresses(await ask(first, "db", source="127.71.1.10")) == ["192.0.2.1"]


async def test_a_container_connected_later_resolves_cluster_and_engine_names(dns, outside, others):
    engine = Resolver(saying("172.18.0.5"))
    await engine.start("127.0.0.11", outside.port)
    others["127.71.1.30"] = CustomResolvers(("127.0.0.11",))
    server = ("127.71.1.2", outside.port)
    for address in ("172.18.0.5", "172.18.0.6"):  # the engine's names may change at any time
        engine.reply = saying(address)
        assert addresses(await ask(server, "pal", source="127.71.1.30")) == [address]
    assert addresses(await ask(server, "web", source="127.71.1.30")) == ["127.71.1.10"]
    assert addresses(await ask(server, "pal", source="127.71.1.10")) == ["192.0.2.1"]
    engine.stop()


async def test_clients_outside_the_network_are_refused(dns, outside):
    assert addresses(await ask(("127.71.1.2", outside.port), "web", source="127.71.2.10")) == 5
    assert addresses(await ask(("127.71.1.2", outside.port), "example.com", source="127.0.0.1")) == 5
    assert not outside.heard


async def test_one_tcp_connection_serves_several_queries(dns, outside):
    answers = await ask_stream(("127.71.1.2", outside.port), "web", "example.com", "both", source="127.71.1.10")
    assert [addresses(answer) for answer in answers] == [["127.71.1.10"], ["192.0.2.1"], ["127.71.1.20"]]


async def test_a_tcp_connection_that_sends_garbage_is_closed(dns, outside):
    reader, writer = await asyncio.open_connection("127.71.1.2", outside.port, local_addr=("127.71.1.10", 0))
    writer.write(b"\xff\xff" + b"x" * 100)
    async with asyncio.timeout(5):
        assert await reader.read() == b""
    writer.close()


async def test_a_change_is_visible_as_soon_as_update_returns(dns, outside):
    server = ("127.71.1.2", outside.port)
    assert addresses(await ask(server, "web", source="127.71.1.10")) == ["127.71.1.10"]
    dns.update(NETWORKS, OWN, [("node1", task("web", "127.71.1.11"))])
    assert addresses(await ask(server, "web", source="127.71.1.10")) == ["127.71.1.11"]


async def test_the_host_itself_resolves_only_qualified_names(dns):
    loopback = next((one.address, one.port) for one in dns._listeners.values() if one.address == "127.0.0.1")
    assert addresses(await ask(loopback, "db.net2")) == ["127.71.2.10"]
    assert addresses(await ask(loopback, "db")) == 5
    assert addresses(await ask(loopback, "example.com")) == 5
    assert addresses(await ask(loopback, "10.1.71.127.in-addr.arpa", "PTR")) == ["web.1.webtask.net1."]


async def listening(dns: DnsService, wanted: set[str]) -> None:
    await until(lambda: {one.address for one in dns._listeners.values()} == wanted)


async def until(question: Callable[[], bool]) -> None:
    async with asyncio.timeout(10):
        while not question():  # noqa: ASYNC110 - there is no event to wait for
            await asyncio.sleep(0.01)


async def test_listeners_follow_the_networks(dns):
    await listening(dns, {"127.0.0.1", "127.71.1.2", "127.71.2.2"})
    dns.update(NETWORKS[:1], {"n1": "127.71.1.3/24", "n2": "127.71.2.2/24"}, ROWS)
    await listening(dns, {"127.0.0.1", "127.71.1.3"})


async def test_the_server_listens_on_an_address_that_does_not_exist_yet(dns, outside):
    dns.update(NETWORKS, {"n1": "203.0.113.7/24"}, ROWS)
    await listening(dns, {"127.0.0.1", "203.0.113.7"})


async def test_an_address_in_use_is_logged_once_and_bound_later(dns, outside, caplog, monkeypatch):
    monkeypatch.setattr("swarm_agent.dns.service.RETRY", 0.05)
    other = Resolver(saying("192.0.2.2"))
    await other.start("127.71.1.4", outside.port)
    dns.update(NETWORKS, {"n1": "127.71.1.4/24"}, ROWS)
    await until(lambda: "127.71.1.4" in caplog.text)
    other.stop()
    await listening(dns, {"127.0.0.1", "127.71.1.4"})
    assert caplog.text.count("cannot serve DNS") == 1
