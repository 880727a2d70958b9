"""Unusual but valid HTTP requests from real clients. Most tests send the same bytes to a real Docker Swarm."""

from __future__ import annotations

import asyncio
import json
import re
import subprocess
from collections.abc import AsyncIterator
from pathlib import Path
from uuid import uuid4

import pytest

from tests.lab.private_engine import IMAGE, root_filesystem
from tests.unit.api.kit import Door, open_door

NEXT = b"GET /v1.41/configs HTTP/1.1\r\nHost: x\r\n\r\n"
UPGRADE = b"Host: x\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n"


def post(path: str, body: bytes, headers: bytes = b"Host: x\r\n") -> bytes:
    head = f"POST {path} HTTP/1.1\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\n"
    return head.encode() + headers + b"\r\n" + body


async def send(socket: Path, *parts: bytes, end: bool = False) -> tuple[bytes, bool]:
    """Send the parts one after the other. Return the response, and whether the server closed the connection."""
    reader, writer = await asyncio.open_unix_connection(str(socket))
    answer, closed = b"", False

    async def listen(seconds: float) -> None:
        nonlocal answer, closed
        try:
            async with asyncio.timeout(seconds):
                while data := await reader.read(65536):
                    answer += data
            closed = True
        except TimeoutError:
            pass

    for part in parts[:-1]:
        writer.write(part)
        await listen(0.1)
    writer.write(parts[-1])
    if end:
        writer.write_eof()
    await listen(0.5)
    writer.close()
    return answer, closed


def statuses(answer: bytes) -> list[int]:
    return [int(status) for status in re.findall(rb"HTTP/1\.[01] (\d+) ", answer)]


# --- cluster calls, compared with a real Swarm -----------------------------------------------------------------------

SECRET = b'{"Name":"%s","Data":"aGk="}'
CHUNKED = (
    b"POST /secrets/create HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n"
)
WAITS = b"Host: x\r\nExpect: 100-continue\r\n"
WIRE: dict[str, tuple[bytes, ...]] = {
    "a body where none is needed": (b"GET /services HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\nhello" + NEXT,),
    "a chunked body where none is needed": (
        b"GET /nodes HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n" + NEXT,
    ),
    "a chunked body": (CHUNKED + b"\r\n1a\r\n" + SECRET % b"c" + b"\r\n0\r\n\r\n" + NEXT,),
    "a body that waits for leave": (post("/secrets/create", b"", WAITS).replace(b": 0", b": 26"), SECRET % b"w", NEXT),
    "a body that does not wait for leave": (post("/secrets/create", SECRET % b"n", WAITS) + NEXT,),
    "leave to send no body": (b"GET /services HTTP/1.1\r\n" + WAITS + b"\r\n" + NEXT,),
    "head and body in two writes": (post("/secrets/create", SECRET % b"t")[:-26], SECRET % b"t", NEXT),
    "three at once, of which one fails": (NEXT + b"GET /services/nope HTTP/1.1\r\nHost: x\r\n\r\n" + NEXT,),
    "after a refusal": (post("/secrets/create", b"{") + NEXT,),
    "after a version that is too old": (post("/v1.2/services/create", b"x" * 1000) + NEXT,),
    "connection: close": (b"GET /services HTTP/1.1\r\nHost: x\r\nconnection: Close\r\n\r\n" + NEXT,),
    "HTTP/1.0": (b"GET /services HTTP/1.0\r\n\r\n",),
    "HTTP/1.0 that stays": (b"GET /services HTTP/1.0\r\nConnection: keep-alive\r\n\r\n", NEXT),
    "HTTP/1.0 that stays after an error": (b"GET /services/no-such HTTP/1.0\r\nConnection: Keep-Alive\r\n\r\n", NEXT),
    "HEAD": (b"HEAD /_ping HTTP/1.1\r\nHost: x\r\n\r\n" + NEXT,),
    "lines that end with LF": (b"GET /services HTTP/1.1\nHost: x\n\n" + NEXT,),
    "an upgrade that nobody needs": (b"GET /services HTTP/1.1\r\n" + UPGRADE + b"\r\n" + NEXT,),
    "an upgrade to HTTP/2": (b"GET /services HTTP/1.1\r\n" + UPGRADE.replace(b"tcp", b"h2c") + b"\r\n" + NEXT,),
}
ENDED: dict[str, bytes] = {
    "a whole request": b"GET /services HTTP/1.1\r\nHost: x\r\n\r\n",
    "two requests": NEXT + NEXT,
    "half a head": b"GET /serv",
    "half a body": post("/secrets/create", SECRET % b"h")[:-5],
}


@pytest.mark.parametrize("case", WIRE)
async def test_raw_requests_are_handled_as_in_swarm(case: str, real_swarm: Path, swarm: Door) -> None:
    (real, real_closed), (ours, our_closed) = await asyncio.gather(
        send(real_swarm, *WIRE[case]), send(swarm.path, *WIRE[case])
    )
    assert (statuses(ours), our_closed) == (statuses(real), real_closed)
    kept = re.compile(rb"^connection: (keep-alive|close)", re.IGNORECASE | re.MULTILINE)
    if b"HTTP/1.0" not in WIRE[case][0] or not our_closed:  # HTTP/1.0 closes without a header
        assert kept.findall(ours) == kept.findall(real)


@pytest.mark.parametrize("case", ENDED)
async def test_a_half_closed_client_is_handled_as_in_swarm(case: str, real_swarm: Path, swarm: Door) -> None:
    real, ours = await asyncio.gather(send(real_swarm, ENDED[case], end=True), send(swarm.path, ENDED[case], end=True))
    assert (statuses(ours[0]), ours[1]) == (statuses(real[0]), real[1])


async def test_a_stream_continues_when_the_client_sends_more_or_half_closes(swarm: Door) -> None:
    reader, writer = await asyncio.open_unix_connection(str(swarm.path))
    writer.write(b"GET /events HTTP/1.1\r\nHost: x\r\n\r\n")
    await reader.readuntil(b"\r\n\r\n")
    for number, step in enumerate((lambda: writer.write(NEXT), writer.write_eof)):
        step()
        assert (await swarm.call("POST", "/secrets/create", {"Name": f"s{number}", "Data": "aGk="}))[0] == 201
        async with asyncio.timeout(10):
            await reader.readuntil(f'"name":"s{number}"'.encode())
    writer.close()


# --- engine calls ----------------------------------------------------------------------------------------------------


def docker(socket: Path, *arguments: str, stdin: bytes = b"") -> str:
    done = subprocess.run(["docker", "--host", f"unix://{socket}", *arguments], input=stdin, capture_output=True)
    assert done.returncode == 0, done.stderr.decode()
    return done.stdout.decode().strip()


@pytest.fixture
async def before_engine(real_swarm: Path, tmp_path: Path) -> AsyncIterator[Door]:
    """Our front door, with a real engine behind it that has a small image."""
    if not docker(real_swarm, "images", "--quiet", IMAGE):
        docker(real_swarm, "import", "-", IMAGE, stdin=root_filesystem())
    async with open_door(tmp_path, real_swarm) as door:
        yield door


OPTIONS = b'{"stream":true,"stdin":true,"stdout":true}'


async def test_attach_options_in_the_body_do_not_reach_stdin(before_engine: Door, real_swarm: Path) -> None:
    """dockerode sends the options in the body. The engine hijacks the connection without reading the body."""
    container = docker(real_swarm, "run", "--detach", "--interactive", "--network=none", IMAGE, "cat")
    path = f"/containers/{container}/attach?stream=1&stdin=1&stdout=1"
    whole = post(path, OPTIONS, UPGRADE)
    chunked = post(path, b"", UPGRADE).replace(b"Content-Length: 0", b"Transfer-Encoding: chunked")
    try:
        for parts in [
            *[(whole,)] * 10,
            (whole[: -len(OPTIONS)], whole[-len(OPTIONS) :]),
            *[(chunked + b"%x\r\n%s\r\n0\r\n\r\n" % (len(OPTIONS), OPTIONS),)] * 10,
        ]:
            reader, writer = await asyncio.open_unix_connection(str(before_engine.path))
            for part in parts:
                writer.write(part)
                await asyncio.sleep(0.02)
            assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 101 ")
            writer.write(b"typed\n")
            assert await reader.readexactly(14) == b"\1\0\0\0\0\0\0\6typed\n"
            writer.close()
    finally:
        docker(real_swarm, "rm", "--force", container)


async def test_a_refused_upgrade_closes_the_connection(before_engine: Door) -> None:
    """Otherwise the next request on this connection would go to the engine, which does not know this cluster."""
    answer, closed = await send(before_engine.path, post("/exec/nope/start", b"{}", UPGRADE), NEXT)
    assert statuses(answer) == [404] and closed
    head, _, body = answer.partition(b"\r\n\r\n")
    assert b"Connection: close" in head and json.loads(body)["message"].startswith("No such exec instance")


@pytest.mark.parametrize("framing", [b"", b"Transfer-Encoding: chunked\r\n"])
async def test_a_build_session_speaks_http2_from_its_first_byte(before_engine: Door, framing: bytes) -> None:
    """JavaScript clients send an empty chunked body. Its final chunk must not reach the session."""
    for _ in range(5):
        names = f"X-Docker-Expose-Session-Uuid: {uuid4()}\r\nX-Docker-Expose-Session-Name: n\r\n".encode()
        head = b"POST /session HTTP/1.1\r\n" + UPGRADE.replace(b"tcp", b"h2c") + names + framing + b"\r\n"
        reader, writer = await asyncio.open_unix_connection(str(before_engine.path))
        writer.write(head + (b"0\r\n\r\n" if framing else b""))
        async with asyncio.timeout(10):
            assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 101 ")
            await reader.readuntil(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
            writer.write(b"\0\0\0\4\0\0\0\0\0")  # our settings
            await reader.readuntil(b"\0\0\0\4\1\0\0\0\0")  # the engine's acknowledgement
        writer.close()
