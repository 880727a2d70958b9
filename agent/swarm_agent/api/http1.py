"""Minimal HTTP/1.1 for the front door: reading a request's head and body.

The engine gets a request unchanged, except for `close` in its Connection header (`RequestHead.forward`). The client
then opens a new connection for its next request, so the front door sees every request first.

Both parsers must agree on where a request ends (RFC 9112 §6.3, §11.2). So a request with both Content-Length and
Transfer-Encoding, or with two different lengths, is rejected.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator, Callable
from http import HTTPStatus

import msgspec

from swarm_agent.model import limits
from swarm_agent.model.errors import StatusError

MAX_HEAD = limits.REQUEST_HEAD.most
"""Maximum bytes in a request head. `docker build` sends the credentials of all registries in one header."""

MAX_BODY = limits.REQUEST_BODY.most
"""Maximum bytes in a body that we parse. The largest config is 1.4 MB in base64; a log entry holds 1.5 MiB."""

PIECE = 256 * 1024  # bytes of a body that are read at once
MAX_CHUNK_LINE = 4096
CHUNKED = -1  # in place of a body's length

_REASONS = {status.value: status.phrase for status in HTTPStatus}

_TOKEN = r"[!#$%&'*+\-.^_`|~0-9A-Za-z]+"
_REQUEST_LINE = re.compile(rf"({_TOKEN}) ([\x21-\x7e\x80-\xff]+) HTTP/([0-9])\.([0-9])")
_HEADER = re.compile(rf"({_TOKEN}):([^\r\n\0]*)")
_HEX = re.compile(rb"[0-9a-fA-F]{1,15}")


class ProtocolError(StatusError):
    """The request is not acceptable HTTP. The client gets `status`, and the connection is closed."""


class RequestHead(msgspec.Struct, frozen=True):
    """A request's head. `headers`: lower-case names, each with its values in order."""

    method: str
    target: str
    minor: int  # of HTTP/1.x
    headers: dict[str, list[str]]
    lines: list[str]  # the header lines as received

    def get(self, name: str) -> str:
        """The first header of this name (lower case), or an empty string."""
        return self.headers[name][0] if name in self.headers else ""

    def tokens(self, name: str) -> set[str]:
        """The comma-separated words of all headers of this name, in lower case."""
        return {word.strip().lower() for value in self.headers.get(name, ()) for word in value.split(",")}

    @property
    def is_upgrade(self) -> bool:
        """The client wants to switch protocols after this request (attach, exec, BuildKit)."""
        return "upgrade" in self.tokens("connection") and bool(self.get("upgrade"))

    @property
    def keep_alive(self) -> bool:
        """The client expects the connection to stay open after the response."""
        tokens = self.tokens("connection")
        return "keep-alive" in tokens if self.minor == 0 else "close" not in tokens

    @property
    def expects_continue(self) -> bool:
        return self.minor > 0 and "100-continue" in self.tokens("expect")

    def forward(self) -> bytes:
        """The head to send to the engine. It makes the engine close after its response, unless it upgrades."""
        kept = [line for line in self.lines if not line.lower().startswith(("connection:", "keep-alive:"))]
        connection = "Connection: Upgrade, close" if self.is_upgrade else "Connection: close"
        lines = [f"{self.method} {self.target} HTTP/1.{self.minor}", *kept, connection, "", ""]
        return "\r\n".join(lines).encode("latin-1")


def parse_head(lines: list[str]) -> RequestHead:
    """Parse a request line and the header lines after it. Raises ProtocolError."""
    match = _REQUEST_LINE.fullmatch(lines[0])
    if match is None:
        raise ProtocolError(400, "malformed request line")
    method, target, major, minor = match.groups()
    if major != "1":
        raise ProtocolError(505, "only HTTP/1.0 and HTTP/1.1 are supported")
    headers: dict[str, list[str]] = {}
    for line in lines[1:]:
        header = _HEADER.fullmatch(line)  # also refuses folded lines, and white space before the colon
        if header is None:
            raise ProtocolError(400, "malformed header line")
        headers.setdefault(header[1].lower(), []).append(header[2].strip(" \t"))
    return RequestHead(method, target, int(minor), headers, lines[1:])


def body_length(head: RequestHead) -> int:
    """The length of the request's body, or CHUNKED. Raises ProtocolError if that is ambiguous."""
    encodings = head.headers.get("transfer-encoding")
    lengths = set(head.headers.get("content-length", ()))
    if encodings:
        if lengths:
            raise ProtocolError(400, "a request must not have both Content-Length and Transfer-Encoding")
        if ",".join(encodings).strip().lower() != "chunked":
            raise ProtocolError(501, "unsupported transfer encoding")
        return CHUNKED
    if len(lengths) > 1:
        raise ProtocolError(400, "contradicting Content-Length headers")
    text = lengths.pop() if lengths else "0"
    if not text.isascii() or not text.isdecimal() or len(text) > 18:
        raise ProtocolError(400, "malformed Content-Length")
    return int(text)


def chunk_size(line: bytes) -> int:
    """The size in a chunk's first line, without its CRLF; extensions are ignored. Raises ProtocolError."""
    text = line.partition(b";")[0].strip(b" \t")
    if not _HEX.fullmatch(text):
        raise ProtocolError(400, "malformed chunk")
    return int(text, 16)


async def read_head(reader: asyncio.StreamReader) -> RequestHead | None:
    """The next request's head; None when the client has closed. Raises ProtocolError.

    Lines may end with LF alone (RFC 9112 §2.2), as when typed into netcat. The engine accepts that too.
    """
    lines: list[str] = []
    left = MAX_HEAD
    while True:
        try:
            line = await reader.readuntil(b"\n")
        except asyncio.LimitOverrunError:
            left = 0
        except asyncio.IncompleteReadError as error:
            if lines or error.partial.strip(b"\r"):
                raise ProtocolError(400, "the request headers are incomplete") from None
            return None
        else:
            left -= len(line)
        if left <= 0:
            raise ProtocolError(431, f"the request's head is larger than {MAX_HEAD} bytes")
        line = line[:-1].removesuffix(b"\r")
        if line:
            lines.append(line.decode("latin-1"))
        elif lines:  # empty lines before a request are allowed
            return parse_head(lines)


async def read_body(head: RequestHead, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> bytes:
    """The request's whole body. Raises ProtocolError when it is too large, malformed or cut off."""
    return b"".join([piece async for piece in body_pieces(head, reader, writer, _check_size)])


async def body_pieces(
    head: RequestHead,
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
    check: Callable[[int], None] = lambda size: None,
) -> AsyncIterator[bytes]:
    """The request's body as it arrives. `check` gets each announced size of the whole. Raises ProtocolError."""
    length, total = body_length(head), 0
    check(length)
    if head.expects_continue and length:
        writer.write(b"HTTP/1.1 100 Continue\r\n\r\n")
    try:
        while size := chunk_size(await _line(reader)) if length == CHUNKED else length - total:
            check(total := total + size)
            for start in range(0, size, PIECE):
                yield await reader.readexactly(min(PIECE, size - start))
            if length == CHUNKED and await reader.readexactly(2) != b"\r\n":
                raise ProtocolError(400, "malformed chunk")
        while length == CHUNKED and await _line(reader):
            pass  # trailers
    except asyncio.IncompleteReadError:
        raise ProtocolError(400, "the request body is incomplete") from None


async def _line(reader: asyncio.StreamReader) -> bytes:
    try:
        line = await reader.readuntil(b"\r\n")
    except asyncio.LimitOverrunError:
        raise ProtocolError(400, "malformed chunk") from None
    if len(line) > MAX_CHUNK_LINE:
        raise ProtocolError(400, "malformed chunk")
    return line[:-2]


def _check_size(size: int) -> None:
    if size > MAX_BODY:
        raise ProtocolError(413, f"the request's body is larger than {MAX_BODY} bytes")


def response_head(status: int, headers: dict[str, str]) -> bytes:
    """Serialize a response's head. Headers are sorted by name."""
    fields = "".join([f"{name}: {headers[name]}\r\n" for name in sorted(headers)])
    return f"HTTP/1.1 {status} {_REASONS.get(status, 'Status')}\r\n{fields}\r\n".encode("latin-1", "replace")
