"""The requests with which a host gets an image from another (transfers/connection.py). Blocking: use threads."""

from __future__ import annotations

import ssl
from collections.abc import Iterator
from typing import Protocol

import msgspec

from swarm_agent.model.transfers import Ticket
from swarm_agent.system.engine import EngineRefusal
from swarm_agent.transfers.connection import TransferClient, TransferKind, TransferRequest
from swarm_agent.transfers.tickets import SourceError

from .contents import Contents, check

GREETING = b"swarm-images-tls1"
MAX_CONTENTS = 16 * 1024 * 1024  # bytes; the contents of an image are sent as one answer


class LayerRequest(TransferRequest, frozen=True):
    """A request for a layer from `offset` on, or for the image's contents if `digest` is empty."""

    digest: str = ""
    offset: int = 0


IMAGES = TransferKind("image", GREETING, LayerRequest)


class ImageUnavailable(EngineRefusal):
    """This host cannot get the image. The message says why."""

    def __init__(self, reason: str) -> None:
        super().__init__(404, reason)


class LayerSource(Protocol):
    """Another host (`LayerClient`), or files on this one."""

    def contents(self) -> bytes: ...

    def layer(self, digest: str, offset: int, size: int) -> Iterator[memoryview]: ...

    def close(self) -> None: ...


def contents_from(source: LayerSource, image: str) -> Contents:
    """The verified contents of the image with this id. Raises OSError and SourceError."""
    data = source.contents()
    try:
        check(image, contents := msgspec.json.decode(data, type=Contents))
    except (ValueError, RecursionError) as error:  # msgspec's errors, too
        raise SourceError(f"the source host sent an invalid image: {error}") from error
    return contents


class LayerClient:
    """A connection to a host that has an image. All methods raise OSError and SourceError."""

    def __init__(self, address: tuple[str, int], context: ssl.SSLContext, ticket: Ticket) -> None:
        self._client = TransferClient(IMAGES, address, context)
        self._ticket = ticket

    def close(self) -> None:
        self._client.close()

    def contents(self) -> bytes:
        """The encoded contents of the image."""
        return b"".join(map(bytes, self._client.ask(LayerRequest(self._ticket), range(MAX_CONTENTS + 1))))

    def layer(self, digest: str, offset: int, size: int) -> Iterator[memoryview]:
        """The bytes of a layer of this size from `offset` on. Each chunk is valid until the next one."""
        left = size - offset
        return self._client.ask(LayerRequest(self._ticket, digest, offset), range(left, left + 1))
