"""DNS packets: another implementation (dnslib) parses our answers, and the server handles any query."""

from __future__ import annotations

import pytest
from dnslib import EDNS0, PTR, QTYPE, RCODE, RR, A, DNSRecord
from hypothesis import given
from hypothesis import strategies as st

from swarm_agent.dataplane.dns import messages
from swarm_agent.dataplane.dns.answers import ZoneView
from swarm_agent.dataplane.dns.forward import Forwarder
from swarm_agent.dataplane.dns.messages import Question, aged, lifetime, make_answer, read_question
from swarm_agent.dataplane.dns.server import Responder
from swarm_agent.dataplane.dns.zones import Directory, build
from swarm_agent.model.network.rows import PortRow
from tests.unit.dataplane.dns.tables import NETWORKS, row

HTTP = (PortRow("tcp", 8080, 80, "ingress", "http"),)
ROWS = [
    *(row("web", slot, f"10.0.1.{10 + slot}", vip="10.0.1.5", ports=HTTP) for slot in (1, 2)),
    *(row("many", slot, f"10.0.1.{100 + slot}") for slot in range(1, 101)),
]
VIEW = ZoneView(build(NETWORKS, [("node1", one) for one in ROWS], Directory()).visible("n1", ""))


def ask(name: str, qtype: str = "A", *, transport: int = 0, edns: int | None = None, seed: int = 0) -> DNSRecord | None:
    """The answer as dnslib parses it, or None if the query would be forwarded."""
    question = DNSRecord.question(name, qtype)
    if edns is not None:
        question.add_ar(EDNS0(udp_len=edns))
    data = bytes(question.pack())
    messages._order.seed(seed)
    packet = Responder(VIEW, Forwarder(list)).answer(data, stream=bool(transport))
    if not isinstance(packet, bytes):
        return None
    read = DNSRecord.parse(packet)
    assert read.header.id == question.header.id and read.header.qr == 1 and read.header.ra == 1
    assert str(read.q.qname).rstrip(".") == name.rstrip(".") and QTYPE[read.q.qtype] == qtype
    limit = 65535 if transport else max(512, min(edns or 512, 1232))
    assert len(packet) <= limit
    return read


def data_of(answer: DNSRecord) -> list[str]:
    return [str(record.rdata) for record in answer.rr]


def test_an_address_answer_is_authoritative_with_a_short_ttl():
    answer = ask("web")
    assert data_of(answer) == ["10.0.1.5"] and answer.header.aa and answer.header.rd
    assert 0 < answer.rr[0].ttl <= 5


def test_letters_keep_their_case_in_the_answer():
    assert data_of(ask("WeB.nEt1")) == ["10.0.1.5"]


def test_an_aaaa_query_for_an_ipv4_name_gets_nodata_not_nxdomain():
    answer = ask("web", "AAAA")
    assert answer.header.rcode == 0 and not answer.rr and QTYPE[answer.auth[0].rtype] == "SOA"
    assert ask("web", "MX").header.rcode == 0


def test_nxdomain_has_a_very_short_ttl():
    answer = ask("77.1.0.10.in-addr.arpa", "PTR")
    assert answer.header.rcode == 3 and answer.auth[0].ttl <= 1


def test_an_unknown_name_is_forwarded():
    assert ask("example.com") is None


def test_ptr_and_srv_records():
    assert data_of(ask("11.1.0.10.in-addr.arpa", "PTR")) == ["web.1.webtask1.net1."]
    answer = ask("_http._tcp.web", "SRV")
    assert data_of(answer) == ["0 1 8080 web.net1."]
    assert [(str(record.rname), str(record.rdata)) for record in answer.ar] == [("web.net1.", "10.0.1.5")]


def test_task_addresses_are_shuffled():
    orders = {tuple(data_of(ask("tasks.web", seed=seed))) for seed in range(20)}
    assert orders == {("10.0.1.11", "10.0.1.12"), ("10.0.1.12", "10.0.1.11")}


@pytest.mark.parametrize(("edns", "count"), [(None, 30), (1232, 74), (65000, 74)])
def test_an_oversized_answer_is_truncated_and_flagged(edns, count):
    first, second = (ask("many", edns=edns, seed=seed) for seed in (1, 2))
    assert first.header.tc and len(first.rr) == count
    assert set(data_of(first)) != set(data_of(second))  # each client gets a different subset
    whole = ask("many", transport=1)
    assert not whole.header.tc and len(whole.rr) == 100


def test_the_answer_has_edns_only_if_the_query_has():
    assert QTYPE[ask("web", edns=4096).ar[0].rtype] == "OPT"
    assert not ask("web").ar


def test_records_of_different_size_never_exceed_the_limit(monkeypatch):
    for limit in range(60, 400, 7):
        monkeypatch.setattr(Question, "limit", limit)
        question = read_question(DNSRecord.question("x.y").pack(), False)
        records = [RR("x.y", QTYPE.PTR, ttl=1, rdata=PTR("n" * size + ".net")) for size in (3, 40, 9, 60, 20)]
        for seed in range(5):
            messages._order.seed(seed)
            packet = make_answer(question, answers=records).packet(b"ab")
            assert len(packet) <= limit
            DNSRecord.parse(packet)


def test_other_classes_opcodes_and_edns_versions_are_rejected():
    plain = bytearray(DNSRecord.question("web").pack())
    chaos, notify, version = bytearray(plain), bytearray(plain), bytearray(plain)
    chaos[-1] = 3
    notify[2] = 4 << 3
    version[11] = 1
    version += b"\0\0\x29\x04\xd0\0\x01\0\0\0\0"
    rcodes = []
    for data in (chaos, notify, version):
        packet = Responder(VIEW).answer(bytes(data), stream=False)
        rcodes.append(packet[3] & 15)
    assert rcodes == [RCODE.REFUSED, RCODE.NOTIMP, 0]  # the third rcode is in the EDNS record
    assert packet[-6] == 1  # the upper bits of BADVERS, 16


def test_a_name_of_more_than_255_bytes_is_a_format_error():
    def rcode(*lengths: int) -> int:
        name = b"".join(bytes([length]) + b"a" * length for length in lengths) + b"\0"
        data = b"id\1\0\0\1" + bytes(6) + name + b"\0\1\0\1"
        return Responder(VIEW).answer(data, stream=False)[3] & 15

    assert rcode(*[63] * 9) == RCODE.FORMERR  # the question alone exceeds the size limit of an answer
    assert rcode(63, 63, 63, 62) == RCODE.FORMERR
    assert rcode(63, 63, 63, 61) == RCODE.REFUSED


def test_an_answer_is_never_answered():
    data = bytearray(DNSRecord.question("web").pack())
    data[2] |= 0x80
    assert Responder(VIEW).answer(bytes(data), stream=False) is None
    assert read_question(b"short", False) is None


@given(st.binary(max_size=80), st.booleans())
def test_arbitrary_bytes_get_a_valid_answer_or_none(data, plausible):
    if plausible and len(data) >= 6:
        data = data[:2] + b"\x01\0\0\x01\0\0\0\0\0\0" + data[2:]
    packet = Responder(VIEW).answer(data, stream=False)
    if packet is not None:
        assert len(packet) <= 1232 and packet[2] & 0x80


@given(st.binary(max_size=120))
def test_arbitrary_upstream_answers_are_parsed_or_rejected(data):
    if lifetime(data):
        assert len(aged(data, 1)) <= len(data)


def test_the_ttls_of_a_cached_answer_decrease():
    question = read_question(DNSRecord.question("x.y").pack(), False)
    records = [RR("x.y", QTYPE.A, ttl=ttl, rdata=A("10.0.0.1")) for ttl in (100, 5)]
    packet = make_answer(question, answers=records[:1], authority=records[1:]).packet(b"ab")
    read = DNSRecord.parse(aged(packet, 7))
    assert (read.rr[0].ttl, read.auth[0].ttl) == (93, 0)
