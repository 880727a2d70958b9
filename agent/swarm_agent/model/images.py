"""Messages of image sharing. A host asks the leader where an image is, and gets it from another host with a ticket."""

from __future__ import annotations

import msgspec

from .transfers import Source, Ticket

SHARING = "swarm.images"
"""The cluster label that controls image sharing. "off" disables it."""


class ImageRequest(msgspec.Struct, frozen=True, kw_only=True):
    """Body of POST /v1/image. `reference`: the image as the engine would pull it. `failures`: why hosts could not send
    it, by node id. `everywhere`: ask all hosts, not only managers. `done`: the host has it, or has given up (`error`).
    """

    reference: str
    failures: dict[str, str] = {}
    everywhere: bool = False
    done: bool = False
    error: str = ""


class ImageOffer(msgspec.Struct, frozen=True):
    """The hosts that have an image. `exact`: the request gave the image's id, so no registry has to resolve it."""

    ticket: Ticket | None = None  # None: no host has it
    exact: bool = False
    sources: list[Source] = []  # the best first
    reason: str = ""  # why there is no ticket, for display
