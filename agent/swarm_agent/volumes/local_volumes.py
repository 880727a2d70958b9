"""This host's volumes: follows the leader's orders, guards the starts of containers, and reports the result.

One loop compares the complete orders with the disk, whenever they or the engine's volumes change. It does the short
steps itself. Long ones (measuring, copying, deleting) are jobs (jobs.py).
Nothing runs before the first orders, and nothing that they do not name is changed.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import secrets
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Container, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any
from weakref import WeakValueDictionary

from swarm_agent.model.objects import Task
from swarm_agent.model.volume.volume_labels import NAME, mounts_of
from swarm_agent.model.volume.volume_messages import (
    DataOrigin,
    Dispose,
    MarkerState,
    Own,
    Survey,
    Transfer,
    VolumeOrders,
    VolumeReport,
)
from swarm_agent.pki import tls
from swarm_agent.pki.files import NodeCertificate
from swarm_agent.system.background import end, is_set_within, spawn
from swarm_agent.system.engine import EngineError, EngineGone, EngineHttp, EngineRefusal
from swarm_agent.transfers.tunnel import Tunnel

from . import moves, reports
from .engine_volumes import ANONYMOUS, EngineVolumes
from .errors import VolumeBusy, VolumeError
from .foreign.starts import list_written, require_no_copy
from .foreign.watch import ForeignWatch
from .holder import HolderContainer
from .jobs import PROGRESS_INTERVAL, Jobs
from .moves import FetchImage, PassRequest, PassVerdict
from .ownership import Holding, Ownership, Step, holdings, sealed_text
from .programs import FolderUsage
from .sizes import Sizes, Subject
from .stamps import UnmarkedCopies
from .store import VolumeStore, is_empty

log = logging.getLogger(__name__)

FIRST_RETRY, LONGEST_RETRY = 0.02, 5.0  # seconds between the attempts of a step that failed
RESCAN_INTERVAL = 30.0  # seconds; this finds what the engine has no event for
RECONNECT = 1.0  # seconds between attempts to reach the engine's events
STAMP_INTERVAL = 240.0  # seconds; with a rescan and the report, the leader has a new stamp within five minutes
IDLE_AFTER = 2.0  # seconds without a container after which a volume is held; a task's restart is usually shorter
LOCK_TIMEOUT = 0.2  # seconds; a start or a backup may hold a lock for long, and other volumes must not wait for it


@dataclass(eq=False)
class LocalVolumes:
    engine: EngineHttp
    certificate: Callable[[], NodeCertificate]
    port: int  # the gossip port, which transfers also use
    publish: Callable[[VolumeReport], None]
    fetch: FetchImage
    list_copies: Callable[[], set[str]] = set  # the volumes that replace an original (originals.py); blocking
    state_folder: Path | None = None

    def __post_init__(self) -> None:
        self._engine = EngineVolumes(self.engine)
        self._ownership: Ownership | None = None  # until the engine has named its data root
        self._orders = VolumeOrders()
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._wake = asyncio.Event()
        self._loops: set[asyncio.Task[None]] = set()
        self._jobs = Jobs(self.port, lambda: tls.client_context(self.certificate()), self.fetch, self._wake.set)
        self._serving: dict[asyncio.Task[Any], tuple[str, str]] = {}  # → name and id of the move
        self._sizes = Sizes(self._wake.set)
        self._live: dict[str, Subject] = {}
        self._holder = HolderContainer(self.engine)
        self._marked: dict[str, MarkerState] = {}  # the volumes that this host owns, or has owned
        self._foreign = ForeignWatch(
            self.engine, lambda: set(self._marked), self._wake.set, self._hold_idle, self._find_store, self.list_copies
        )
        self._use_changed = asyncio.Event()
        self._pruning = asyncio.Lock()
        self._scratch: set[str] = set()  # the folders in use
        self._stamp_at = 0.0  # when the stamps rise next

    def order(self, orders: VolumeOrders) -> None:
        if (orders.own, orders.send) != (self._orders.own, self._orders.send) or not self._loops:
            self._use_changed.set()
        self._orders = orders
        self._wake.set()
        if not self._loops:
            spawn(self._loops, self._follow_orders(), "volume orders")
            spawn(self._loops, self._follow_engine(), "volume events")
            spawn(self._loops, self._sizes.run(), "volume sizes")
            spawn(self._loops, self._follow_use(), "volume holder")
            spawn(self._loops, self._foreign.follow_events(), "events of foreign containers")
            spawn(self._loops, self._foreign.run(), "foreign containers")

    async def stop(self, *, leave: bool = False) -> None:
        """Markers and data stay, also when the host leaves its cluster."""
        await end(*self._loops)
        await end(*self._serving)
        await self._jobs.stop()
        if leave:
            with contextlib.suppress(EngineError):
                await self._holder.change(lambda _: ())
            with contextlib.suppress(EngineError, OSError):
                await self._foreign.release_all()

    @property
    def owned(self) -> set[str]:
        """The names of this host's managed volumes."""
        return _names(self._orders.own)

    def list_sizes(self) -> dict[str, int]:
        """Return the last measured bytes of each volume that has its data here, by name."""
        return {name: usage.size for name, subject in self._live.items() if (usage := self._sizes.of(subject))}

    def list_reserved_names(self, stack: str) -> list[str]:
        """Return the container names that a stack's tasks keep from its Compose project, or are about to."""
        return [name for name, owner in self._foreign.reserving.items() if owner.partition("/")[0] == stack]

    def list_outdated_names(self, stack: str) -> dict[str, list[str]]:
        """Return the container names that stay reserved without the stack's tasks, with the volumes that cause it."""
        volumes: dict[str, list[str]] = {}
        for note in self._foreign.outdated:
            for name in (name for name, owner in note.names.items() if owner.partition("/")[0] == stack):
                volumes.setdefault(name, []).append(note.volume)
        return volumes

    def lock(self, name: str) -> asyncio.Lock:
        """Whoever holds it may rely on the volume's marker and data staying as they are."""
        return self._locks.setdefault(name, asyncio.Lock())

    async def _owner(self) -> Ownership:
        if self._ownership is None:
            store = VolumeStore(await self._engine.data_root())
            self._ownership = Ownership(self._engine, store, self._holder, UnmarkedCopies(self.state_folder))
        return self._ownership

    async def _find_store(self) -> VolumeStore:
        return (await self._owner()).store

    # --- for backups -------------------------------------------------------------------------------------------------

    async def root(self) -> Path:
        """The agent's own folder on the volumes' file system."""
        return await asyncio.to_thread((await self._owner()).store.create_home)

    async def data_of(self, volume_id: str, generation: int) -> Path:
        """The data of a volume that this host owns. Raises ClusterError unless it is that generation's.

        It raises the stamp, so that the cluster notices a disk that goes back to before the backup."""
        order = next((order for order in self._orders.own if order.id == volume_id), None)
        if order is None:
            raise VolumeError(f"this host does not own volume {volume_id}")
        ownership = await self._owner()
        async with self.lock(order.name):
            _require_open(await ownership.look(order.name), volume_id, generation, order.stamp)
            await ownership.stamp(order)
        self._wake.set()
        return ownership.store.data(order.name)

    @contextlib.asynccontextmanager
    async def scratch(self) -> AsyncIterator[Path]:
        """A new folder on the volumes' file system. It is deleted after the block, or by the next agent."""
        self._scratch.add(entry := secrets.token_hex(6))
        try:
            yield await asyncio.to_thread((await self._owner()).store.create, "scratch", entry)
        finally:
            self._scratch.remove(entry)
            self._wake.set()

    async def add_copy(self, name: str, folder: Path) -> str:
        """Keep a scratch folder's `data` as a copy of a volume. Returns the copy's id."""
        return await asyncio.to_thread((await self._owner()).store.add_copy, name, folder)

    # --- for clean-ups -----------------------------------------------------------------------------------------------

    async def is_managed(self, name: str) -> bool:
        """Whether the engine's volume of this name is a managed one. Raises EngineError."""
        return bool(NAME.fullmatch(name)) and (await (await self._owner()).look(name)).is_current

    async def confirm_owned(self) -> dict[str, int]:
        """Look at the owned volumes now, and return the generation of each usable one by id. Raises EngineError."""
        ownership, confirmed = await self._owner(), {}
        for order in self._orders.own:
            with contextlib.suppress(VolumeError, OSError):
                _require_open(await ownership.look(order.name), order.id, order.generation, order.stamp)
                if not await asyncio.to_thread(is_empty, ownership.store.data(order.name)):
                    confirmed[order.id] = order.generation
        return confirmed

    async def delete_copy(self, copy_id: str) -> None:
        """Delete a set-aside copy if it exists, and wait until its space is free. Raises VolumeError, EngineError."""
        store = (await self._owner()).store
        copy = next((it for it in await asyncio.to_thread(store.copies) if it.id == copy_id), None)
        if copy is None:
            return
        async with self.lock(copy.name):
            if any(it.name == copy.name and it.origin is not DataOrigin.NONE for it in self._orders.own):
                raise VolumeBusy(f"volume {copy.name} is having its data replaced, and may need the copy {copy_id}")
            try:
                trashed = await asyncio.to_thread(store.throw_away, store.folder("set-aside", copy_id))
            except OSError as error:
                raise VolumeError(f"cannot delete the copy {copy_id}: {error}") from None
        log.info("volume %s: deleting the copy %s at a user's request", copy.name, copy_id)
        self._wake.set()
        await self._jobs.await_deletion(store, trashed.name)
        if await asyncio.to_thread(trashed.exists):
            raise VolumeError(f"some files of the copy {copy_id} are left in {trashed}; see the agent's log")

    @contextlib.asynccontextmanager
    async def sheltered(self) -> AsyncIterator[None]:
        """A prune inside this block spares all managed volumes. Raises EngineError."""
        async with self._pruning:
            try:
                await self._hold(lambda name, held: True)
                yield
            finally:
                self._use_changed.set()

    async def _hold(self, wants: Callable[[str, bool], bool]) -> None:
        """`wants(name, is held now)`. The engine would create a volume that the holder mounts, so it must exist."""
        store = (await self._owner()).store
        current = {name for name, it in (await self._holdings(store)).items() if it.is_current}
        await self._holder.change(
            lambda held: [name for name in current if wants(name, name in held) and store.data(name).is_dir()]
        )

    async def _hold_idle(self) -> None:
        """Hold the idle volumes now, without the usual delay."""
        idle = self.owned - await self._engine.in_use(self.owned)
        async with self._pruning:
            await self._hold(lambda name, held: held or name in idle)

    async def _follow_use(self) -> None:
        """Hold the volumes that are idle, and those whose tasks a move is about to stop."""
        idle: dict[str, float] = {}  # → since when
        while True:
            self._use_changed.clear()
            owned, now = _names(self._orders.own), time.monotonic()
            try:
                idle = {name: idle.get(name, now) for name in owned - await self._engine.in_use(owned)}
                due = {name for name, since in idle.items() if now - since >= IDLE_AFTER}
                async with self._pruning:
                    await self._hold(partial(_needs_holding, due | _names(self._orders.send), idle))
            except EngineGone:
                await asyncio.sleep(RECONNECT)
            except (EngineError, OSError) as error:
                log.warning("cannot protect the idle managed volumes from a prune: %s", error)
                await asyncio.sleep(RESCAN_INTERVAL)
            else:
                await is_set_within(self._use_changed, IDLE_AFTER if idle.keys() - due else RESCAN_INTERVAL)

    # --- for tasks ---------------------------------------------------------------------------------------------------

    @contextlib.asynccontextmanager
    async def guard(self, task: Task, may_share: Callable[[str], bool] | None = None) -> AsyncIterator[None]:
        """Allow the creation or start of a task's container inside this block. Otherwise the engine would silently
        create what is missing. `may_share(task id)`: whether that task's container may run on the same volume.

        Raises VolumeBusy if the task must wait, VolumeError if it must fail, and EngineError."""
        claims = {claim.name: claim for claim in task.claims}
        async with contextlib.AsyncExitStack() as locks:
            for name in sorted(claims.keys() | mounts_of(task).keys()):
                ownership = await self._owner()
                if name not in claims and await asyncio.to_thread(ownership.store.marker, name) is None:
                    continue
                await locks.enter_async_context(self.lock(name))
                if order := next((it for it in self._orders.own if it.name == name), None):
                    await ownership.own(order)  # it may have arrived together with the task
                    await ownership.compare_mounts(order)
                held = await ownership.look(name)
                if name in claims:
                    if held.doubt(claims[name].stamp) or not held.stamps.is_noted:
                        self._wake.set()  # no event tells of a mount
                    claim = claims[name]
                    known = order.stamp if order is not None and order.generation == claim.generation else 0
                    _require_open(held, claim.id, claim.generation, max(claim.stamp, known))
                    if may_share is not None:
                        await self._require_alone(name, may_share)
                elif held.is_marked and held.marker is not None and held.marker.state is MarkerState.SEALED:
                    raise VolumeBusy(sealed_text(name, held.marker))
            if may_share is not None:
                await require_no_copy(self.engine, task)
            yield
        if list_written(task):
            self._foreign.wake()

    async def _require_alone(self, name: str, may_share: Callable[[str], bool]) -> None:
        for user in await self._engine.running(name):
            if user.task_id and not may_share(user.task_id):
                raise VolumeBusy(f"container {user.name} still uses volume {name}")

    # --- for the target of a move ------------------------------------------------------------------------------------

    async def serve(self, writer: asyncio.StreamWriter, proven: Callable[[], object]) -> None:
        """Serve one pass on a connection whose greeting has been read. Raises OSError."""
        async with Tunnel.accept(writer, tls.server_context(self.certificate())) as tunnel:
            asked = await tunnel.receive(PassRequest)
            wanted = (asked.name, asked.move_id, tunnel.peer)
            order = next((it for it in self._orders.send if (it.name, it.move_id, it.peer_id) == wanted), None)
            if order is None:
                reason = "the leader has not instructed the source host to send this volume here"
                await tunnel.send(PassVerdict(reason, retry=True))
                return
            proven()
            await end(*(task for task, move in self._serving.items() if move == _key(order)))  # a broken attempt
            work = moves.serve_pass(tunnel, await self._owner(), order, asked, self._jobs.memory(order))
            serving = asyncio.create_task(work)
            self._serving[serving] = _key(order)
            try:
                await asyncio.wait([serving])
            finally:
                [result] = await end(serving)
                del self._serving[serving]
            if isinstance(result, Exception):
                log.info("volume %s: the copy to %s was interrupted: %s", order.name, order.peer_hostname, result)

    # --- the loops ---------------------------------------------------------------------------------------------------

    async def _follow_engine(self) -> None:
        while True:
            with contextlib.suppress(EngineError):
                async for action, name in self._engine.changes():
                    if not action:
                        self._ownership = None  # a restarted engine may have another data root
                    if not action or name in _names(self._orders.own):
                        self._use_changed.set()
                    is_awaited = name in _names(self._orders.send, self._orders.dispose)
                    is_awaited |= any(own.origin is DataOrigin.ANONYMOUS for own in self._orders.own)
                    is_awaited |= action == "mount" and name in _names(self._orders.own)
                    is_named = not ANONYMOUS.fullmatch(name) or name in _names(self._orders.own, self._orders.surveys)
                    if is_awaited or (is_named and action not in ("mount", "unmount")):
                        self._wake.set()
            await asyncio.sleep(RECONNECT)

    async def _follow_orders(self) -> None:
        retry = FIRST_RETRY
        while True:
            self._wake.clear()
            try:
                settled = await self._reconcile(self._orders)
            except EngineGone:
                settled = False
            except Exception:
                log.exception("cannot compare this host's volumes with the leader's instructions")
                settled, retry = False, LONGEST_RETRY
            wait = RESCAN_INTERVAL if settled else retry
            if self._jobs.is_copying:
                wait = min(wait, PROGRESS_INTERVAL)
            retry = FIRST_RETRY if await is_set_within(self._wake, wait) else min(retry * 2, LONGEST_RETRY)

    async def _reconcile(self, orders: VolumeOrders) -> bool:
        """Returns False if a step must be tried again."""
        ownership = await self._owner()
        await end(*(task for task, move in self._serving.items() if move not in map(_key, orders.send)))
        await self._jobs.follow(orders, ownership)
        surveyed = self._jobs.surveyed()  # before the listing, which must be at least as new
        held = await self._holdings(ownership.store)
        errors: dict[str, Exception] = {}
        if steps := [*ownership.steps(orders, held), *self._stamping(ownership, orders, held)]:
            for name, step in steps:
                if name not in errors and (error := await self._attempt(orders, name, step)):
                    errors[name] = error
            held = await self._holdings(ownership.store)
        if (marked := {name: it.marker.state for name, it in held.items() if it.marker is not None}) != self._marked:
            self._marked = marked
            self._foreign.wake()
        if orders != self._orders:
            return False
        try:
            await asyncio.to_thread(_throw_away, orders, ownership.store, self._scratch)
        except OSError as error:  # the leader must still get the report
            log.warning("cannot delete a copy of a volume: %s", error)
        self._jobs.empty_trash(ownership.store)
        await self._report(orders, ownership.store, held, errors, surveyed)
        return not errors and not any(held[it.name].doubt(it.stamp) for it in orders.own)

    def _stamping(
        self, ownership: Ownership, orders: VolumeOrders, held: Mapping[str, Holding]
    ) -> Iterator[tuple[str, Step]]:
        """All stamps rise together, which costs the leader one report."""
        if is_due := bool(orders.own) and time.monotonic() >= self._stamp_at:
            self._stamp_at = time.monotonic() + STAMP_INTERVAL
        for own in orders.own:
            it = held[own.name]
            if it.is_current and not it.doubt(own.stamp) and (is_due or not it.stamps.is_noted):
                yield own.name, partial(ownership.stamp, own)

    async def _holdings(self, store: VolumeStore) -> dict[str, Holding]:
        volumes = await self._engine.all()
        named = {it.name for it in volumes if not self._engine.may_be_anonymous(it)}
        asked = _names(self._orders.own, self._orders.surveys)
        return await asyncio.to_thread(holdings, store, volumes, named | asked)

    async def _attempt(self, orders: VolumeOrders, name: str, step: Callable[[], Awaitable[None]]) -> Exception | None:
        try:
            async with asyncio.timeout(LOCK_TIMEOUT) as waiting, self.lock(name):
                waiting.reschedule(None)
                if orders == self._orders:
                    await step()
        except TimeoutError:
            return VolumeBusy("")
        except (VolumeError, EngineRefusal, OSError) as error:
            return error
        return None

    async def _report(
        self,
        orders: VolumeOrders,
        store: VolumeStore,
        held: Mapping[str, Holding],
        errors: Mapping[str, Exception],
        surveyed: Mapping[Survey, FolderUsage | None],
    ) -> None:
        copies = await asyncio.to_thread(store.copies)
        live = {name: Subject(store.data(name), it.generation) for name, it in held.items() if it.is_marked}
        self._live = live
        kept = {copy.id: Subject(Path(copy.path)) for copy in copies}
        self._sizes.watch(dict.fromkeys(live.values(), True) | dict.fromkeys(kept.values(), False))
        usages = {survey.name: usage for survey, usage in surveyed.items()}
        usages |= {name: usage for name, subject in live.items() if (usage := self._sizes.of(subject))}
        running = await self._engine.running_on(_names(orders.own))
        users = {name: [it for it in running if name in it.volumes] for name in _names(orders.own)}
        moving = _names(orders.send)
        owns = {it.name: it for it in orders.own}
        found = [
            reports.found(it, usages.get(name), users.get(name, []), errors.get(name), owns.get(name), name in moving)
            for name, it in held.items()
        ]
        found = [reports.add_writers(it, self._foreign.writers.get(it.name, [])) for it in found]
        sending = [
            reports.sent(it, self._jobs.prepared(it), held.get(it.name), errors.get(it.name)) for it in orders.send
        ]
        set_aside = [reports.measured(copy, self._sizes.of(kept[copy.id])) for copy in copies]
        self.publish(reports.bounded(found, set_aside, sending + self._jobs.incoming(), surveyed))


def _names(*orders: Sequence[Own | Transfer | Dispose | Survey]) -> set[str]:
    return {order.name for some in orders for order in some}


def _key(order: Transfer) -> tuple[str, str]:
    return order.name, order.move_id


def _needs_holding(due: set[str], idle: Container[str], name: str, is_held: bool) -> bool:
    return name in due or (is_held and name in idle)


def _require_open(held: Holding, volume_id: str, generation: int, stamp: int) -> None:
    if reason := held.mismatch(volume_id, generation):
        raise VolumeError(reason)
    if reason := held.doubt(stamp):
        raise VolumeBusy(reason)
    if held.marker is not None and held.marker.state is MarkerState.SEALED:
        raise VolumeBusy(sealed_text(held.name, held.marker))


def _throw_away(orders: VolumeOrders, store: VolumeStore, scratch: Container[str]) -> None:
    for entry in (it for it in store.entries("scratch") if it not in scratch):
        store.throw_away(store.folder("scratch", entry))
    wanted = {it.copy_id for it in orders.receive} | {it.copy_id for it in orders.own}
    for entry in set(store.entries("moves")) - wanted:
        store.keep_staging(entry)
    for entry in set(store.entries("set-aside")) & set(orders.discard) - wanted:
        log.info("deleting the old copy %s", entry)
        store.throw_away(store.folder("set-aside", entry))
