"""What the cluster has seen of the tags that its services are pinned to. Below /swarm-agent/v1/:

GET  images/tags?stack=NAME         TagReport
POST images/tags/check?stack=NAME   asks the registries now; TagReport
POST images/tags/daily?on=1         turns the daily check on or off
"""

from __future__ import annotations

import enum
from typing import ClassVar

from msgspec.structs import replace

from swarm_agent.model.base import Object, always
from swarm_agent.model.objects import Stored

MOST_SIGHTINGS = 40  # of one tag
MOST_PARTS = 40  # of one index


class TagChecks(Stored, frozen=True):
    """Whether the leader asks the registries each day. A cluster from before level 8 lacks it, and asks none."""

    KIND: ClassVar[str] = "tag checks"
    ID: ClassVar[str] = "daily"

    is_on: bool = False


class Sighting(Object, frozen=True):
    """A digest, and when this cluster first saw the tag mean it. The date in an image is only its publisher's claim."""

    digest: str = always(str)
    since: str = always(str)


class ImageTag(Stored, frozen=True):
    """One tag. `sightings`: the oldest first. `parts`: the images for each platform in the newest digest."""

    KIND: ClassVar[str] = "image tag"

    tag: str = ""
    sightings: list[Sighting] = []
    parts: list[str] = []
    unseen: dict[str, str] = {}  # the digests of services that are no sighting, each with its first check
    checked_at: str = ""
    error: str = ""  # of the last check

    def add_sighting(self, digest: str, now: str) -> ImageTag:
        """A tag that returns to an earlier digest has withdrawn the later ones."""
        digests = [it.digest for it in self.sightings]
        if digest in digests:
            return replace(self, sightings=self.sightings[: digests.index(digest) + 1])
        return replace(self, sightings=[*self.sightings, Sighting(digest, now)][-MOST_SIGHTINGS:])

    def add_unseen(self, running: set[str], now: str) -> ImageTag:
        """A digest that no service runs any more keeps its time, because a rollback can bring it back."""
        since = dict.fromkeys(running, now) | self.unseen
        former = sorted(since.keys() - running, key=since.__getitem__)[-MOST_SIGHTINGS:]
        unseen = {*running, *former} - {it.digest for it in self.sightings}
        return replace(self, unseen={digest: since[digest] for digest in sorted(unseen)})


class TagState(enum.StrEnum):
    CURRENT = "current"
    OUTDATED = "outdated"
    UNKNOWN = "unknown"


class ServiceTag(Object, frozen=True):
    """`newer`: the digests that the tag has meant since the service's own. `reason`: why there may be others."""

    service: str = always(str)
    stack: str = always(str)
    tag: str = always(str)
    digest: str = always(str)
    state: TagState = always(lambda: TagState.UNKNOWN)
    newer: list[Sighting] = always(list)
    checked_at: str = always(str)  # "": not since the service has got its digest
    reason: str = always(str)


class TagReport(Object, frozen=True):
    """`now` is the cluster's time, by which ages count."""

    is_daily: bool = always(bool)
    now: str = always(str)
    services: list[ServiceTag] = always(list)
