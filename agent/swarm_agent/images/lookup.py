"""Resolves an image reference to an image of the engine.

A service's image is pinned when it is declared: "app:1@sha256:…". The digest is that of a registry, or the id of an
image that was built on the cluster. Engines find the first by the whole reference, and the second by the digest alone.
"""

from __future__ import annotations

import msgspec

from swarm_agent.engine import EngineHttp, EngineRefusal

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
