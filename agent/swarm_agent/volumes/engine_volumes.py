"""The engine calls about volumes. All raise EngineError.

Pitfall: the engine's list of containers has the last state that it could save (moby, `Container.CheckpointTo`). A
container that exits on a full disk stays "running" there, also when the disk has room again. An inspection is right.
"""

from __future__ import annotations

import json
import re
from collections.abc import AsyncIterator, Collection, Mapping
from pathlib import Path
from typing import Any

import msgspec

from swarm_agent.model.service.container_labels import OWN_LABEL, VOLUMES_HOLDER, believed
from swarm_agent.system.engine import EngineHttp, EngineRefusal, lines, suppress_refusal
from swarm_client.rules.folders import clean_path, is_inside

from . import writers
from .errors import VolumeBusy

ANONYMOUS = re.compile(r"[0-9a-f]{64}")
"""The form of the names that the engine gives to anonymous volumes. A user may choose such a name too."""
_UNNAMED_LABELS = ("com.docker.volume.anonymous", "swarm.content.task")
"""The engine's, and that of a task's copy of its content."""
_LABELS_ANONYMOUS = 23  # the first version of the engine that sets its label
TASK_ID_LABEL = "com.docker.swarm.task.id"
HOLDER_LABEL = OWN_LABEL[VOLUMES_HOLDER]
"""On the container of holder.py."""


class EngineVolume(msgspec.Struct, frozen=True, rename="pascal"):
    name: str
    driver: str = "local"
    mountpoint: str = ""
    options: dict[str, str] | None = None
    labels: dict[str, str] | None = None

    @property
    def is_external(self) -> bool:
        """Whether a driver or its options (bind, NFS, tmpfs) decide where the data is."""
        return self.driver != "local" or bool(self.options)


class _MountPoint(msgspec.Struct, frozen=True, rename="pascal"):
    name: str = ""
    destination: str = ""
    driver: str = ""


class VolumeUser(msgspec.Struct, frozen=True, rename="pascal"):
    """A container that mounts a volume."""

    id: str
    names: list[str] | None = None
    state: str = ""
    labels: dict[str, str] | None = None
    mounts: list[_MountPoint] | None = None

    @property
    def name(self) -> str:
        return self.names[0].lstrip("/") if self.names else self.id[:12]

    @property
    def task_id(self) -> str:
        return believed(self.names or (), self.labels or {}).get(TASK_ID_LABEL, "")

    @property
    def volumes(self) -> set[str]:
        return {mount.name for mount in self.mounts or []} - {""}

    @property
    def anonymous(self) -> dict[str, str]:
        """The names of its anonymous volumes and its copies of content, by folder. Only the task's spec tells them
        from a named volume whose name has the same form, so the leader checks the folders against it."""
        local = (it for it in self.mounts or [] if it.driver == "local" and ANONYMOUS.fullmatch(it.name))
        return {clean_path(it.destination): it.name for it in local}

    def beside(self, name: str) -> set[str]:
        """Its folders inside or around its mounts of this volume that are anonymous volumes."""
        own = [it.destination for it in self.mounts or [] if it.name == name]
        return {it for it in self.anonymous if any(is_inside(it, at) or is_inside(at, it) for at in own)}

    @property
    def is_holder(self) -> bool:
        return HOLDER_LABEL in believed(self.names or (), self.labels or {})

    @property
    def runs(self) -> bool:
        """Paused and restarting containers count too."""
        return self.state not in ("created", "exited", "dead")


class _Listing(msgspec.Struct, frozen=True, rename="pascal"):
    volumes: list[EngineVolume] | None = None


class EngineVolumes:
    def __init__(self, engine: EngineHttp) -> None:
        self._engine = engine
        self._labels_anonymous = False
        self._seen_running: set[str] = set()  # the containers that were inspected since the last unmount

    async def data_root(self) -> Path:
        """It also notes the engine's version, so call it again after the engine has restarted."""
        info = await self._engine.get(dict[str, Any], "/info")
        major = info.get("ServerVersion", "").partition(".")[0]
        self._labels_anonymous = major.isdecimal() and int(major) >= _LABELS_ANONYMOUS
        return Path(info["DockerRootDir"])

    def may_be_anonymous(self, volume: EngineVolume) -> bool:
        """An old engine leaves only the name's form to go by."""
        is_labelled = any(label in (volume.labels or {}) for label in _UNNAMED_LABELS)
        return bool(ANONYMOUS.fullmatch(volume.name)) and (is_labelled or not self._labels_anonymous)

    async def all(self) -> list[EngineVolume]:
        return (await self._engine.get(_Listing, "/volumes")).volumes or []

    async def find(self, name: str) -> EngineVolume | None:
        with suppress_refusal(404):
            return await self._engine.get(EngineVolume, f"/volumes/{name}")
        return None

    async def create(self, name: str, labels: Mapping[str, str]) -> None:
        await self._engine.ask("POST", "/volumes/create", body={"Name": name, "Driver": "local", "Labels": labels})

    async def remove(self, name: str) -> bool:
        """Returns False if a container refers to the volume, even a stopped one."""
        try:
            await self._engine.ask("DELETE", f"/volumes/{name}")
        except EngineRefusal as error:
            if error.status not in (404, 409):
                raise
            return error.status == 404
        return True

    async def users(self, name: str) -> list[VolumeUser]:
        """The containers that mount the volume, except the holder."""
        query = {"all": "1", "filters": json.dumps({"volume": [name]})}
        listed = await self._engine.get(list[VolumeUser], "/containers/json", query)
        return [await self._correct_state(user) for user in listed if name in user.volumes and not user.is_holder]

    async def container(self, container_id: str) -> VolumeUser | None:
        query = {"all": "1", "filters": json.dumps({"id": [container_id]})}
        listed = await self._engine.get(list[VolumeUser], "/containers/json", query)
        found = next((it for it in listed if it.id == container_id), None)
        return await self._correct_state(found) if found is not None else None

    async def _correct_state(self, listed: VolumeUser) -> VolumeUser:
        """Return a listed container with its true state."""
        if not listed.runs:
            return listed
        state = "dead"
        with suppress_refusal(404):
            state = (await self._engine.get(dict[str, Any], f"/containers/{listed.id}/json"))["State"]["Status"]
        return msgspec.structs.replace(listed, state=state)

    async def running_on(self, names: Collection[str]) -> list[VolumeUser]:
        """The running containers that mount one of these volumes, except the holder.

        An idle host calls this regularly, so it inspects a container again only after `changes` has seen an unmount."""
        query = {"filters": json.dumps({"volume": sorted(names)})}
        listed = await self._engine.get(list[VolumeUser], "/containers/json", query) if names else []
        seen = self._seen_running
        for user in (it for it in listed if not it.is_holder and it.id not in seen):
            if (await self._correct_state(user)).runs:
                seen.add(user.id)
        return [user for user in listed if user.id in seen]

    async def in_use(self, names: set[str]) -> set[str]:
        """Return those of these volumes that a running container mounts, except the holder."""
        return names & {name for user in await self.running_on(names) for name in user.volumes}

    async def running(self, name: str) -> list[VolumeUser]:
        """The running containers that mount the volume. Raises VolumeBusy if the kernel knows one more writer."""
        if forgotten := await writers.describe_forgotten_writer(self._engine, name):
            raise VolumeBusy(forgotten)
        return [user for user in await self.users(name) if user.runs]

    async def is_written_elsewhere(self, name: str) -> bool:
        """Whether a running container of this volume writes to another folder than the volume's."""
        running = [user for user in await self.users(name) if user.runs]
        return any([await writers.writes_elsewhere(self._engine, user.id, name) for user in running])

    async def remove_stopped(self, container: VolumeUser) -> None:
        await self._engine.ask("DELETE", f"/containers/{container.id}", {"v": "1"})

    async def changes(self) -> AsyncIterator[tuple[str, str]]:
        """Yield (action, name) for each event of a volume, and two empty strings once the stream is open."""
        filters = json.dumps({"type": ["volume"]})
        async with self._engine.stream("GET", "/events", {"filters": filters}) as content:
            self._seen_running = set()
            yield "", ""
            async for line in lines(content):
                event = msgspec.json.decode(line)
                if event.get("Action") == "unmount":
                    self._seen_running = set()  # a new set, so that inspections under way go to the old one
                yield event.get("Action", "?"), event.get("Actor", {}).get("ID", "")
