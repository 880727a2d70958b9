"""Streaming responses of the API: logs, and the two-way stream of a container."""

from __future__ import annotations

import contextlib
import http.client
import json
import socket
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from urllib.parse import urlencode

from ..api.answers import Json
from ..api.client import UnixConnection
from ..api.errors import ClientError, parse_refusal
from .connection import TIMEOUT

PIECE = 64 * 1024
STDOUT, STDERR, SYSTEM = 1, 2, 3
_HEADER = struct.Struct(">BxxxL")


@dataclass
class Stream:
    """A streaming response. After a connection upgrade, writes to `sock` reach the container."""

    sock: socket.socket
    response: http.client.HTTPResponse

    def read_frames(self, tty: bool) -> Iterator[tuple[int, bytes]]:
        """Yield the data with its stream's number. A terminal has only one stream. Raises ClientError if cut off."""
        reader = self.response.fp if self.response.status == 101 else self.response
        try:
            while tty and (data := reader.read1(PIECE)):
                yield STDOUT, data
            while not tty and (header := reader.read(_HEADER.size)):
                number, length = _HEADER.unpack(header)
                if len(data := reader.read(length)) < length:
                    raise http.client.IncompleteRead(data)
                yield number, data
        except ConnectionResetError:  # the other side has closed with input unread
            if self.response.status != 101:
                raise ClientError("the connection was lost") from None
        except (OSError, struct.error, http.client.HTTPException):
            raise ClientError("the connection was lost") from None

    def close(self) -> None:
        """Close the socket, and wake any thread that reads or writes it."""
        with contextlib.suppress(OSError):
            self.sock.shutdown(socket.SHUT_RDWR)
        self.sock.close()


def open_stream(path: str, method: str, target: str, body: Json | None = None, **query: object) -> Stream:
    """Send a request and return its stream. With a `body`, the connection is upgraded. Raises ClientError."""
    connection = UnixConnection(path, TIMEOUT)
    headers = (
        {"Connection": "Upgrade", "Upgrade": "tcp", "Content-Type": "application/json"} if body is not None else {}
    )
    try:
        connection.request(method, f"{target}?{urlencode(query)}", json.dumps(body).encode() if body else None, headers)
        sock, response = connection.sock, http.client.HTTPResponse(connection.sock, method=method)
        response.begin()
        if response.status >= 400:
            with contextlib.closing(connection):
                raise parse_refusal(f"{method} {target}", response.status, response.read())
    except (OSError, http.client.HTTPException) as error:
        connection.close()
        raise ClientError(f"the connection was lost: {error}") from None
    sock.settimeout(None)
    return Stream(sock, response)
