"""Gets the images of tasks: from the registry, and when that does not have them, from other hosts of the cluster.

Like Swarm, we pull before each task and ignore a failed pull when the image is there. A registry that could not be
reached is left alone for `FORGET_SECONDS`, or each of thirty tasks would wait for the same time-out. Tasks with the
same image share one fetch.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass

from swarm_agent.background import end
from swarm_agent.engine import EngineRefusal
from swarm_agent.images.lookup import OwnImages
from swarm_agent.images.references import is_digest, registry_host
from swarm_agent.model.images import ImageOffer

from .engine import Engine

log = logging.getLogger(__name__)

FORGET_SECONDS = 10.0
# Without any sign from the registry: with the image at hand a task need not wait long; else there is no other hope.
STALL_PRESENT, STALL_ABSENT = 10.0, 60.0
_UNREACHABLE = (
    "dial tcp", "no such host", "i/o timeout", "connection refused", "network is unreachable", "no route to host",
    "request canceled", "tls handshake timeout", "deadline exceeded", "server misbehaving", "temporary failure",
    "connection reset", "was silent for",
)  # fmt: skip


def unreachable(error: EngineRefusal) -> bool:
    """True when the text says that the registry was not reached, rather than that it refused."""
    text = str(error).lower()
    return any(sign in text for sign in _UNREACHABLE)


@dataclass(slots=True)
class _Fetch:
    """An image on its way, for all tasks that wait for it."""

    work: asyncio.Task[str]
    listeners: list[Callable[[str], None]]


class Puller:
    """Gets images by one engine's pulls, and from other hosts. `clock` is monotonic seconds."""

    def __init__(self, engine: Engine, images: OwnImages, clock: Callable[[], float]) -> None:
        self._engine = engine
        self._images = images
        self._clock = clock
        self._fetches: dict[tuple[str, str], _Fetch] = {}
        self._unreachable: dict[str, float] = {}  # host of a registry → until when

    async def fetch(self, reference: str, auth: str, report: Callable[[str], None] = lambda text: None) -> str:
        """Have the newest image that the reference means. Returns its name, to create a container from.

        `reference` has a tag or digest; `auth` is X-Registry-Auth as the client sent it; `report` is told the progress.
        Raises EngineError.
        """
        key = (reference, auth)
        fetch = self._fetches.get(key)
        if fetch is None:
            listeners: list[Callable[[str], None]] = []
            work = asyncio.create_task(self._fetch(reference, auth, listeners), name=f"pull {reference}")
            fetch = self._fetches[key] = _Fetch(work, listeners)
            work.add_done_callback(lambda done: self._done(key, done))
        fetch.listeners.append(report)
        try:
            return await asyncio.shield(fetch.work)  # others wait for it too
        finally:
            fetch.listeners.remove(report)

    def _done(self, key: tuple[str, str], work: asyncio.Task[str]) -> None:
        del self._fetches[key]
        if not work.cancelled():
            work.exception()  # seen, also when no task waits any more

    async def _fetch(self, reference: str, auth: str, listeners: list[Callable[[str], None]]) -> str:
        def report(text: str) -> None:
            for listener in listeners:
                listener(text)

        name = await self._images.present(reference)
        if name and is_digest(reference):
            return name
        offer = ImageOffer()
        if is_digest(reference):
            offer = await self._images.offer(reference)
            if offer.exact:  # built on the cluster: no registry has it
                return await self._images.get(reference, offer, report)
        failure = await self._pull(reference, auth, STALL_PRESENT if name or offer.ticket else STALL_ABSENT)
        if not failure:
            return reference
        if name:
            return name
        offer = await self._images.offer(reference, everywhere=True)
        try:
            return await self._images.get(reference, offer, report)
        except EngineRefusal as error:
            reasons = "; ".join(filter(None, (failure, str(error))))
            raise EngineRefusal(404, f"No such image: {reference} ({reasons})") from error

    async def _pull(self, reference: str, auth: str, stall: float) -> str:
        """Ask the registry. Returns why that failed; "" when it did not. Raises `EngineGone`."""
        host = registry_host(reference)
        if self._clock() < self._unreachable.get(host, 0.0):
            return f"registry {host} did not answer a moment ago"
        try:
            await self._engine.pull(reference, auth, stall)
        except EngineRefusal as error:
            log.warning("pull of %s failed: %s", reference, error)
            if unreachable(error):
                self._unreachable[host] = self._clock() + FORGET_SECONDS
            return str(error)
        self._unreachable.pop(host, None)
        return ""

    async def close(self) -> None:
        await end(*(fetch.work for fetch in self._fetches.values()))
