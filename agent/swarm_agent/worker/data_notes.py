"""What a host notes about a task beside its data: its host name, and how far its first start has come.

A note is an extended attribute of the volume's folder, which containers cannot see. So it follows the data through
moves, exports, backups, restores and previews. For a path of the host or a driver's volume, it is a file of this host.
Each service and slot has its own note, because several can share a volume.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import os
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import msgspec

from swarm_agent.model.objects import Task
from swarm_agent.model.service.extensions import follows_compose
from swarm_agent.model.service.runs import stack_in
from swarm_agent.model.volume.volume_labels import name_of
from swarm_agent.pki.files import sync_folder, write_vital
from swarm_agent.system.engine import EngineHttp
from swarm_agent.volumes.engine_volumes import EngineVolumes
from swarm_agent.volumes.foreign.containers import may_hold_data
from swarm_agent.volumes.store import read_file
from swarm_client.rules.folders import clean_path

FOLDER = "swarm-notes"  # in the state folder
ATTRIBUTE = "trusted.swarm.task."
MOST_ATTRIBUTES = 16  # ext4 has 4 KiB for all attributes of a folder, and its stamp must always fit
_HIDDEN = ("/home/", "/root/", "/tmp/", "/var/tmp/")  # by the agent's sandbox


class Note(msgspec.Struct, frozen=True, omit_defaults=True):
    hostname: str = ""
    is_half_set_up: bool = False  # its program began to initialise this data, and has not finished


@dataclass(frozen=True, slots=True)
class DataPlace:
    """A writable mount. `source` is a volume's name or a path of the host. `root` is the folder of a plain volume, and
    `folder` what the container sees, unless the agent cannot read that."""

    source: str
    target: str = ""
    root: Path | None = None
    folder: Path | None = None
    is_new: bool = False  # the engine will create the volume
    subpath: str = ""

    def narrow(self, path: str) -> DataPlace:
        """Return the part of the place that the container sees at a path inside of it."""
        if (below := os.path.relpath(path, self.target)) == ".":
            return self
        folder = self.folder / below if self.folder else None
        return replace(self, target=path, folder=folder, subpath=os.path.join(self.subpath, below))

    def may_have_files(self) -> bool:
        """Return False if the folder is known to have no regular file, apart from hidden ones. Blocking."""
        if self.folder is None or self.folder.is_file():
            return not self.is_new
        due = [str(self.folder)]
        while due:
            with contextlib.suppress(FileNotFoundError), os.scandir(due.pop()) as entries:
                for entry in entries:
                    if entry.is_dir(follow_symlinks=False):
                        due.append(entry.path)
                    elif entry.is_file(follow_symlinks=False) and not entry.name.startswith("."):
                        return True
        return False


def keeps_notes(task: Task) -> bool:
    """Return whether the task belongs to a Compose service that keeps running."""
    return follows_compose(task.service_labels) and task.job_iteration is None and task.spec.container_spec is not None


def name_service(task: Task) -> str:
    """Return the service's name in its file, which a preview shares with its seed."""
    return task.service_name.removeprefix(f"{stack_in(task.service_labels)}_")


def name_note(task: Task) -> str:
    return f"{name_service(task)}.{task.slot}"


async def locate_source(engine: EngineHttp, source: str, target: str = "", subpath: str = "") -> DataPlace:
    """Raises EngineError."""
    if source.startswith("/"):
        is_hidden = f"{await asyncio.to_thread(os.path.realpath, source)}/".startswith(_HIDDEN)
        return DataPlace(source, target, folder=None if is_hidden else Path(source))
    volume = await EngineVolumes(engine).find(source)
    if volume is None:
        return DataPlace(source, target, is_new=True, subpath=subpath)
    if volume.is_external:
        return DataPlace(source, target)
    return DataPlace(source, target, Path(volume.mountpoint), Path(volume.mountpoint, subpath), subpath=subpath)


async def locate_data(engine: EngineHttp, task: Task) -> list[DataPlace]:
    """Return the places of the data that outlasts the task, in the order of their targets. Raises EngineError."""
    places = []
    for mount in sorted(task.spec.container.mounts, key=lambda it: it.target):
        source = name_of(mount, task.service_name, task.slot) or mount.source.rstrip("/")
        if mount.type in ("volume", "bind") and not mount.read_only and may_hold_data(source) and "{{" not in source:
            subpath = mount.volume_options.subpath if mount.volume_options is not None else ""
            places.append(await locate_source(engine, source, clean_path(mount.target), subpath))
    return places


class DataNotes:
    """`name` is that of a service's slot, as `name_note` gives it."""

    def __init__(self, state_dir: Path) -> None:
        self._folder = state_dir / FOLDER
        self._writing = asyncio.Lock()

    async def read(self, name: str, places: Sequence[DataPlace]) -> list[Note | None]:
        """Return the note of each place."""
        return await asyncio.to_thread(lambda: [self._read(name, place) for place in places]) if places else []

    async def change(self, name: str, places: Iterable[DataPlace], *, on_host: bool = False, **fields: Any) -> None:
        """Set fields of the notes, durably. With `on_host`, this host keeps a copy, which counts for data without a
        note, such as that of an older backup. Raises OSError."""
        async with self._writing:
            for place in places:
                await asyncio.to_thread(self._change, name, place, on_host, fields)

    def _locate_file(self, name: str, place: DataPlace) -> Path:
        return self._folder / f"{hashlib.sha256(f'{name} {place.source}'.encode()).hexdigest()[:32]}.json"

    def _read(self, name: str, place: DataPlace) -> Note | None:
        return _read_attribute(name, place) or read_file(self._locate_file(name, place), Note)

    def _change(self, name: str, place: DataPlace, on_host: bool, fields: dict[str, Any]) -> None:
        old = self._read(name, place)
        new = msgspec.structs.replace(old or Note(), **fields)
        is_on_volume = new == _read_attribute(name, place) or _write_attribute(name, place, new)
        if new != old and (on_host or not is_on_volume):
            write_vital(self._locate_file(name, place), msgspec.json.encode(new))


def _read_attribute(name: str, place: DataPlace) -> Note | None:
    if place.root is None:
        return None
    try:
        return msgspec.json.decode(os.getxattr(place.root, ATTRIBUTE + name), type=Note)
    except (OSError, msgspec.DecodeError):
        return None


def _write_attribute(name: str, place: DataPlace, note: Note) -> bool:
    """Return False if the place cannot have the attribute."""
    if place.root is None:
        return False
    try:
        if len({*os.listxattr(place.root), ATTRIBUTE + name}) > MOST_ATTRIBUTES:
            return False
        os.setxattr(place.root, ATTRIBUTE + name, msgspec.json.encode(note))
    except OSError:
        return False
    sync_folder(place.root)
    return True
