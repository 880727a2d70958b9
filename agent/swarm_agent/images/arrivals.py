"""The images that the cluster has brought to this host: received, pulled, or built by a deployment.

Only these are ever removed (cleanup.py). The list is a file in the state folder, because the engine records no origin.
"""

from __future__ import annotations

import logging
from collections.abc import Collection
from pathlib import Path

import msgspec

from swarm_agent.pki.files import write_private
from swarm_agent.system.engine import EngineHttp

from .references import ImageInfo, find, repository

log = logging.getLogger(__name__)

RECEIVED, PULLED, BUILT = "received", "pulled", "built"
STAGE = "stage"  # an unnamed image that the classic builder has left: of an earlier stage, or of a failed build


class Arrival(msgspec.Struct):
    """One image. Times are seconds since the epoch."""

    tag: str  # that the cluster gave it, if any
    reference: str  # as requested; of a build, the repository of its stack
    used: float  # when it last had a container or was needed
    earlier_tags: set[str] = set()  # the cluster's other tags
    way: str = RECEIVED
    came: float = 0.0  # of a build: when a deployment last named it
    served: bool = False  # it has been in use since it came
    stage_of: str = ""  # the id of the last build that used this stage
    earlier_sources: set[str] = set()  # the other repositories from which the cluster has pulled it


class Arrivals:
    """`known`: by their id in this engine. `arrived.json` lists received images, and `brought.json` the others."""

    def __init__(self, folder: Path, engine: EngineHttp) -> None:
        self._engine = engine
        self._files: dict[Path, Collection[str]] = {
            folder / "arrived.json": (RECEIVED,),
            folder / "brought.json": (PULLED, BUILT, STAGE),
        }
        self._saved: dict[Path, bytes] = {}
        self.known: dict[str, Arrival] = {}
        for path in self._files:
            try:
                self._saved[path] = path.read_bytes()
                self.known |= msgspec.json.decode(self._saved[path], type=dict[str, Arrival])
            except FileNotFoundError:
                pass
            except msgspec.MsgspecError as error:
                log.warning("cannot read %s, so the agent will never remove the images that it lists: %s", path, error)

    def add(self, image: str, arrival: Arrival) -> None:
        if earlier := self.known.get(image):
            arrival.earlier_tags |= {earlier.tag, *earlier.earlier_tags}
            arrival.earlier_sources |= {repository(earlier.reference), *earlier.earlier_sources}
        self.known[image] = arrival
        self.save()

    def __contains__(self, image: str) -> bool:
        """Whether the image came from another host."""
        return image in self.known and self.known[image].way == RECEIVED

    def has_given(self, image: str, tag: str) -> bool:
        """Return whether the image came from another host with this tag. Any other tag is the owner's."""
        return image in self and tag in (self.known[image].tag, *self.known[image].earlier_tags)

    async def find(self, reference: str) -> ImageInfo | None:
        """The image that was received for this reference, if it is still here. Raises EngineError."""
        for image, arrival in list(self.known.items()):
            if arrival.reference == reference and image in self and (info := await find(self._engine, image)):
                return info
        return None

    def save(self) -> None:
        """Write what has changed. A full disk must stop neither a task nor the clean-up; the next call tries again."""
        for path, ways in self._files.items():
            data = msgspec.json.encode({image: it for image, it in self.known.items() if it.way in ways})
            if data != self._saved.get(path, b"{}"):
                try:
                    write_private(path, data)
                    self._saved[path] = data
                except OSError as error:
                    log.warning("cannot write %s: %s", path, error)
