"""Tracks the images that this host got from other hosts, and removes those that stay unused for a while.

Images that users built or pulled are not in this list, and an image leaves the list when a user gives it another tag.
Such images are never removed. The list is a file in the state folder, because the engine records no image origin.
"""

from __future__ import annotations

import json
import logging
from pathlib import Path

import msgspec

from swarm_agent.engine import EngineHttp, EngineRefusal
from swarm_agent.pki.files import write_private

from .references import ImageInfo, find

log = logging.getLogger(__name__)


class Arrival(msgspec.Struct):
    """A received image. `tag`: our tag. `reference`: as requested. `used`: last use, seconds since the epoch.
    `earlier_tags`: our tags from earlier downloads of the same image."""

    tag: str
    reference: str
    used: float
    earlier_tags: set[str] = set()


class Arrivals:
    """The received images, by their id in this engine."""

    def __init__(self, path: Path, engine: EngineHttp) -> None:
        self._path = path
        self._engine = engine
        try:
            self._known = msgspec.json.decode(path.read_bytes(), type=dict[str, Arrival])
        except FileNotFoundError:
            self._known = {}
        except msgspec.MsgspecError as error:
            log.warning("cannot read %s, so the agent will never remove the images that it lists: %s", path, error)
            self._known = {}

    def add(self, image: str, arrival: Arrival) -> None:
        if earlier := self._known.get(image):
            arrival.earlier_tags = {earlier.tag, *earlier.earlier_tags}
        self._known[image] = arrival
        self._save()

    def __contains__(self, image: str) -> bool:
        return image in self._known

    async def find(self, reference: str) -> ImageInfo | None:
        """The image that arrived for this reference, if it is still here. Raises EngineError."""
        for image, arrival in list(self._known.items()):
            if arrival.reference == reference and (info := await find(self._engine, image)) is not None:
                return info
        return None

    async def remove_unused(self, now: float, keep: float) -> None:
        """Remove images that no container has used for `keep` seconds. Raises EngineError."""
        before = msgspec.json.encode(self._known)
        for image, arrival in list(self._known.items()):
            info = await find(self._engine, image)
            if info is None or set(info.repo_tags or ()) - {arrival.tag, *arrival.earlier_tags}:
                del self._known[image]  # somebody removed it, or gave it another name
            elif await self._is_used(image):
                arrival.used = now
            elif now - arrival.used >= keep:
                log.info("removing image %s (%s): it came from another host and is unused", arrival.reference, image)
                try:
                    # The engine removes an image by its id only if at most one tag is left.
                    for name in (*(info.repo_tags or ())[1:], image):
                        await self._engine.ask("DELETE", f"/images/{name}")
                except EngineRefusal as error:
                    log.info("the engine refused to remove image %s: %s", image, error)
                del self._known[image]
        if msgspec.json.encode(self._known) != before:
            self._save()

    async def _is_used(self, image: str) -> bool:
        query = {"all": "1", "filters": json.dumps({"ancestor": [image]})}
        return bool(await self._engine.get(list[msgspec.Raw], "/containers/json", query))

    def _save(self) -> None:
        write_private(self._path, msgspec.json.encode(self._known))
