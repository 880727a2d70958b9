"""Parsing of HTTP request heads and of body framing."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarm_agent.api.http1 import CHUNKED, ProtocolError, RequestHead, body_length, chunk_size, parse_head


def head(text: str) -> bytes:
    return text.replace("\n", "\r\n").encode() + b"\r\n\r\n"


def parse(text: str) -> RequestHead:
    return parse_head(text.encode().decode("latin-1").split("\n"))


def test_a_head_is_parsed() -> None:
    parsed = parse("POST /v1.41/build?t=a HTTP/1.1\nHost: docker\nX-Meta-Thing:  a b \nX-Two: 1\nX-Two: 2")
    assert (parsed.method, parsed.target, parsed.minor) == ("POST", "/v1.41/build?t=a", 1)
    assert parsed.get("x-meta-thing") == "a b"
    assert parsed.tokens("x-two") == {"1", "2"}


@pytest.mark.parametrize(
    ("text", "status"),
    [
        ("GET /x", 400),
        ("GET  /x HTTP/1.1", 400),
        ("GET /x HTTP/1.1 ", 400),
        ("G(T /x HTTP/1.1", 400),
        ("GET /a b HTTP/1.1", 400),
        ("GET /x HTTP/2.0", 505),
        ("PRI * HTTP/2.0", 505),
        ("GET /x HTTP/1.1\nno colon", 400),
        ("GET /x HTTP/1.1\nA: b\n folded", 400),
        ("GET /x HTTP/1.1\nA : b", 400),
        ("GET /x HTTP/1.1\nA: b\0c", 400),
        ("", 400),
    ],
)
def test_malformed_heads_are_refused(text: str, status: int) -> None:
    with pytest.raises(ProtocolError) as caught:
        parse(text)
    assert caught.value.status == status


def test_only_the_connection_header_changes_on_the_way_to_the_engine() -> None:
    text = "GET /x HTTP/1.1\nHost: a\nconnection: keep-alive\nX-Odd:  spaces kept \nKeep-Alive: 5"
    expected = head("GET /x HTTP/1.1\nHost: a\nX-Odd:  spaces kept \nConnection: close")
    assert parse(text).forward() == expected


@pytest.mark.parametrize("connection", ["Upgrade", "keep-alive, upgrade"])
def test_the_engine_closes_the_connection_when_it_refuses_an_upgrade(connection: str) -> None:
    text = f"POST /exec/1/start HTTP/1.1\nConnection: {connection}\nUpgrade: tcp"
    expected = head("POST /exec/1/start HTTP/1.1\nUpgrade: tcp\nConnection: Upgrade, close")
    assert parse(text).forward() == expected


@pytest.mark.parametrize(
    ("text", "keep"),
    [
        ("GET / HTTP/1.1", True),
        ("GET / HTTP/1.1\nConnection: close", False),
        ("GET / HTTP/1.0", False),
        ("GET / HTTP/1.0\nConnection: Keep-Alive", True),
    ],
)
def test_keep_alive_depends_on_version_and_connection_header(text: str, keep: bool) -> None:
    assert parse(text).keep_alive is keep


@pytest.mark.parametrize(
    ("headers", "expected"),
    [
        ("", 0),
        ("Content-Length: 12", 12),
        ("Content-Length: 12\nContent-Length: 12", 12),
        ("Transfer-Encoding: Chunked", CHUNKED),
    ],
)
def test_body_framing_is_read_from_the_headers(headers: str, expected: int) -> None:
    assert body_length(parse(f"POST / HTTP/1.1\n{headers}".strip())) == expected


@pytest.mark.parametrize(
    "headers",
    [
        "Content-Length: 1\nContent-Length: 2",
        "Content-Length: 1\nTransfer-Encoding: chunked",
        "Transfer-Encoding: gzip, chunked",
        "Transfer-Encoding: chunked\nTransfer-Encoding: chunked",
        "Content-Length: -1",
        "Content-Length: +1",
        "Content-Length: 1_0",
        "Content-Length: ٣",
        "Content-Length: 9999999999999999999",
    ],
)
def test_ambiguous_or_invalid_framing_is_rejected(headers: str) -> None:
    with pytest.raises(ProtocolError):
        body_length(parse(f"POST / HTTP/1.1\n{headers}"))


def test_chunk_sizes() -> None:
    assert [chunk_size(line) for line in (b"0", b"fF", b"10;name=value", b"a ")] == [0, 255, 16, 10]
    for line in (b"", b"-1", b"0x1", b"g", b"1" * 17):
        with pytest.raises(ProtocolError):
            chunk_size(line)


@given(st.binary(max_size=300))
def test_the_parser_raises_only_protocol_errors(data: bytes) -> None:
    try:
        body_length(parse_head(data.decode("latin-1").split("\r\n")))
    except ProtocolError:
        pass
