"""Recognizes the needed images among those of this host's engine.

With the containerd store, a list costs the engine about 12 ms for each image in it. So between two lists of all images,
only the images that a change concerns are read.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Collection, Mapping

from msgspec.structs import replace

from swarm_agent.model.image.image_copies import LOCAL, REGISTRY, ObservedImage, key_of
from swarm_agent.model.times import SECOND, parse_rfc3339
from swarm_agent.system.engine import EngineHttp, suppress_refusal

from .arrivals import BUILT, PULLED, RECEIVED, Arrival
from .origins import ImageOrigin, origin_of
from .references import ImageInfo, digest_in, find, with_identity


async def list_images(engine: EngineHttp, repository: str = "") -> dict[str, ImageInfo]:
    """All images by id, also the unnamed parents of others. Raises EngineError.

    With `repository`, only the images that have a name in it. They may lack their other names."""
    query = {"filters": json.dumps({"reference": [repository]})} if repository else {"all": "1"}
    for _ in range(2):
        with suppress_refusal(404):  # the containerd store's list can fail while an image is removed
            return await _list_once(engine, query)
        await asyncio.sleep(0.5)
    return await _list_once(engine, query)


async def _list_once(engine: EngineHttp, query: dict[str, str]) -> dict[str, ImageInfo]:
    return {info.id: _keep_names(info) for info in await engine.get(list[ImageInfo], "/images/json", query)}


def _keep_names(info: ImageInfo) -> ImageInfo:
    """Older engines list "<none>:<none>". The containerd store lists a pinned pull as a tag, and the digest of only
    one of an image's names."""
    names = [name for name in (*(info.repo_tags or ()), *(info.repo_digests or ())) if "<" not in name]
    tags = [name for name in names if not digest_in(name)]
    digests = list(dict.fromkeys(filter(digest_in, names)))
    return replace(info, repo_tags=tags, repo_digests=digests)


def _as_listed(info: ImageInfo) -> ImageInfo:
    """Return an inspected image with its names and its time as a list has them."""
    created = parse_rfc3339(str(info.created)) // SECOND if info.created else 0
    return _keep_names(ImageInfo(info.id, info.repo_tags, info.repo_digests, created=created))


def names_of(info: ImageInfo, arrival: Arrival | None) -> dict[str, str]:
    """What a service may call this image, by key."""
    pinned = [arrival.reference] if arrival and digest_in(arrival.reference) else []
    return {key_of(name): name for name in (*pinned, *(info.repo_digests or ()), *(info.repo_tags or ()), info.id)}


def origin_by(name: str, info: ImageInfo, arrival: Arrival | None) -> str:
    """Whether a registry has the image under this name or id; "" if this copy cannot tell. A received copy has no
    registry digest, and the containerd store gives one to every image."""
    way = arrival.way if arrival else ""
    if way == RECEIVED:
        return ""
    if digest_in(name) or (arrival and way == PULLED and key_of(arrival.reference) == key_of(name)):
        return REGISTRY
    if name != info.id:
        return {ImageOrigin.BUILT: LOCAL, ImageOrigin.PULLED: REGISTRY}.get(origin_of(info, name), "")
    if way == BUILT or not info.is_in_containerd_store:  # no registry finds an image by its configuration
        return LOCAL
    return "" if info.identity is None else REGISTRY if info.identity.pull else LOCAL


class Inventory:
    """Inspects an image once, and again when its names change. The methods raise EngineError.

    `listed`: the images of the last list, and those read since. `answered`: the needed keys of which it is known
    whether the engine has them."""

    def __init__(self, engine: EngineHttp) -> None:
        self._engine = engine
        self._inspected: dict[str, tuple[ImageInfo, ImageInfo]] = {}  # by id: as listed, and in full
        self._arrivals: dict[str, Arrival] = {}  # as of the last reading
        self.listed: dict[str, ImageInfo] = {}
        self.answered: set[str] = set()

    async def read_all(self, needed: Collection[str], arrivals: Mapping[str, Arrival]) -> dict[str, ObservedImage]:
        """List all images, and return the needed ones by key."""
        arrivals = dict(arrivals)
        self.listed = await list_images(self._engine) if needed or arrivals else {}
        found = await self._observe(needed, arrivals)
        self.answered, self._arrivals = set(needed), arrivals
        return found

    async def read_changes(self, needed: Collection[str], arrivals: Mapping[str, Arrival]) -> dict[str, ObservedImage]:
        """Like `read_all`, but read only the images that have arrived or are newly needed. A key that none of them has
        stays unanswered, because the host's owner may have added its image."""
        arrivals, asked = dict(arrivals), set(needed) - self.answered
        changed = {image for image, arrival in arrivals.items() if self._arrivals.get(image) is not arrival}
        changed |= {image for image, it in self.listed.items() if asked & names_of(it, arrivals.get(image)).keys()}
        for image in sorted(changed):
            await self._read_again(image)
        found = await self._observe(needed, arrivals)
        self.answered, self._arrivals = self.answered.intersection(needed) | found.keys(), arrivals
        return found

    async def _read_again(self, image: str) -> None:
        if (info := await find(self._engine, image)) is None:
            self.listed.pop(image, None)
            return
        entry = _as_listed(info)
        taken = set(entry.repo_tags or ())
        for other in list(self.listed.values()):  # a tag names one image
            if taken.intersection(other.repo_tags or ()):
                remaining = [it for it in other.repo_tags or () if it not in taken]
                self.listed[other.id] = replace(other, repo_tags=remaining)
        self.listed[image], self._inspected[image] = entry, (entry, await with_identity(self._engine, info))

    async def _observe(self, needed: Collection[str], arrivals: Mapping[str, Arrival]) -> dict[str, ObservedImage]:
        self._inspected = {image: both for image, both in self._inspected.items() if both[0] == self.listed.get(image)}
        found = {}
        for image, entry in self.listed.items():
            for key, name in names_of(entry, arrivals.get(image)).items():
                if key in needed and (info := await self._inspect(entry)) is not None:
                    origin = origin_by(name, info, arrivals.get(image))
                    found[key] = ObservedImage(image, origin, info.architecture, max(0, int(entry.created or 0)))
        return found

    async def _inspect(self, entry: ImageInfo) -> ImageInfo | None:
        if entry.id not in self._inspected:
            if (info := await find(self._engine, entry.id)) is None:
                return None
            self._inspected[entry.id] = entry, await with_identity(self._engine, info)
        return self._inspected[entry.id][1]
