"""The images that the cluster needs, and the spare copies of those that no registry has.

The leader has an `ImageRecord` for each needed image and names its *storage hosts*. Each stores a *spare*: the image as
files outside the engine, where no prune reaches it. Hosts get `ImageOrders` and answer with an `ImageReport`.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from typing import ClassVar

import msgspec

from swarm_agent.model.message import SessionMessage
from swarm_agent.model.objects import Stored
from swarm_client.rules.preview_names import SEPARATOR

SPARES = 2
LOCAL, REGISTRY = "local", "registry"


def key_of(name: str) -> str:
    """The key of a normalized reference or an image id. All references with one digest share it. It is a hash, so a
    worker can recognize its own images in the list of needed ones, and gets no names of others."""
    return hashlib.sha256(name.rpartition("@")[2].encode()).hexdigest()[:20]


def stamp_of(keys: Iterable[str]) -> str:
    """Identifies a list of needed images."""
    return key_of(" ".join(sorted(keys)))


class ImageRecord(Stored, frozen=True):
    """A needed image, under its key. The fields after `origin` are set only for a local one."""

    KIND: ClassVar[str] = "image"

    reference: str = ""
    checked: bool = False  # a manager has it, or all managers have looked for it
    origin: str = ""  # LOCAL or REGISTRY; "" while no host has had it
    image: str = ""  # its id; "" while only one worker says what its name means
    architecture: str = ""
    built: int = 0  # seconds since the epoch
    engines: list[str] = []  # some nodes whose engines have it
    keepers: list[str] = []  # the nodes that must have a spare
    spares: list[str] = []  # those of them that have one
    errors: dict[str, str] = {}  # why the others have none


class ImageOrders(SessionMessage, frozen=True, tag="image-orders"):
    """`needed`: the keys of all records. `keep`: the spares that this host must have, as image id → reference."""

    needed: list[str] = []
    keep: dict[str, str] = {}
    previewed: list[str] = []  # the keys of the build repositories of projects with previews
    previews: list[str] = []  # and those of their present previews

    def is_abandoned(self, repository: str) -> bool:
        """Return whether a repository has the builds of a preview that no longer exists."""
        project, separator, _ = repository.partition(SEPARATOR)
        return bool(separator) and key_of(project) in self.previewed and key_of(repository) not in self.previews


class ObservedImage(msgspec.Struct, frozen=True):
    """A needed image in a host's engine. `origin` is "" if the host cannot tell."""

    image: str
    origin: str = ""
    architecture: str = ""
    built: int = 0


class ImageReport(SessionMessage, frozen=True, tag="image-report"):
    """`stamp`: of the orders that it answers. `found`: by key; None while the engine does not answer. `spares` and
    `errors`: by image id."""

    stamp: str = ""
    found: dict[str, ObservedImage] | None = None
    spares: frozenset[str] = frozenset()
    errors: dict[str, str] = {}
