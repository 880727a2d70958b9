"""Removes the images that the cluster has brought (arrivals.py) and no longer needs.

An image stays while it is needed or has a container. One that a newer image of its name has replaced then goes at once.
Any other may be wanted again, so it stays for `unused_image_days`, unless the disk is short. An image that has a name
from somebody else belongs to the host's owner. Nothing is removed by force.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Callable, Collection, Iterable, Mapping
from typing import NamedTuple

import msgspec

from swarm_agent.model.image.images import BUILDS
from swarm_agent.system.engine import EngineHttp, EngineRefusal

from .arrivals import BUILT, RECEIVED, STAGE, Arrival, Arrivals
from .inventory import names_of
from .references import ImageInfo, digest_in, repository

log = logging.getLogger(__name__)

SETTLE = 20.0  # seconds for which an image must be seen unused; a service may be removed and created again
FRESH = 3600.0  # seconds for which an image waits for its first use, even on a short disk
NOTED = 3600.0  # seconds between two notes of an image's use, each of which is a write


class Retention(NamedTuple):
    """`needed`: keys; None if the leader has not said. `keep`: seconds. `short`: a disk is short."""

    needed: Collection[str] | None
    keep: float
    short: bool = False
    is_abandoned: Callable[[str], bool] = lambda _repository: False  # it is that of a removed preview


class _ImageUser(msgspec.Struct):
    image: str = msgspec.field(default="", name="ImageID")


def is_due(arrival: Arrival, known: Mapping[str, Arrival], rules: Retention, now: float) -> bool:
    """Whether an unused image should go."""
    if rules.needed is None:
        return arrival.way == RECEIVED and now - arrival.used >= rules.keep
    if arrival.stage_of and arrival.stage_of not in known:
        return True
    if (arrival.served or arrival.way == BUILT) and _is_replaced(arrival, known.values()):
        return True
    is_fresh = not arrival.served and now - arrival.came < FRESH
    return not is_fresh and (rules.short or now - arrival.used >= rules.keep)


def _is_replaced(arrival: Arrival, known: Iterable[Arrival]) -> bool:
    """Whether a newer image of its name has come. Only a build replaces a build, and a build replaces nothing else."""
    if arrival.way == STAGE:
        return False
    name, is_built = repository(arrival.reference), arrival.way == BUILT
    newer = [other for other in known if other.came > arrival.came]
    return any(repository(other.reference) == name and (other.way == BUILT) == is_built for other in newer)


def _list_abandoned_tags(info: ImageInfo, rules: Retention) -> list[str]:
    """Return the tags of removed previews, if the image has others too. Equal builds share one image."""
    tags = info.repo_tags or []
    abandoned = [tag for tag in tags if rules.is_abandoned(repository(tag))]
    return abandoned if len(abandoned) < len(tags) else []


def _names_to_delete(info: ImageInfo) -> list[str]:
    """The id comes last. By id, the engine refuses an image that has two tags, or names in two repositories. In the
    containerd store, a pinned pull keeps its tag: NAME:TAG@DIGEST."""
    first, *others = [*(info.repo_tags or ()), *(info.repo_digests or ())] or [info.id]
    surplus = [name for name in others if name.partition("@")[0] != repository(first)]
    return [*surplus, info.id]


def is_adopted(info: ImageInfo, arrival: Arrival) -> bool:
    """Whether somebody else has tagged, pulled or pushed the image."""
    ours = {arrival.tag, *arrival.earlier_tags}
    if any(tag not in ours and not tag.startswith(BUILDS) for tag in info.repo_tags or ()):
        return True
    # The containerd store gives each tag a digest, which is the id. Any other digest is from a pull.
    pulls = [it for it in info.repo_digests or () if digest_in(it) != info.id or not info.is_in(repository(it))]
    sources = set(map(repository, pulls))
    return bool(sources - {repository(arrival.reference), *arrival.earlier_sources})


class ImageCleaner:
    """The methods raise EngineError."""

    def __init__(self, engine: EngineHttp, arrivals: Arrivals) -> None:
        self._engine, self._arrivals = engine, arrivals
        self._idle: dict[str, float] = {}  # image id → since when it is unused
        self._busy: set[str] = set()  # ids of the images that had a container at the last current sweep
        self._running_builds = 0
        self._removing = asyncio.Lock()

    @contextlib.asynccontextmanager
    async def pause_for_build(self) -> AsyncIterator[None]:
        """Wait for the current removal, and start no other one unless it is urgent, as with low disk space.

        For each step, the classic builder lists the children of the step's base image and then reads each child. If
        one is removed in between, even an unrelated one, the build fails with "unable to find image".
        """
        async with self._removing:
            self._running_builds += 1
        try:
            yield
        finally:
            self._running_builds -= 1

    async def sweep(
        self,
        listed: Mapping[str, ImageInfo],
        rules: Retention,
        now: float,
        at_once: bool = False,
        is_current: bool = True,
    ) -> None:
        """`listed`: the engine's images. `is_current`: all of them were read after the time `now`. Otherwise the sweep
        removes nothing, and only notes which images are in use."""
        known = self._arrivals.known
        if is_current:
            users = await self._engine.get(list[_ImageUser], "/containers/json", {"all": "1"}) if known else []
            self._busy = {it.image for it in users}
        idle = {}
        for image, arrival in list(known.items()):
            if known.get(image) is not arrival or arrival.came > now:  # it came during this sweep
                continue
            if (info := listed.get(image)) is None:
                if is_current:
                    del known[image]
            elif is_current and (surplus := _list_abandoned_tags(info, rules)):
                for tag in surplus:
                    with contextlib.suppress(EngineRefusal):
                        await self._engine.ask("DELETE", f"/images/{tag}")
            elif image in self._busy or any(key in (rules.needed or ()) for key in names_of(info, arrival)):
                if not arrival.served or now - arrival.used >= NOTED:
                    arrival.served, arrival.used = True, now
            else:
                idle[image] = max(self._idle.get(image, now), arrival.came)
                is_abandoned = all(rules.is_abandoned(repository(it)) for it in info.repo_tags or [arrival.reference])
                has_settled = at_once or now - idle[image] >= SETTLE
                if is_current and has_settled and (is_abandoned or is_due(arrival, known, rules, now)):
                    async with self._removing:
                        if at_once or rules.short or not self._running_builds:
                            await self._remove(info, arrival)
        self._idle = idle
        self._arrivals.save()

    async def _remove(self, info: ImageInfo, arrival: Arrival) -> None:
        """The engine deletes an image with its last name, and with it the classic builder's cache of its steps."""
        adopted = is_adopted(info, arrival)
        build_tags = [tag for tag in info.repo_tags or () if tag.startswith(BUILDS)]
        for name in build_tags if adopted else _names_to_delete(info):
            try:
                await self._engine.ask("DELETE", f"/images/{name}")
            except EngineRefusal as error:
                if error.status != 404:
                    log.debug("image %s stays for now: %s", info.id, error)  # another image may be built on it
                    return
        if not adopted:
            log.info("removed image %s (%s): the cluster no longer needs it", arrival.reference, info.id)
        self._arrivals.known.pop(info.id, None)
