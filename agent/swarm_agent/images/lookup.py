"""Resolves an image reference to an image of the engine.

A service's image is pinned when it is declared: "app:1@sha256:…". The digest is that of a registry, or the id of an
image that was built on the cluster. Engines find the first by the whole reference, and the second by the digest alone.
"""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from swarm_agent.engine import EngineHttp, EngineRefusal
from swarm_agent.model.images import ImageOffer

from .references import digest_in


class ImageInfo(msgspec.Struct, frozen=True, rename="pascal"):
    """GET /images/NAME/json. `size` is bytes."""

    id: str
    repo_tags: list[str] | None = None
    repo_digests: list[str] | None = None
    size: int = 0
    created: str | int = ""  # a timestamp; in image lists, seconds since the epoch
    architecture: str = ""
    os: str = ""


async def find(engine: EngineHttp, reference: str) -> ImageInfo | None:
    """The image that the reference resolves to, or None. Raises EngineError."""
    for name in filter(None, (digest_in(reference), reference)):
        try:
            return await engine.get(ImageInfo, f"/images/{name}/json")
        except EngineRefusal as error:
            if error.status not in (400, 404):
                raise
    return None


def name_for(info: ImageInfo, reference: str) -> str:
    """A name that identifies exactly this image and, if possible, makes `docker ps` show the declared name."""
    name, _, digest = reference.partition("@")
    of_registry = digest != info.id and any(one.endswith(digest) for one in info.repo_digests or ())
    if not digest or of_registry:
        return reference
    tags = info.repo_tags or []
    repository = name.rpartition(":")[0] or name
    return next((tag for tag in (name, *tags) if tag in tags and tag.startswith(f"{repository}:")), info.id)


class OwnImages:
    """The images of this host's engine alone. `ImageSharing` adds those of other hosts."""

    def __init__(self, engine: EngineHttp) -> None:
        self._engine = engine

    async def present(self, reference: str) -> str:
        """The name of the image on this host, to create a container from; "" when it is not here. Raises
        EngineError."""
        info = await find(self._engine, reference)
        return name_for(info, reference) if info is not None else ""

    async def offer(self, reference: str, *, everywhere: bool = False) -> ImageOffer:
        """Find the hosts that have the image. With `everywhere`, ask all hosts, not only managers."""
        return ImageOffer()

    async def get(self, reference: str, offer: ImageOffer, report: Callable[[str], None]) -> str:
        """Download an offered image from other hosts and return its local name. `report` receives progress texts.
        Raises EngineError, also if no host can provide the image."""
        raise EngineRefusal(404, offer.reason)
