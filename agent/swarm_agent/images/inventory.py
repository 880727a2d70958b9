"""Recognizes the needed images among those of this host's engine."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from msgspec.structs import replace

from swarm_agent.model.image.image_copies import LOCAL, REGISTRY, ObservedImage, key_of
from swarm_agent.system.engine import EngineHttp

from .arrivals import BUILT, PULLED, RECEIVED, Arrival
from .origins import ImageOrigin, origin_of
from .references import ImageInfo, digest_in, find


async def list_images(engine: EngineHttp) -> dict[str, ImageInfo]:
    """All images by id, also the unnamed parents of others. Raises EngineError."""
    images = {}
    for info in await engine.get(list[ImageInfo], "/images/json", {"all": "1"}):
        # Older engines list "<none>:<none>", and the containerd store lists a pinned pull as a tag.
        tags = [name for name in info.repo_tags or () if "<" not in name and "@" not in name]
        digests = [name for name in info.repo_digests or () if "<" not in name]
        images[info.id] = replace(info, repo_tags=tags, repo_digests=digests)
    return images


def names_of(info: ImageInfo, arrival: Arrival | None) -> dict[str, str]:
    """What a service may call this image, by key."""
    pinned = [arrival.reference] if arrival and digest_in(arrival.reference) else []
    return {key_of(name): name for name in (*pinned, *(info.repo_digests or ()), *(info.repo_tags or ()), info.id)}


def origin_by(name: str, info: ImageInfo, arrival: Arrival | None) -> str:
    """Whether a registry has the image under this name or id; "" if this copy cannot tell. A received copy has no
    registry digest, and the containerd store gives one to every image."""
    way, digests = arrival.way if arrival else "", info.repo_digests or []
    if way == RECEIVED:
        return ""
    if digest_in(name) or (arrival and way == PULLED and key_of(arrival.reference) == key_of(name)):
        return REGISTRY
    if name != info.id:
        return {ImageOrigin.BUILT: LOCAL, ImageOrigin.PULLED: REGISTRY}.get(origin_of(info, name), "")
    if way == BUILT or info.id not in map(digest_in, digests):  # no registry finds an image by its configuration
        return LOCAL
    return "" if info.identity is None else REGISTRY if info.identity.pull else LOCAL


class Inventory:
    """Inspects an image once, and again when its names change."""

    def __init__(self, engine: EngineHttp) -> None:
        self._engine = engine
        self._inspected: dict[str, tuple[ImageInfo, ImageInfo]] = {}  # by id: as listed, and in full

    async def observe(
        self, listed: Mapping[str, ImageInfo], needed: Collection[str], arrivals: Mapping[str, Arrival]
    ) -> dict[str, ObservedImage]:
        """By key. Raises EngineError."""
        self._inspected = {image: both for image, both in self._inspected.items() if both[0] == listed.get(image)}
        found = {}
        for image, entry in listed.items():
            for key, name in names_of(entry, arrivals.get(image)).items():
                if key in needed and (info := await self._inspect(entry)) is not None:
                    origin = origin_by(name, info, arrivals.get(image))
                    found[key] = ObservedImage(image, origin, info.architecture, max(0, int(entry.created or 0)))
        return found

    async def _inspect(self, entry: ImageInfo) -> ImageInfo | None:
        if entry.id not in self._inspected:
            if (info := await find(self._engine, entry.id)) is None:
                return None
            self._inspected[entry.id] = entry, info
        return self._inspected[entry.id][1]
