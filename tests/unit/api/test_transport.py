"""Unusual but valid HTTP requests from real clients. Most tests send the same bytes to a real Docker Swarm."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
import subprocess
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from uuid import uuid4

import pytest

from tests.support.private_engine import IMAGE, root_filesystem
from tests.unit.api.kit import Door, open_door

NEXT = b"GET /v1.41/configs HTTP/1.1\r\nHost: x\r\n\r\n"
UPGRADE = b"Host: x\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n"


def post(path: str, body: bytes, headers: bytes = b"Host: x\r\n") -> bytes:
    head = f"POST {path} HTTP/1.1\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\n"
    return head.encode() + headers + b"\r\n" + body


@dataclass
class Received:
    """What a server has sent so far, and whether it has closed the connection."""

    answer: bytes = b""
    closed: bool = False

    @property
    def outcome(self) -> tuple[list[int], bool]:
        return [int(status) for status in re.findall(rb"HTTP/1\.[01] (\d+) ", self.answer)], self.closed

    async def collect(self, reader: asyncio.StreamReader) -> None:
        while data := await reader.read(65536):
            self.answer += data
        self.closed = True


async def send_to_both(real_path: Path, our_path: Path, *parts: bytes, end: bool = False) -> tuple[Received, Received]:
    """Send the parts to both servers, one part after the other, and return what each server sent back."""
    real, ours = Received(), Received()
    readers, writers = zip(*[await asyncio.open_unix_connection(path) for path in (real_path, our_path)], strict=True)
    reading = asyncio.gather(real.collect(readers[0]), ours.collect(readers[1]))
    for number, part in enumerate(parts):
        if number:
            await asyncio.wait([reading], timeout=0.1)
        for writer in writers:
            writer.write(part)
    if end:
        for writer in writers:
            writer.write_eof()
    await asyncio.wait([reading], timeout=0.5)  # time for an extra response or a close to show
    with contextlib.suppress(TimeoutError):  # the caller reports the difference
        async with asyncio.timeout(30):  # on a busy machine, either server may be late
            while not reading.done() and not (ours.answer and ours.outcome == real.outcome):
                await asyncio.wait([reading], timeout=0.02)
    if reading.done():
        reading.result()
    reading.cancel()
    await asyncio.gather(reading, return_exceptions=True)
    for writer in writers:
        writer.close()
    return real, ours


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
    real, ours = await send_to_both(real_swarm, swarm.path, *WIRE[case])
    assert ours.answer and ours.outcome == real.outcome
    kept = re.compile(rb"^connection: (keep-alive|close)", re.IGNORECASE | re.MULTILINE)
    if b"HTTP/1.0" not in WIRE[case][0] or not ours.closed:  # HTTP/1.0 closes without a header
        assert kept.findall(ours.answer) == kept.findall(real.answer)


@pytest.mark.parametrize("case", ENDED)
async def test_a_half_closed_client_is_handled_as_in_swarm(case: str, real_swarm: Path, swarm: Door) -> None:
    real, ours = await send_to_both(real_swarm, swarm.path, ENDED[case], end=True)
    assert ours.outcome == real.outcome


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
    reader, writer = await asyncio.open_unix_connection(str(before_engine.path))
    writer.write(post("/exec/nope/start", b"{}", UPGRADE))
    async with asyncio.timeout(30):
        head = await reader.readuntil(b"\r\n\r\n")
        writer.write(NEXT)
        body = await reader.read()  # returns when the connection is closed
    writer.close()
    assert head.startswith(b"HTTP/1.1 404 ") and b"HTTP/1." not in body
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
