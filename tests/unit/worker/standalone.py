"""A worker on a host without other hosts: it has only its engine's images and its engine's DNS."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import Any

from swarm_agent.images.references import ImageInfo, find, name_for
from swarm_agent.model.image.images import ImageOffer
from swarm_agent.model.objects import Task
from swarm_agent.system.engine import EngineHttp, EngineRefusal
from swarm_agent.worker.engine_calls import Container
from swarm_agent.worker.worker import Worker


class EngineImages:
    """Stands in for `ImageSharing`. No other host offers an image."""

    def __init__(self, engine: EngineHttp) -> None:
        self._engine = engine

    async def present(self, reference: str) -> str:
        return await self.choose_name(reference, await self.inspect(reference))

    async def inspect(self, reference: str) -> ImageInfo | None:
        return await find(self._engine, reference)

    async def choose_name(self, reference: str, info: ImageInfo | None) -> str:
        return name_for(info, reference) if info is not None else ""

    def pulling(self, reference: str, inspected: ImageInfo | None) -> contextlib.nullcontext[None]:
        return contextlib.nullcontext()

    async def offer(self, reference: str, *, everywhere: bool = False) -> ImageOffer:
        return ImageOffer()

    async def get(self, reference: str, offer: ImageOffer, report: Callable[[str], None]) -> str:
        raise EngineRefusal(404, offer.reason)


async def _ignore(task: Task, container: Container) -> None:
    pass


def standalone_worker(engine: Any, **more: Any) -> Worker:
    """`more`: the remaining arguments of `Worker`."""
    images: Any = EngineImages(engine)
    return Worker(
        engine=engine, resolvers=lambda task: [], inspected=_ignore, passing_on=_ignore, images=images, **more
    )
