"""Brings the project's files into a task's merged folders (model/volume/merged_folders.py).

The images are fetched while the task is prepared. The merge itself comes just before its start, when the task that it
replaces has ended. A task that has nothing new to bring needs no image, so a lost one never keeps a database down.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable
from pathlib import Path

from swarm_agent.model.objects import Task
from swarm_agent.model.service.runs import RUN_OF
from swarm_agent.model.specs import Mount
from swarm_agent.model.volume.merged_folders import Listing, files_of, is_merged, order_of
from swarm_agent.volumes.engine_volumes import EngineVolumes
from swarm_agent.volumes.errors import VolumeError

from .content import ContentCopies
from .engine_calls import Engine
from .merged_volume import MergedVolume
from .subpaths import root_of
from .trees import Tree, shown

log = logging.getLogger(__name__)

Fetch = Callable[[str], Awaitable[str]]
"""Gets an image, and returns the engine's name for it."""


def _mounts(task: Task) -> list[Mount]:
    """One for each volume."""
    return list({mount.source: mount for mount in task.spec.container.mounts if is_merged(mount)}.values())


def _service(task: Task) -> str:
    return task.service_labels.get(RUN_OF) or task.service_name


class MergedFolders:
    """The methods raise VolumeError and EngineError."""

    def __init__(self, engine: Engine, copies: ContentCopies) -> None:
        self._engine, self._copies = engine, copies
        self._merging = asyncio.Lock()  # a volume that is not managed has no lock of its own

    async def stage(self, task: Task, fetch: Fetch) -> None:
        """Prepare the images that the task's start will need, unless that has happened."""
        for mount in _mounts(task):
            needed = await self._needed(task, mount)
            for source in needed:
                if not await self._copies.has(task, source):
                    is_base = source == order_of(mount).base  # its holder goes with the task that had it
                    prepare = self._copies.add if is_base else self._copies.stage_files
                    await prepare(task, source, await fetch(source))
            if not needed and files_of(mount):
                await self._copies.hold_if_present(files_of(mount))

    async def _needed(self, task: Task, mount: Mount) -> list[str]:
        sources, order = [files_of(mount)], order_of(mount)
        if await EngineVolumes(self._engine).find(mount.source) is not None:
            volume = await self._volume(mount)
            if not volume.is_due(_service(task), mount):
                return []
            sources += [order.base] if volume.is_taken_over(order) else []
        return list(filter(None, sources))

    async def _volume(self, mount: Mount) -> MergedVolume:
        try:
            return await asyncio.to_thread(MergedVolume, await root_of(self._engine, mount))
        except OSError as error:
            raise VolumeError(f"cannot read volume {mount.source}: {error.strerror}") from None

    async def bring(self, task: Task) -> None:
        """Merge the staged files. The caller holds the volumes' locks."""
        for mount in _mounts(task):
            async with self._merging:
                await self._merge(task, mount, await self._volume(mount))

    async def _open_files(self, task: Task, image: str, descriptors: contextlib.ExitStack) -> tuple[Tree, Listing]:
        return await self._copies.open_files(task, image, descriptors) if image else (Tree(Path("/nonexistent")), {})

    async def _merge(self, task: Task, mount: Mount, volume: MergedVolume) -> None:
        if not volume.is_due(_service(task), mount):
            return
        files, order = files_of(mount), order_of(mount)
        base = order.base if volume.is_taken_over(order) else ""
        try:
            with contextlib.ExitStack() as descriptors:
                source, wanted = await self._open_files(task, files, descriptors)
                began_as = await self._copies.listing(task, base) if base else None
                opened = descriptors.pop_all()

            def bring_files() -> list[str]:
                with opened:  # the thread outlives a cancelled task, so it closes the descriptors
                    return volume.bring(_service(task), mount, source, wanted, began_as)

            conflicts = await asyncio.to_thread(bring_files)
        except OSError as error:
            raise VolumeError(f"cannot bring the project's files into volume {mount.source}: {error}") from None
        if conflicts:
            names = ", ".join(map(shown, conflicts[:5]))
            log.warning("volume %s: a task and the project have both changed %r; the task's stay", mount.source, names)
        for image in filter(None, (files, base)):
            await self._copies.discard(task, image)
