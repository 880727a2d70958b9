"""Messages of transfers between hosts, whatever they carry. The leader permits each transfer with a ticket."""

from __future__ import annotations

import msgspec


class Ticket(msgspec.Struct, frozen=True, array_like=True):
    """The leader's permission for a node to download one thing until `expires` (seconds since the epoch).

    `kind` says what the thing is, and `subject` is its id. Agents that send no kind transfer only images.
    """

    node_id: str
    subject: str
    expires: int
    signature: bytes = b""
    kind: str = "image"


class Source(msgspec.Struct, frozen=True, array_like=True):
    """A host to download from."""

    node_id: str
    hostname: str
    address: str


class AnswerHeader(msgspec.Struct, frozen=True):
    """The header of a response, followed by `size` bytes. If the request failed, `error` says why."""

    size: int = 0
    error: str = ""
