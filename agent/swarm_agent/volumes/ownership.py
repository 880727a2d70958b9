"""Carries out the leader's orders for one volume's marker and data. Each step may be repeated after a crash.

The steps keep one rule at every moment: an open marker and an equal tag exist together only for whole, current data.
So an old marker is retired before its data leaves, and a new one is written after its data has arrived.
The caller holds the volume's lock. All methods raise VolumeError, EngineError and OSError.
"""

from __future__ import annotations

import logging
from asyncio import to_thread
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from swarm_agent.model.volume.kept_folders import FOLDER
from swarm_agent.model.volume.volume_labels import NAME
from swarm_agent.model.volume.volume_messages import (
    DataOrigin,
    Disposal,
    Dispose,
    Marker,
    MarkerState,
    MovePhase,
    Own,
    Transfer,
    VolumeOrders,
)
from swarm_agent.system.reserve import RESERVE
from swarm_client.rules.folders import clean_path

from . import stamps
from .engine_volumes import EngineVolume, EngineVolumes
from .errors import VolumeBusy, VolumeError
from .holder import HolderContainer
from .stamps import Stamps
from .store import Tag, VolumeStore, is_empty, is_other_mount, rename

log = logging.getLogger(__name__)

VERIFIED = "verified"  # a file in the staging folder of a move

Step = Callable[[], Awaitable[None]]


@dataclass(frozen=True, slots=True)
class Holding:
    """What the host has under one name."""

    name: str
    volume: EngineVolume | None
    marker: Marker | None
    has_data: bool  # False also for a volume whose data was set aside, while stopped containers refer to it
    is_tagged: bool
    stamps: Stamps = field(default_factory=Stamps)

    @property
    def is_external(self) -> bool:
        return self.volume is not None and self.volume.is_external

    @property
    def is_marked(self) -> bool:
        """Whether the engine has the data that the marker describes."""
        return self.has_data and self.is_tagged

    @property
    def generation(self) -> int:
        return self.marker.generation if self.marker is not None else 0

    @property
    def is_current(self) -> bool:
        """Whether the engine has data that was not retired."""
        return self.is_marked and self.marker is not None and self.marker.state is not MarkerState.RETIRED

    def doubt(self, stamp: int = 0) -> str:
        """Why the marked folder may not have the latest data; "" if it has. `stamp`: the last that the leader saw."""
        return self.stamps.doubt(self.name, stamp) if self.is_current else ""

    def mismatch(self, volume_id: str, generation: int) -> str:
        """Why this is not that generation of that volume; "" if it is. It may be sealed."""
        marker, name = self.marker, self.name
        if marker is None:
            return f"volume {name} has no marker on this host; the engine's data root may have been replaced"
        if marker.id != volume_id:
            return f"volume {name} on this host belongs to another record ({marker.id})"
        if marker.generation != generation:
            return f"volume {name} on this host has generation {marker.generation}, but {generation} is expected"
        if marker.state is MarkerState.RETIRED:
            return f"volume {name} has left this host, and its copy here was set aside"
        if not self.has_data:
            return f"volume {name} has vanished from this host; it was removed or pruned, or its disk is not mounted"
        if not self.is_tagged:
            return f"volume {name} was removed from this host and created again, so it lacks its data"
        return ""


def holding(store: VolumeStore, name: str, volume: EngineVolume | None) -> Holding:
    """Blocking."""
    marker, data = store.marker(name), store.data(name)
    is_here = volume is not None and not volume.is_external and volume.mountpoint == str(data)
    is_tagged = is_here and marker is not None and store.is_tagged(name, marker)
    found = stamps.read(store, name, marker) if is_tagged and marker is not None else Stamps()
    return Holding(name, volume, marker, is_here and data.is_dir(), is_tagged, found)


def holdings(store: VolumeStore, volumes: Iterable[EngineVolume], wanted: Iterable[str]) -> dict[str, Holding]:
    """What the host has under the `wanted` names and those of its markers. `volumes`: all of the engine's. Blocking."""
    by_name = {volume.name: volume for volume in volumes}
    names = sorted(filter(NAME.fullmatch, {*store.entries("markers"), *wanted}))
    return {name: holding(store, name, by_name.get(name)) for name in names}


@dataclass(frozen=True, slots=True)
class Ownership:
    engine: EngineVolumes
    store: VolumeStore
    holder: HolderContainer
    unmarked: stamps.UnmarkedCopies
    compared: set[str] = field(default_factory=set)  # with the kernel's mounts, since the engine started

    async def look(self, name: str) -> Holding:
        self.store.data(name)  # checks the name
        return await to_thread(holding, self.store, name, await self.engine.find(name))

    async def require_unused(self, name: str) -> None:
        if running := await self.engine.running(name):
            raise VolumeBusy(f"container {running[0].name} still uses volume {name}")

    def steps(self, orders: VolumeOrders, held: Mapping[str, Holding]) -> Iterator[tuple[str, Step]]:
        """The steps that may change something, with their volumes' names. Each looks again before it acts."""
        markers = {name: it.marker for name, it in held.items() if it.marker is not None}
        for disposal in orders.dispose:
            marker = markers.get(disposal.name)
            if marker and not (disposal.how is Disposal.RETIRE and marker.state is MarkerState.RETIRED):
                yield disposal.name, partial(self.dispose, disposal)
        returning = {own.name for own in orders.own if own.origin is DataOrigin.FORMER}
        for name, marker in markers.items():
            if marker.state is MarkerState.RETIRED and held[name].is_tagged and name not in returning:
                yield name, partial(self._finish_retiring, name)
        for own in orders.own:
            marker = markers.get(own.name)
            if not marker or marker.state is not MarkerState.OPEN or held[own.name].mismatch(own.id, own.generation):
                yield own.name, partial(self.own, own)
            if own.name not in self.compared and held[own.name].is_current:
                yield own.name, partial(self.compare_mounts, own)
        for move in orders.send:
            if move.phase in (MovePhase.STOP, MovePhase.FINISH):
                yield move.name, partial(self.seal, move)

    # --- owning ------------------------------------------------------------------------------------------------------

    async def own(self, order: Own) -> None:
        held = await self.look(order.name)
        marker = held.marker
        is_new = marker is None or marker.id != order.id or marker.generation < order.generation
        if is_new and order.origin is not DataOrigin.NONE:
            await self._take(order, held)
            await self.stamp(order)
        elif reason := held.mismatch(order.id, order.generation):
            raise VolumeError(reason)
        elif marker is not None and marker.state is MarkerState.SEALED and marker.sealed_by == order.reopen:
            await self._open(order)

    async def _open(self, order: Own) -> None:
        marker = Marker(id=order.id, generation=order.generation, state=MarkerState.OPEN)
        await to_thread(self.store.write_marker, order.name, marker)
        log.info("volume %s: generation %d is open on this host", order.name, order.generation)

    async def compare_mounts(self, order: Own) -> None:
        """Put the volume in doubt if its task still writes to the folder in the engine's former data root.

        Raises VolumeBusy while the agent's sandbox keeps it from marking the copy. The task may end meanwhile."""
        if order.name in self.compared:
            return
        held, folder = await self.look(order.name), self.store.data(order.name)
        is_outdated = await to_thread(self.unmarked.has, folder) or await self.engine.is_written_elsewhere(order.name)
        if held.marker is not None and is_outdated:
            await to_thread(self.unmarked.add, folder)
            try:
                await to_thread(stamps.mark_outdated, self.store, order.name, held.marker)
            except OSError as error:
                fact = f"volume {order.name} lacks what its task wrote in the engine's former data root"
                raise VolumeBusy(f"{fact}; run site.yml first ({error.strerror})") from None
            log.error("volume %s: a container has written to another folder, so this copy is outdated", order.name)
            await to_thread(self.unmarked.remove, folder)
        self.compared.add(order.name)

    async def stamp(self, order: Own) -> None:
        """Raise the volume's stamp, unless the data is in doubt. A full disk is no reason to stop using it."""
        held = await self.look(order.name)
        if held.marker is not None and not held.mismatch(order.id, order.generation) and not held.doubt(order.stamp):
            try:
                await to_thread(stamps.advance, self.store, order.name, held.marker)
            except OSError as error:
                log.warning("volume %s: cannot update the stamp that detects outdated data: %s", order.name, error)

    async def _take(self, order: Own, held: Holding) -> None:
        name = order.name
        if held.is_external:
            remedy = "give the service's volume another name"  # removing it may delete the data of its driver
            raise VolumeError(f"this host has a volume {name} with a driver or options; {remedy}")
        if order.origin in (DataOrigin.COPY, DataOrigin.RESTORE):
            await self._install(order, held)
        elif order.origin is DataOrigin.FORMER:
            await self._go_back(order, held)
        elif order.origin is DataOrigin.ANONYMOUS:
            await self._take_over(order, held)
        else:
            if order.origin is DataOrigin.ADOPT and not held.has_data:
                raise VolumeError(f"volume {name} cannot be adopted, because this host does not have it")
            if order.origin is DataOrigin.EMPTY:
                await self._vacate(held)
            await self._use(order, create=order.origin is DataOrigin.EMPTY or not held.has_data)
        await self._open(order)

    async def _use(self, order: Own, *, create: bool) -> None:
        if create:
            await self.engine.create(order.name, order.labels)
            await to_thread(self.store.data(order.name).mkdir, mode=0o755, exist_ok=True)
        await to_thread(self.store.write_tag, order.name, Tag(order.id, order.generation))

    async def _take_over(self, order: Own, held: Holding) -> None:
        """The earlier container is left without that folder, so it cannot start again on an empty one."""
        if held.has_data and await to_thread(self._was_installed, order):
            return
        folder, container = clean_path(order.labels.get(FOLDER, "")), await self.engine.container(order.copy_id)
        if container is not None and container.runs:
            raise VolumeBusy(f"container {container.name} is still running with the data of {folder}")
        anonymous = container.anonymous.get(folder) if container is not None else None
        source = self.store.data(anonymous) if anonymous else None
        if container is not None and source is None:
            await self._use(order, create=not held.has_data)
        elif source is not None and await to_thread(source.is_dir):
            await self._put(order, held, source)
        else:
            raise VolumeError(
                f"the data of {folder} was removed with container {order.copy_id[:12]}; to start without it, run: "
                f"swarm volume adopt {order.name} NODE --empty --force"
            )

    async def _go_back(self, order: Own, held: Holding) -> None:
        """The former data is still in the engine, or the failed installation has set it aside."""
        name, former = order.name, (order.id, order.former)
        kept = await to_thread(self.store.copies)
        copies = [it.id for it in kept if (it.volume_id, it.generation) == former and not it.move_id]
        tag = await to_thread(self.store.tag, name) if held.has_data else None
        if tag is not None and (tag.id, tag.generation) in (former, (order.id, order.generation)) and not copies:
            await to_thread(self.store.write_tag, name, Tag(order.id, order.generation))
        elif copies:
            await self._install(replace(order, origin=DataOrigin.COPY, copy_id=copies[0]), held)
        else:
            raise VolumeError(f"the former data of volume {name} is not on this host")

    async def _install(self, order: Own, held: Holding) -> None:
        source = await to_thread(self._source, order)
        if source is None:
            if held.has_data and await to_thread(self._was_installed, order):
                return
            raise VolumeError(f"the copy {order.copy_id} of volume {order.name} is not on this host")
        await self._put(order, held, source)

    async def _put(self, order: Own, held: Holding, source: Path) -> None:
        await self._vacate(held)
        await self.engine.create(order.name, order.labels)
        inode = (await to_thread(source.stat)).st_ino
        await to_thread(self.store.write_tag, order.name, Tag(order.id, order.generation, inode))
        await to_thread(rename, source, self.store.data(order.name))

    def _source(self, order: Own) -> Path | None:
        if order.origin is DataOrigin.RESTORE:
            folder = self.store.folder("backups", order.copy_id)
        elif not ((folder := self.store.folder("moves", order.copy_id)) / VERIFIED).exists():
            folder = self.store.folder("set-aside", order.copy_id)
        return folder / "data" if (folder / "data").is_dir() else None

    def _was_installed(self, order: Own) -> bool:
        return self.store.tag(order.name) == Tag(order.id, order.generation, self.store.data(order.name).stat().st_ino)

    async def _vacate(self, held: Holding) -> None:
        """Retire the marker, and set aside whatever the engine has under this name."""
        name, marker = held.name, held.marker
        if held.has_data:
            await self.require_unused(name)
        if held.has_data and is_other_mount(data := self.store.data(name), data.parent):
            raise VolumeError(f"{data} is a mount point, so its data cannot be set aside; unmount it first")
        if marker is not None and marker.state is not MarkerState.RETIRED:
            await to_thread(self.store.write_marker, name, replace(marker, state=MarkerState.RETIRED))
        if held.has_data and not await to_thread(is_empty, self.store.data(name)):
            path = await to_thread(self.store.set_aside, name, marker if held.is_tagged else None)
            log.info("volume %s: its data on this host was set aside in %s", name, path)

    # --- giving up ---------------------------------------------------------------------------------------------------

    async def seal(self, order: Transfer) -> None:
        """Close the volume for good, unless the leader aborts this move."""
        held = await self.look(order.name)
        if (reason := held.mismatch(order.id, order.generation)) or held.marker is None:
            raise VolumeError(reason)
        if held.marker.state is MarkerState.OPEN:
            await self.require_unused(order.name)
            sealed = replace(held.marker, state=MarkerState.SEALED, sealed_by=order.move_id)
            await to_thread(self.store.write_marker, order.name, sealed)
            log.info("volume %s: sealed for move %s", order.name, order.move_id)
        elif held.marker.sealed_by != order.move_id:
            raise VolumeError(sealed_text(order.name, held.marker))

    async def dispose(self, order: Dispose) -> None:
        held = await self.look(order.name)
        marker = held.marker
        if marker is None or marker.id != order.id or marker.generation > order.generation:
            return
        if order.how is Disposal.RETIRE:
            if marker.generation < order.generation:
                await self._retire(held)
            return
        if marker.state is MarkerState.RETIRED:
            await self._retire(held)
            if held.is_tagged and await self.engine.find(order.name):  # it must work as a plain volume again
                await to_thread(self.store.data(order.name).mkdir, mode=0o755, exist_ok=True)
        elif order.how is Disposal.DELETE and held.is_tagged:
            await self._delete(held)
        await self._let_go(order.name)
        await to_thread(self.store.remove_marker, order.name)
        log.info("volume %s: no longer managed on this host", order.name)

    async def _finish_retiring(self, name: str) -> None:
        held = await self.look(name)
        if held.marker is not None and held.marker.state is MarkerState.RETIRED:
            await self._retire(held)

    async def _retire(self, held: Holding) -> None:
        """Set the marked data aside. The engine's volume goes too, once no stopped container refers to it: those keep
        the logs of earlier tasks. Until then it has no data folder, so no container can start on it."""
        await self._vacate(held if held.is_tagged else Holding(held.name, None, held.marker, False, False))
        if held.is_tagged:
            if (data := self.store.data(held.name)).is_dir():
                await to_thread(data.rmdir)  # it is empty
            await self._let_go(held.name)
            await self.engine.remove(held.name)

    async def _let_go(self, name: str) -> None:
        await self.holder.change(lambda names: names - {name})

    async def _delete(self, held: Holding) -> None:
        users = await self.engine.users(held.name)
        if others := [user for user in users if user.runs or not user.task_id]:
            raise VolumeBusy(f"container {others[0].name} still uses volume {held.name}")
        await to_thread(RESERVE.free_portion)
        for user in users:
            await self.engine.remove_stopped(user)
        await self._let_go(held.name)
        if not await self.engine.remove(held.name):
            raise VolumeBusy(f"a container still uses volume {held.name}")


def sealed_text(name: str, marker: Marker) -> str:
    return f"volume {name} is sealed on this host by move {marker.sealed_by}"
