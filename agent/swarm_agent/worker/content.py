"""Gives each task its own copy of its content (model/project_folders.py), as a volume that goes with the task.

The engine makes the copy: it fills an empty volume from the image when it creates a container that mounts it.
No task runs on a content image, so `docker system prune --all` would delete it, and the next task could not start.
A sleeping container therefore holds each such image while a task here needs it.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import itertools
import os
import posixpath
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

from msgspec.structs import replace

from swarm_agent.engine import EngineRefusal
from swarm_agent.model.objects import Task
from swarm_agent.model.project_folders import CONTENT, CONTENT_ROOT, MAX_WRITTEN, content_mounts
from swarm_agent.model.specs import Mount, VolumeOptions
from swarm_agent.model.times import parse_rfc3339
from swarm_agent.volumes.engine_volumes import EngineVolumes
from swarm_agent.volumes.errors import VolumeError
from swarm_agent.volumes.holder import sleeper

from .engine_calls import Engine

COPY_OF = "swarm.content.task"  # on a copy, and on the container that makes it: the task's id
HOLDS = "swarm.content.image"  # on a holder: the mount's source
COPY_SECONDS = 1800.0
_CACHES = ("__pycache__",)


def _hashed(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


def _copy_name(task: Task, source: str) -> str:
    """It looks like an anonymous volume's name, so the host does not report it as data."""
    return _hashed(f"{task.id} {source}")


def as_volume(task: Task, mount: Mount) -> Mount:
    """A mount of content as a mount of the task's copy. Other mounts stay."""
    if mount.type != CONTENT:
        return mount
    options = VolumeOptions(no_copy=True, subpath=mount.volume_options.subpath if mount.volume_options else "")
    return replace(mount, type="volume", source=_copy_name(task, mount.source), volume_options=options)


class ContentCopies:
    """`wanted()` gives the tasks that should run on this host. The methods raise EngineError."""

    def __init__(self, engine: Engine, wanted: Callable[[], Iterable[Task]]) -> None:
        self._engine = engine
        self._volumes = EngineVolumes(engine)
        self._wanted = wanted
        self._holding = asyncio.Lock()

    async def make(self, task: Task, images: dict[str, str]) -> None:
        """Make the task's copies anew. `images`: the engine's name for each source."""
        if images:
            await self.remove(task.id)  # a crash may have left half a copy
        for source, image in images.items():
            await self._hold(source, image)
            name, labels = _copy_name(task, source), {COPY_OF: task.id}
            mount = {"Type": "volume", "Source": name, "Target": CONTENT_ROOT, "VolumeOptions": {"Labels": labels}}
            body = {"Image": image, "Cmd": ["none"], "Labels": labels, "HostConfig": {"Mounts": [mount]}}
            await self._engine.ask(
                "POST", "/containers/create", {"name": f"swarm-copy-{name}"}, body, timeout=COPY_SECONDS
            )
            await self._engine.remove(f"swarm-copy-{name}")

    async def folder(self, task: Task, mount: Mount) -> Path:
        """Where a copy is. Raises VolumeError if it is gone, or if the engine has put an empty volume in its place."""
        volume = await self._volumes.find(_copy_name(task, mount.source))
        if volume is None or COPY_OF not in (volume.labels or {}):
            raise VolumeError(f"the files for {mount.target} were pruned while the task was prepared")
        return Path(volume.mountpoint)

    async def written(self, task: Task, container_id: str) -> list[str]:
        """Some of the files that the container has written to its copies, by their paths in it."""
        found: list[str] = []
        for mount in (mount for mount in content_mounts(task.spec) if not mount.read_only):
            with contextlib.suppress(EngineRefusal, VolumeError):  # somebody has removed the container
                since = parse_rfc3339((await self._engine.inspect(container_id)).created)
                files = _newer(await self.folder(task, mount), since, mount.target)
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
            needed = {mount.source for task in self._wanted() for mount in content_mounts(task.spec)}
            for holder in (it for it in holders if (it.labels or {})[HOLDS] not in needed):
                await self._engine.remove(holder.id)

    async def _hold(self, source: str, image: str) -> None:
        name = f"swarm-content-holder-{_hashed(source)[:12]}"
        async with self._holding:
            if not await self._engine.list_containers([f"{HOLDS}={source}"]):
                await self._engine.create(name, sleeper(image, {HOLDS: source}, []))
            await self._engine.start(name)


def _newer(root: Path, since: int, target: str) -> Iterator[str]:
    """The files that were written after this time. Empty ones may be the engine's mount points. Blocking."""
    for folder, folders, names in os.walk(root):
        folders[:] = sorted(set(folders).difference(_CACHES))
        for name in sorted(names):
            with contextlib.suppress(OSError):
                status = os.lstat(path := os.path.join(folder, name))
                if status.st_size and min(status.st_mtime_ns, status.st_ctime_ns) > since:
                    yield posixpath.join(target, os.fsencode(os.path.relpath(path, root)).decode(errors="replace"))
