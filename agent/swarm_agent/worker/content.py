"""Gives each task its own copy of its content (model/volume/project_folders.py), as a volume that goes with the task.

The engine makes the copy: it fills an empty volume from the image when it creates a container that mounts it.
No task runs on a content image, so `docker system prune --all` would delete it, and the next task could not start.
A sleeping container therefore holds each such image while a task here needs it.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import itertools
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from swarm_agent.images.references import ImageInfo, image_reference, is_digest
from swarm_agent.model.objects import Task
from swarm_agent.model.service.container_labels import CONTENT_HOLDER, COPY, OWN_LABEL
from swarm_agent.model.specs import Mount, VolumeOptions
from swarm_agent.model.volume.merged_folders import Listing
from swarm_agent.model.volume.project_folders import CONTENT, CONTENT_ROOT, MAX_WRITTEN, content_mounts, folder_images
from swarm_agent.system.engine import EngineRefusal
from swarm_agent.volumes.engine_volumes import EngineVolumes
from swarm_agent.volumes.errors import VolumeError
from swarm_agent.volumes.holder import sleeper

from . import content_listings, content_writes
from .engine_calls import Engine
from .trees import Tree

COPY_OF = OWN_LABEL[COPY]  # on a copy, and on the container that makes it: the task's `files_id`
HOLDS = OWN_LABEL[CONTENT_HOLDER]  # on a holder: the mount's source
COPY_SECONDS = 1800.0
Present = Callable[[str], Awaitable[str]]
"""The engine's name for an image; "" if this host lacks it."""


def _hashed(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


def _copy_name(task: Task, source: str) -> str:
    """It looks like an anonymous volume's name, so the host does not report it as data."""
    return _hashed(f"{task.files_id} {source}")


def _name_holder(source: str) -> str:
    return CONTENT_HOLDER + _hashed(source)[:12]


def as_volume(task: Task, mount: Mount) -> Mount:
    """A mount of content as a mount of the task's copy. Other mounts stay."""
    if mount.type != CONTENT:
        return mount
    options = VolumeOptions(no_copy=True, subpath=mount.volume_options.subpath if mount.volume_options else "")
    return replace(mount, type="volume", source=_copy_name(task, mount.source), volume_options=options)


class ContentCopies:
    """`wanted()` gives the tasks that should run on this host. The methods raise EngineError."""

    def __init__(self, engine: Engine, wanted: Callable[[], Iterable[Task]], present: Present) -> None:
        self._engine = engine
        self._present = present
        self._volumes = EngineVolumes(engine)
        self._wanted = wanted
        self._holding = asyncio.Lock()

    async def make(self, task: Task, images: dict[str, str]) -> None:
        """Make the task's copies anew. `images`: the engine's name for each source."""
        if folder_images(task.spec):
            await self.remove(task.files_id)  # a crash may have left half a copy
        for source, image in images.items():
            await self.add(task, source, image)
        for source in {mount.source for mount in content_mounts(task.spec) if not mount.read_only}:
            copy = await self.folder(task, source)
            await asyncio.to_thread(content_writes.note, copy, copy)

    async def add(self, task: Task, source: str, image: str) -> None:
        """Make one copy."""
        await self._hold(source, image)
        await self._unpack(task, _copy_name(task, source), image)

    async def stage_files(self, task: Task, source: str, image: str) -> None:
        """Prepare `open_files`. It copies the image only if that cannot be read in place."""
        await self._hold(source, image)
        with contextlib.ExitStack() as descriptors:
            if await self._open_in_place(source, descriptors) is None:
                await self._unpack(task, _copy_name(task, source), image)

    async def open_files(self, task: Task, source: str, descriptors: contextlib.ExitStack) -> tuple[Tree, Listing]:
        """Return the staged files and their listing. Raises VolumeError and OSError."""
        if not await self.has(task, source) and (found := await self._open_in_place(source, descriptors)):
            return found
        return Tree(await self.folder(task, source)), await self.listing(task, source)

    async def _open_in_place(self, source: str, descriptors: contextlib.ExitStack) -> tuple[Tree, Listing] | None:
        """Return None for an image without listings, and under a runtime that hides a container's files."""
        if not is_digest(source):  # the holder may have an earlier image of that name
            return None
        holder = f"/containers/{_name_holder(source)}/json"
        try:
            before = await self._engine.get(dict[str, Any], holder)
            files, listings = descriptors.enter_context(content_listings.open_image(before["State"]["Pid"]))
            if (await self._engine.get(dict[str, Any], holder))["State"] != before["State"]:
                return None  # another process may have got that id
            layers = (await self._engine.get(ImageInfo, f"/images/{before['Image']}/json")).root_fs.layers or []
            return files, await asyncio.to_thread(content_listings.combine_listings, listings, len(layers))
        except (EngineRefusal, OSError, ValueError):
            return None

    async def _unpack(self, task: Task, name: str, image: str) -> None:
        labels = {COPY_OF: task.files_id}
        mount = {"Type": "volume", "Source": name, "Target": CONTENT_ROOT, "VolumeOptions": {"Labels": labels}}
        body = {"Image": image, "Cmd": ["none"], "Labels": labels, "HostConfig": {"Mounts": [mount]}}
        await self._engine.ask("POST", "/containers/create", {"name": COPY + name}, body, timeout=COPY_SECONDS)
        await self._engine.remove(COPY + name)

    async def has(self, task: Task, source: str) -> bool:
        return await self._volumes.find(_copy_name(task, source)) is not None

    async def folder(self, task: Task, source: str) -> Path:
        """Where a copy is. Raises VolumeError if it is gone, or if the engine has put an empty volume in its place."""
        volume = await self._volumes.find(_copy_name(task, source))
        if volume is None or COPY_OF not in (volume.labels or {}):
            raise VolumeError("the project's files were pruned while the task was prepared")
        return Path(volume.mountpoint)

    async def listing(self, task: Task, source: str) -> Listing:
        """The files of a copy. Raises VolumeError and OSError."""
        found = await asyncio.to_thread(Tree(await self.folder(task, source)).listing)
        await self.folder(task, source)  # a prune in between would look like a project without those files
        return found

    @contextlib.asynccontextmanager
    async def untouched(self, task: Task, source: str) -> AsyncIterator[Path]:
        """A further copy, for a comparison. Raises VolumeError."""
        if not (image := await self._present(image_reference(source))):
            raise VolumeError(f"this host no longer has {source}")
        other = secrets.token_hex()
        try:
            await self._unpack(task, _copy_name(task, other), image)
            yield await self.folder(task, other)
        finally:
            await self.discard(task, other)

    async def discard(self, task: Task, source: str) -> None:
        """Remove a copy that no container mounts."""
        await self._volumes.remove(_copy_name(task, source))

    async def written(self, task: Task, labels: Mapping[str, str]) -> list[str]:
        """Some of the files that the task has written to its copies, by their paths in its container. The scratch of
        a service with these labels does not count. Raises VolumeError and OSError."""
        found: list[str] = []
        for mount in (mount for mount in content_mounts(task.spec) if not mount.read_only):
            copy = await self.folder(task, mount.source)
            if not await asyncio.to_thread(content_writes.is_noted, copy):  # an agent before 0.7 has made it
                async with self.untouched(task, mount.source) as original:
                    await asyncio.to_thread(content_writes.note, copy, original)
            files = content_writes.written(copy, mount.target, labels)
            await asyncio.to_thread(found.extend, itertools.islice(files, MAX_WRITTEN - len(found)))
        return found

    async def remove(self, task_id: str) -> None:
        """Remove a task's copies."""
        for container in await self._engine.list_containers([f"{COPY_OF}={task_id}"]):
            await self._engine.remove(container.id)
        for volume in await self._volumes.all():
            if (volume.labels or {}).get(COPY_OF) == task_id:
                await self._volumes.remove(volume.name)

    async def release(self) -> None:
        """Stop holding the images that no task needs."""
        async with self._holding:
            holders = await self._engine.list_containers([HOLDS])
            needed = {source for task in self._wanted() for source in folder_images(task.spec)}
            for holder in (it for it in holders if (it.labels or {})[HOLDS] not in needed):
                await self._engine.remove(holder.id)

    async def remove_readers(self) -> None:
        """Remove the containers that a crash has left while api/folder_base.py read listings. They would keep their
        images on the disk."""
        for reader in await self._engine.list_containers([f"{COPY_OF}={content_listings.LISTINGS}"]):
            await self._engine.remove(reader.id)

    async def hold_if_present(self, source: str) -> None:
        if image := await self._present(image_reference(source)):
            await self._hold(source, image)

    async def _hold(self, source: str, image: str) -> None:
        async with self._holding:
            await self._start_holder(source, image)

    async def _start_holder(self, source: str, image: str) -> None:
        name = _name_holder(source)
        if not await self._engine.list_containers([f"{HOLDS}={source}"]):
            config = await self._engine.read_image_config(image)
            if config.get("Volumes"):  # one could put the image's files over the host's programs
                raise EngineRefusal(400, f"image {source} cannot be a project's content, because it declares volumes")
            await self._engine.create(name, sleeper(image, {HOLDS: source}, [], config.get("Env") or ()))
        await self._engine.start(name)
