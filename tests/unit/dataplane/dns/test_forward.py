"""Forwarding to upstream resolvers that answer, refuse, time out or do not exist."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import subprocess

import pytest
from dnslib import RCODE, DNSRecord

from swarm_agent.dataplane.dns import forward
from swarm_agent.dataplane.dns.forward import Forwarder, host_resolvers
from swarm_agent.dataplane.dns.messages import read_question
from swarm_agent.system.resolvers import nameservers, of_engine
from tests.unit.dataplane.dns.sockets import Resolver, saying, silent

FIRST, SECOND, NOBODY = "127.0.54.1", "127.0.54.2", "127.0.54.3"


class Clock:
    def __init__(self) -> None:
        self.now = 1000.0

    def __call__(self) -> float:
        return self.now


@pytest.fixture
async def outside(monkeypatch):
    """outside(first reply, second reply) → (forwarder, its clock, the two resolvers)."""
    monkeypatch.setattr(forward, "DEADLINE", 3.0)
    monkeypatch.setattr(forward, "SHORT_DEADLINE", 0.2)
    monkeypatch.setattr(forward, "FAILOVER", 0.1)
    async with contextlib.AsyncExitStack() as stack:

        async def make(*replies, servers=None):
            resolvers, port, clock = [], 0, Clock()
            for address, reply in zip((FIRST, SECOND), replies, strict=False):
                resolver = Resolver(reply)
                port = await resolver.start(address, port)
                stack.callback(resolver.stop)
                resolvers.append(resolver)
            chosen = servers if servers is not None else [FIRST, SECOND][: len(replies)]
            forwarder = Forwarder(lambda: chosen, port=port or 1, clock=clock)
            stack.push_async_callback(forwarder.close)
            return forwarder, clock, resolvers

        yield make


async def asked(forwarder: Forwarder, name: str = "example.com", *, stream: bool = False, message_id: int = 7):
    """Forward a query. Returns the addresses in the answer, or the rcode."""
    question = DNSRecord.question(name)
    question.header.id = message_id
    data = bytes(question.pack())
    answer = DNSRecord.parse(await forwarder.ask(read_question(data, stream)))
    assert answer.header.id == message_id
    return [str(record.rdata) for record in answer.rr] or answer.header.rcode


@pytest.mark.parametrize("stream", [False, True])
async def test_the_second_resolver_is_not_queried_if_the_first_answers(outside, stream):
    forwarder, _, (first, second) = await outside(saying("192.0.2.1"), saying("192.0.2.2"))
    assert await asked(forwarder, stream=stream) == ["192.0.2.1"]
    assert len(first.heard) == 1 and not second.heard


@pytest.mark.parametrize("stream", [False, True])
async def test_a_silent_absent_or_failing_resolver_causes_failover(outside, stream):
    for first in (silent, saying("192.0.2.1", rcode=RCODE.SERVFAIL), saying("192.0.2.1", rcode=RCODE.REFUSED)):
        forwarder, _, resolvers = await outside(first, saying("192.0.2.2"))
        assert await asked(forwarder, stream=stream) == ["192.0.2.2"]
        for resolver in resolvers:
            resolver.stop()
    forwarder, _, _ = await outside(saying("192.0.2.1"), servers=[NOBODY, FIRST])
    assert await asked(forwarder, stream=stream) == ["192.0.2.1"]


async def test_nxdomain_causes_no_failover(outside):
    forwarder, _, (_, second) = await outside(saying("", rcode=RCODE.NXDOMAIN), saying("192.0.2.2"))
    assert await asked(forwarder) == RCODE.NXDOMAIN
    assert not second.heard


async def test_a_query_fails_at_once_without_a_reachable_resolver(outside):
    forwarder, _, _ = await outside(servers=[])
    assert await asked(forwarder) == RCODE.NXDOMAIN
    forwarder, _, _ = await outside(servers=[NOBODY])
    assert await asked(forwarder) == RCODE.SERVFAIL


async def test_silent_resolvers_cause_servfail_and_then_a_shorter_timeout(outside, monkeypatch):
    forwarder, _, resolvers = await outside(silent, silent)
    loop = asyncio.get_running_loop()
    for number in range(forward.SUSPECT):
        assert await asked(forwarder, f"n{number}.example") == RCODE.SERVFAIL
    began = loop.time()
    assert await asked(forwarder, "late.example") == RCODE.SERVFAIL
    assert loop.time() - began < forward.DEADLINE  # checks which timeout applies, not the speed
    assert forwarder._suspect(FIRST) and forwarder._suspect(SECOND)
    monkeypatch.setattr(forward, "SHORT_DEADLINE", forward.DEADLINE)  # a busy machine needs time for the answer
    for resolver in resolvers:
        resolver.reply = saying("192.0.2.9")
    assert await asked(forwarder, "back.example") == ["192.0.2.9"]
    assert not (forwarder._suspect(FIRST) and forwarder._suspect(SECOND))  # an answer ends the cooldown early


async def test_a_silent_resolver_is_asked_last_for_a_while(outside):
    forwarder, clock, (first, _second) = await outside(silent, saying("192.0.2.2"))
    for number in range(forward.SUSPECT):
        await asked(forwarder, f"n{number}.example")
    heard = len(first.heard)
    assert await asked(forwarder, "x.example") == ["192.0.2.2"]
    assert len(first.heard) == heard
    clock.now += forward.COOLDOWN + 1
    await asked(forwarder, "y.example")
    assert len(first.heard) == heard + 1


async def test_an_answer_is_cached_until_its_ttl_expires(outside):
    forwarder, clock, (first,) = await outside(saying("192.0.2.1", ttl=30))
    await asked(forwarder)
    clock.now += 20
    data = bytes(DNSRecord.question("example.com").pack())
    assert DNSRecord.parse(forwarder.cached(read_question(data, False))).rr[0].ttl == 10
    assert await asked(forwarder, message_id=8) == ["192.0.2.1"]
    assert len(first.heard) == 1
    clock.now += 11
    await asked(forwarder)
    assert len(first.heard) == 2


async def test_failures_are_not_cached(outside):
    forwarder, _, (first,) = await outside(saying("", rcode=RCODE.SERVFAIL))
    await asked(forwarder)
    await asked(forwarder)
    assert len(first.heard) == 2


async def test_identical_queries_share_one_request_that_survives_a_cancelled_client(outside):
    gate = asyncio.Event()
    forwarder, _, (first,) = await outside(silent)

    async def answer_later() -> None:
        await gate.wait()
        first.datagram_received(first.heard[0], first_asker)

    first_asker = None
    original = first.datagram_received

    def remember(data, addr):
        nonlocal first_asker
        first_asker = addr
        original(data, addr)
        first.reply = saying("192.0.2.1")
        gate.set()

    first.datagram_received = remember
    later = asyncio.create_task(answer_later())
    tasks = [asyncio.create_task(asked(forwarder, message_id=number)) for number in range(5)]
    await asyncio.sleep(0)
    tasks[0].cancel()
    assert await asyncio.gather(*tasks[1:]) == [["192.0.2.1"]] * 4
    later.cancel()
    assert tasks[0].cancelled()


async def test_answers_with_a_wrong_id_or_name_are_ignored(outside):
    def forged(data: bytes) -> bytes:
        wrong_id = bytes([data[0] ^ 1]) + data[1:]
        return saying("192.0.2.66")(wrong_id)

    def other_name(data: bytes) -> bytes:
        other = DNSRecord.question("other.example")
        other.header.id = int.from_bytes(data[:2], "big")
        return saying("192.0.2.66")(bytes(other.pack()))

    for wrong in (forged, other_name):
        forwarder, _, resolvers = await outside(wrong, saying("192.0.2.2"))
        assert await asked(forwarder) == ["192.0.2.2"]
        for resolver in resolvers:
            resolver.stop()


async def test_a_link_local_resolver_is_asked_on_its_link():
    """Regression: UDP queries lost the scope of the address, so the kernel refused to send them."""
    scopes = []

    class Recording(socket.socket):
        def connect(self, address):
            scopes.append(address[3:])
            raise ConnectionRefusedError

    assert await asked(Forwarder(lambda: ["fe80::1%lo"], open_socket=Recording)) == RCODE.SERVFAIL
    assert scopes == [(socket.if_nametoindex("lo"),)]


def test_resolv_conf_is_reread_and_our_own_addresses_are_skipped(tmp_path):
    path = tmp_path / "resolv.conf"
    own = {"10.0.1.2"}
    assert host_resolvers(path, own) == []
    path.write_text("# by hand\nsearch lan\nnameserver 10.0.1.2\nnameserver 192.0.2.1 \nnameserver oops\n")
    assert host_resolvers(path, own) == ["192.0.2.1"]
    path.write_text("nameserver 192.0.2.7\nnameserver fe80::1%eth0\nnameserver 192.0.2.7\n")
    assert host_resolvers(path, own) == ["192.0.2.7", "fe80::1%eth0"]
    path.unlink()
    assert host_resolvers(path, own) == []
    assert nameservers("nameserver\n; nameserver 1.1.1.1\n") == []


@pytest.mark.parametrize(
    ("flags", "options", "expected"),
    [
        ([], '{"dns": ["192.0.2.8", "oops", "192.0.2.9"], "debug": true}', ["192.0.2.8", "192.0.2.9"]),
        ([], '{"dns": null}', []),
        ([], "{", []),
        (["--dns", "192.0.2.3", "--dns=192.0.2.4"], "{}", ["192.0.2.3", "192.0.2.4"]),
        (["--config-file", "other.json"], '{"dns": ["192.0.2.8"]}', ["192.0.2.5"]),
    ],
)
def test_the_engines_resolvers_come_from_its_flags_or_its_file(tmp_path, monkeypatch, flags, options, expected):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "daemon.json").write_text(options)
    (tmp_path / "other.json").write_text('{"dns": ["192.0.2.5"]}')
    command = ["sh", "-c", "echo; read line", *flags]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as engine:
        engine.stdout.readline()
        (tmp_path / "pid").write_text(str(engine.pid))
        assert of_engine(tmp_path / "daemon.json", tmp_path / "pid") == expected
