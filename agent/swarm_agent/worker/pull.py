"""Fetches task images from the registry, or from other hosts of the cluster if the registry does not have them.

Like Swarm, we pull before each task and ignore a failed pull if the image is present. An unreachable registry is
skipped for `FORGET_SECONDS`; otherwise every task would wait for the same timeout. Tasks with the same image share one
fetch. If the registry refuses a service's login, the image may still be public, so we pull once without the login.

A deployment may announce an image before its task. Such a prefetch never decides a task's fate: a task that has joined
it tries again by itself, and no registry is skipped because of it.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable

from swarm_agent.images.logins import is_login_refused
from swarm_agent.images.origins import Failure, failure_of
from swarm_agent.images.references import ImageInfo, image_reference, is_digest, registry_host
from swarm_agent.images.sharing import ImageSharing
from swarm_agent.model.image.images import ImageOffer
from swarm_agent.system.background import end
from swarm_agent.system.engine import EngineError, EngineRefusal

from .engine_calls import Engine
from .pull_watch import PullWatch, Stalled

log = logging.getLogger(__name__)

FORGET_SECONDS = 10.0
# Seconds to wait for a registry's first answer: short if the image is available elsewhere, long if it is not.
STALL_PRESENT, STALL_ABSENT = 10.0, 60.0


def unreachable(error: Exception) -> bool:
    """True if the error message means that the registry was unreachable, not that it refused the pull."""
    return failure_of(500, str(error)) is Failure.UNREACHABLE


class Puller:
    """Fetches images through the engine's pull or from other hosts. `clock` returns monotonic seconds."""

    def __init__(self, engine: Engine, images: ImageSharing, clock: Callable[[], float]) -> None:
        self._engine = engine
        self._images = images
        self._clock = clock
        self._watch = PullWatch()
        # (reference, auth) → the running fetch, and the `report` of each task that waits for it
        self._fetches: dict[tuple[str, str], tuple[asyncio.Task[str], list[Callable[[str], None]]]] = {}
        self._early: set[tuple[str, str]] = set()  # the running fetches that `prefetch` has begun
        self._prefetching = asyncio.Lock()
        self._unreachable: dict[str, float] = {}  # registry host → time until which it is skipped

    @property
    def advances(self) -> int:
        """A number that grows while any pull makes progress. The others may wait for their turn behind it."""
        return self._watch.advances

    async def fetch(self, reference: str, auth: str, report: Callable[[str], None]) -> str:
        """Fetch the newest image for the reference. Returns the name to create a container from.

        `reference` has a tag or digest; `auth` is X-Registry-Auth as the client sent it; `report` receives progress
        texts. Raises EngineError.
        """
        if (reference, auth) in self._early:
            with contextlib.suppress(EngineRefusal):
                return await self._shared(reference, auth, report)
        return await self._shared(reference, auth, report)

    async def prefetch(self, image: str, auth: str) -> None:
        """Fetch an image that a task may soon need. They come one at a time, which leaves room for the tasks' own."""
        reference = image_reference(image)
        async with self._prefetching:
            if (reference, auth) in self._fetches:
                return
            self._early.add((reference, auth))
            try:
                await self._shared(reference, auth, lambda progress: None)
            except EngineError as error:
                log.info("cannot prefetch image %s: %s", reference, error)

    async def _shared(self, reference: str, auth: str, report: Callable[[str], None]) -> str:
        key = (reference, auth)
        if key not in self._fetches:
            work = asyncio.create_task(self._fetch(reference, auth), name=f"pull {reference}")
            work.add_done_callback(lambda done: self._done(key, done))
            self._fetches[key] = (work, [])
        work, listeners = self._fetches[key]
        listeners.append(report)
        try:
            return await asyncio.shield(work)  # other tasks may wait for it too
        finally:
            listeners.remove(report)

    def _done(self, key: tuple[str, str], work: asyncio.Task[str]) -> None:
        del self._fetches[key]
        self._early.discard(key)
        if not work.cancelled():
            work.exception()  # mark it as retrieved, even if no task waits any more

    async def _fetch(self, reference: str, auth: str) -> str:
        _, listeners = self._fetches[reference, auth]

        def report(text: str) -> None:
            for listener in listeners:
                listener(text)

        inspected = await self._images.inspect(reference)
        name = await self._images.choose_name(reference, inspected)
        if name and is_digest(reference):
            return name
        offer = await self._images.offer(reference) if is_digest(reference) else ImageOffer()
        if offer.exact:
            return await self._transfer_or_pull(reference, auth, offer, report)
        failure = await self._pull(reference, auth, STALL_PRESENT if name or offer.ticket else STALL_ABSENT, inspected)
        if not failure:
            return reference
        if name:
            return name
        offer = await self._images.offer(reference, everywhere=True)
        try:
            return await self._images.get(reference, offer, report)
        except EngineRefusal as error:
            raise _no_such_image(reference, failure, str(error)) from error

    async def _transfer_or_pull(
        self, reference: str, auth: str, offer: ImageOffer, report: Callable[[str], None]
    ) -> str:
        """Fetch an image that is pinned to its id. It was built on the cluster, or a containerd store has pulled it:
        there, the id is the registry's digest."""
        try:
            return await self._images.get(reference, offer, report)
        except EngineRefusal as error:
            if failure := await self._pull(reference, auth, STALL_ABSENT):
                raise _no_such_image(reference, str(error), failure) from error
            return reference

    async def _pull(self, reference: str, auth: str, stall: float, inspected: ImageInfo | None = None) -> str:
        """Pull from the registry. Returns the reason for a failure, or "" on success. Raises `EngineGone`."""
        host = registry_host(reference)
        if self._clock() < self._unreachable.get(host, 0.0):
            return f"registry {host} did not answer a moment ago"
        try:
            async with self._images.pulling(reference, inspected), self._watch.watching(host, stall) as progress:
                await self._pull_with_or_without_login(reference, auth, progress)
        except (EngineRefusal, Stalled) as error:
            log.warning("pull of %s failed: %s", reference, error)
            if unreachable(error) and (reference, auth) not in self._early:
                self._unreachable[host] = self._clock() + FORGET_SECONDS
            return str(error)
        self._unreachable.pop(host, None)
        return ""

    async def _pull_with_or_without_login(self, reference: str, auth: str, progress: Callable[[], None]) -> None:
        """Raises EngineError. If both pulls are refused, the error is that of the login, which the user can repair."""
        try:
            await self._engine.pull(reference, auth, progress)
        except EngineRefusal as refusal:
            if not auth or not is_login_refused(refusal.status, str(refusal)):
                raise
            try:
                await self._engine.pull(reference, "", progress)
            except EngineRefusal as error:
                log.info("pull of %s without its login failed too: %s", reference, error)
                raise refusal from None
            log.warning("pulled %s without its login, which the registry refuses: %s", reference, refusal)

    async def close(self) -> None:
        await end(*(work for work, _ in self._fetches.values()))


def _no_such_image(reference: str, *reasons: str) -> EngineRefusal:
    return EngineRefusal(404, f"No such image: {reference} ({'; '.join(filter(None, reasons))})")
