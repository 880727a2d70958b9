"""The row that each host gossips about its paths. It changes only with a verdict, an MTU or a router's health."""

from __future__ import annotations

import enum
from typing import Annotated

import msgspec

TABLE, KEY = "path", "host"
MAX_VERDICTS = 500  # in one row; they fit gossip's limit for a value

Size = Annotated[int, msgspec.Meta(ge=0, le=65535)]


class PathKind(enum.StrEnum):
    """A way to another host. Networks that use the mesh's UDP port need no test of their own."""

    MESH = "mesh"
    NETWORK = "network"  # the networks that are encrypted while the mesh is not, or the reverse


class PathCause(enum.StrEnum):
    LINK = "link"  # nothing arrives
    PORT = "port"  # TCP arrives, but not the tunnel's UDP
    SIZE = "size"  # small packets arrive through the tunnel, but not large ones


class PathVerdict(msgspec.Struct, frozen=True, array_like=True):
    """A path whose probes get no answer."""

    peer: str
    tunnel: PathKind
    cause: PathCause
    hears: bool = False  # such probes arrive from the peer, so only the way there is broken
    certain: bool = False  # the peer runs and knows this host, so the path is to blame


class RouterHealth(msgspec.Struct, frozen=True, array_like=True):
    """Of a router that serves and is not leaving."""

    lost: int = 0  # routed services of which it reaches no task
    floating: str = ""  # the floating address that it can hold


class PathRow(msgspec.Struct, frozen=True, array_like=True):
    hostname: Annotated[str, msgspec.Meta(max_length=64)] = ""
    sizes: dict[PathKind, Size] = {}  # the largest packet of each tunnel in which the host answers
    verdicts: Annotated[tuple[PathVerdict, ...], msgspec.Meta(max_length=MAX_VERDICTS)] = ()
    router: RouterHealth | None = None


_decode = msgspec.msgpack.Decoder(PathRow).decode


def decode_row(value: bytes) -> PathRow:
    """An unreadable row counts as that of an agent which tests no paths."""
    try:
        return _decode(value)
    except (msgspec.MsgspecError, UnicodeDecodeError):
        return PathRow()
