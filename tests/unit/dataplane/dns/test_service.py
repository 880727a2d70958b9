"""The server on real loopback sockets. Two networks in 127/8 let the source address select the names, as on a host."""

from __future__ import annotations

import asyncio
import select
import socket

import pytest
from dnslib import RCODE

from swarm_agent.dataplane.dns.service import CustomResolvers, DnsService
from swarm_agent.model.network.rows import AddressRow, EndpointRow
from swarm_agent.model.objects import Network
from swarm_agent.model.specs import IPAMConfig, IPAMOptions, NetworkSpec
from swarm_agent.system import activation
from tests.support.waiting import until
from tests.unit.dataplane.dns.sockets import Resolver, ask, ask_stream, saying
from tests.unit.ports import free_port

OWN = {"n1": "127.71.1.2/24", "n2": "127.71.2.2/24"}


def network(number: int, **spec: bool) -> Network:
    configs = [IPAMConfig(subnet=f"127.71.{number}.0/24")]
    return Network(
        id=f"n{number}", spec=NetworkSpec(name=f"net{number}", **spec), ipam_options=IPAMOptions(configs=configs)
    )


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
def of_engine():
    """The engine's option `dns`."""
    return []


@pytest.fixture
async def dns(outside, tmp_path, others, of_engine):
    (tmp_path / "resolv.conf").write_text("nameserver 127.71.1.2\nnameserver 127.71.9.9\n")
    loopback_port = free_port()
    service = DnsService(
        port=outside.port,
        loopback_port=loopback_port,
        resolv_conf=tmp_path / "resolv.conf",
        others=others.get,
        engine_resolvers=of_engine.copy,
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


async def test_listeners_follow_the_networks(dns):
    await listening(dns, {"127.0.0.1", "127.71.1.2", "127.71.2.2"})
    dns.update(NETWORKS[:1], {"n1": "127.71.1.3/24", "n2": "127.71.2.2/24"}, ROWS)
    await listening(dns, {"127.0.0.1", "127.71.1.3"})


async def test_the_server_listens_on_an_address_that_does_not_exist_yet(dns, outside):
    dns.update(NETWORKS, {"n1": "203.0.113.7/24"}, ROWS)
    await listening(dns, {"127.0.0.1", "203.0.113.7"})


async def test_an_address_in_use_is_logged_once_and_bound_later(dns, outside, caplog, monkeypatch):
    monkeypatch.setattr("swarm_agent.dataplane.dns.service.RETRY", 0.05)
    other = Resolver(saying("192.0.2.2"))
    await other.start("127.71.1.4", outside.port)
    dns.update(NETWORKS, {"n1": "127.71.1.4/24"}, ROWS)
    await until(lambda: "127.71.1.4" in caplog.text)
    other.stop()
    await listening(dns, {"127.0.0.1", "127.71.1.4"})
    assert caplog.text.count("cannot serve DNS") == 1


# --- outside names ---------------------------------------------------------------------------------------------------


async def test_the_engines_resolvers_replace_those_of_the_host(dns, outside, of_engine):
    company = Resolver(saying("192.0.2.44"))
    await company.start("127.71.9.8", outside.port)
    of_engine.append("127.71.9.8")
    assert addresses(await ask(("127.71.1.2", outside.port), "wiki.corp", source="127.71.1.10")) == ["192.0.2.44"]
    assert not outside.heard
    company.stop()


INTERNAL = [network(1, internal=True), network(2), network(3, ingress=True)]


@pytest.mark.parametrize("custom", [None, CustomResolvers(("127.71.9.9",))], ids=["the host's", "its own"])
async def test_an_internal_network_sends_nothing_to_outside_resolvers(dns, outside, others, custom):
    others["127.71.1.10"] = custom
    dns.update(INTERNAL, OWN, ROWS)
    server = ("127.71.1.2", outside.port)
    assert addresses(await ask(server, "web", source="127.71.1.10")) == ["127.71.1.10"]
    assert addresses(await ask(server, "data.example.com", source="127.71.1.10")) == RCODE.NXDOMAIN
    assert addresses(*await ask_stream(server, "data.example.com", source="127.71.1.10")) == RCODE.NXDOMAIN
    assert not outside.heard


async def test_an_internal_network_may_have_a_resolver_of_its_own(dns, outside, others):
    inside = Resolver(saying("192.0.2.55"))
    await inside.start("127.71.1.53", outside.port)
    others["127.71.1.10"] = CustomResolvers(("127.71.1.53",))
    dns.update(INTERNAL, OWN, ROWS)
    assert addresses(await ask(("127.71.1.2", outside.port), "wiki.corp", source="127.71.1.10")) == ["192.0.2.55"]
    inside.stop()


async def test_a_client_on_an_internal_network_and_another_one_resolves_outside_names(dns, outside, others):
    others["127.71.1.40"] = CustomResolvers((), way_out=True)
    dns.update(INTERNAL, OWN, [*ROWS, ("node1", task("published", "127.71.1.30", "127.71.3.30"))])
    for source in ("127.71.1.20", "127.71.1.30", "127.71.1.40"):
        assert addresses(await ask(("127.71.1.2", outside.port), "example.com", source=source)) == ["192.0.2.1"]


async def test_a_host_that_does_not_know_all_networks_of_a_client_refuses_outside_names(dns, outside):
    dns.update(INTERNAL, OWN, [("node2", task("far", "127.71.1.30", "127.71.7.30"))])
    assert addresses(await ask(("127.71.1.2", outside.port), "example.com", source="127.71.1.30")) == RCODE.REFUSED


# --- restarts --------------------------------------------------------------------------------------------------------


@pytest.fixture
def store(monkeypatch):
    """Stands in for systemd's file descriptor store: name → socket."""
    kept: dict[str, socket.socket] = {}

    def notify(message: str, *sockets: socket.socket) -> None:
        name = dict(line.split("=") for line in message.splitlines())["FDNAME"]
        if sockets:
            kept[name] = sockets[0].dup()
        elif name in kept:
            kept.pop(name).close()

    monkeypatch.setattr(activation, "notify", notify)
    yield kept
    for sock in kept.values():
        sock.close()


async def test_a_query_during_a_restart_is_answered_by_the_next_process(store, dns, outside, monkeypatch):
    await dns.close()
    waiting = asyncio.create_task(ask(("127.71.1.2", outside.port), "web", source="127.71.1.10"))
    await until(lambda: waiting.done() or bool(select.select(store.values(), [], [], 0)[0]))
    passed = {name: sock.dup() for name, sock in store.items()}
    monkeypatch.setattr(activation, "_passed", lambda: passed)
    following = DnsService(port=outside.port, loopback_port=0)
    following.update(NETWORKS[:1], OWN, ROWS)
    await following.open()
    assert addresses(await waiting) == ["127.71.1.10"]
    assert sorted(store) == [f"dns/{kind}/127.71.1.2/{outside.port}" for kind in ("tcp", "udp")]
    await following.close(leave=True)
    assert not store


async def test_the_same_process_listens_again_while_systemd_holds_its_old_sockets(store, dns, outside):
    await dns.close()
    await dns.open()
    assert addresses(await ask(("127.71.1.2", outside.port), "web", source="127.71.1.10")) == ["127.71.1.10"]
    dns.update(NETWORKS, {}, ROWS)
    await until(lambda: not store)
