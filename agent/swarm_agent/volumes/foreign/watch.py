"""Follows the foreign containers: keeps Compose from the tasks' data, and finds the writers of managed volumes.

It looks only after an event, so it costs an idle host nothing.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass

import msgspec

from swarm_agent.model.volume.volume_messages import ForeignWriter
from swarm_agent.system.background import is_set_within
from swarm_agent.system.engine import EngineError, EngineGone, EngineHttp, EngineRefusal, lines
from swarm_agent.volumes.engine_volumes import TASK_ID_LABEL, EngineVolumes
from swarm_agent.volumes.store import VolumeStore

from .containers import (
    PROJECT,
    RESERVED_FOR,
    SERVICE_NAME,
    HostContainer,
    find_original,
    inspect_foreign,
    is_running,
    list_containers,
)
from .name_notes import NameNote, delete_notes, extend_note, read_notes, write_note
from .reservations import Names, learn_names, learn_replaced, name_owner, release_names, reserve_names
from .starts import refuse_copy

log = logging.getLogger(__name__)

LASTING = 10.0  # seconds after which a writer that is no copy is reported; a short repair is no problem
GATHER = 2.0  # seconds for which the events of plain containers wait for a look; a task's start checks for itself
RECONNECT, RETRY = 1.0, 5.0  # seconds after the engine was gone, and after it has refused something
_EVENTS = {"type": ["container"], "event": ["create", "start", "die", "destroy", "rename", "update"]}


@dataclass(eq=False)
class ForeignWatch:
    engine: EngineHttp
    list_managed: Callable[[], set[str]]
    report: Callable[[], None]  # called when `writers` has changed
    hold_idle: Callable[[], Awaitable[None]]  # protects the unused volumes, which `compose down -v` would delete
    find_store: Callable[[], Awaitable[VolumeStore]]
    list_copies: Callable[[], set[str]]  # the volumes that replace an original; blocking

    def __post_init__(self) -> None:
        self.writers: dict[str, list[ForeignWriter]] = {}  # by managed volume
        self.reserving: Names = {}  # the names that it has decided to occupy for a task, which may just have gone
        self.outdated: list[NameNote] = []  # their names are occupied without a task too
        self._names: Names = {}  # they outlast the containers that they were learnt from
        self._task_ids: set[str] = set()  # at the last look
        self._compose_services: set[str] = set()  # at the last look, by the names that they would have in a stack
        self._first_seen: dict[str, float] = {}  # by the id of a writer
        self._wake = asyncio.Event()
        self._wakes_at = 0.0

    def wake(self) -> None:
        self._wake.set()

    async def release_all(self) -> None:
        """Raises EngineError, OSError."""
        await asyncio.to_thread(delete_notes, await self.find_store())
        await release_names(self.engine, [it for it in await list_containers(self.engine) if it.reserved_for])

    async def follow_events(self) -> None:
        while True:
            with contextlib.suppress(EngineError):
                async with self.engine.stream("GET", "/events", {"filters": json.dumps(_EVENTS)}) as content:
                    self.wake()
                    async for line in lines(content):
                        event = msgspec.json.decode(line)
                        await self._handle_event(event["Action"], event["Actor"]["ID"], event["Actor"]["Attributes"])
            await asyncio.sleep(RECONNECT)

    async def _handle_event(self, action: str, container_id: str, labels: Mapping[str, str]) -> None:
        if TASK_ID_LABEL in labels:
            known = {owner.replace("/", "_") for owner in self._names.values()}
            matters = labels.get(SERVICE_NAME) in known | self._compose_services
        elif RESERVED_FOR in labels:
            matters = action in ("destroy", "rename")  # a stopped one keeps its name
        elif PROJECT in labels:
            matters = True
            if action in ("create", "start") and self.list_managed():
                await self._check_newcomer(container_id)
        else:
            matters = False
            self._wake_later()
        if matters:
            self.wake()

    def _wake_later(self) -> None:
        """Let one look follow many events. Each look lists all containers, which slows an engine that starts many."""
        loop = asyncio.get_running_loop()
        if loop.time() >= self._wakes_at:
            self._wakes_at = loop.time() + GATHER
            loop.call_at(self._wakes_at, self.wake)

    async def _check_newcomer(self, container_id: str) -> None:
        managed = self.list_managed()
        containers = await list_containers(self.engine, volume=sorted(managed))
        self._names |= learn_names(containers, ())
        for newcomer in (it for it in containers if it.id == container_id):
            try:
                await refuse_copy(self.engine, newcomer, containers, managed)
            except EngineRefusal as error:
                log.warning("cannot end container %s: %s", newcomer.name, error)

    async def run(self) -> None:
        while True:
            self._wake.clear()
            began = time.monotonic()
            try:
                containers = await list_containers(self.engine)
                await self._find_writers(containers, began)
                await self._reconcile_names(containers)
            except EngineGone:
                await asyncio.sleep(RECONNECT)
            except (EngineError, OSError) as error:
                log.warning("cannot protect the tasks' data from other containers: %s", error)
                await is_set_within(self._wake, RETRY)
            else:
                waits = [seen + LASTING - began for seen in self._first_seen.values() if began - seen < LASTING]
                await is_set_within(self._wake, min(waits, default=None))

    async def _reconcile_names(self, containers: Sequence[HostContainer]) -> None:
        tasks = [it for it in containers if it.task_id and it.written]
        self._names |= learn_replaced((it for it in tasks if it.task_id not in self._task_ids), containers)
        self._task_ids, owners = {it.task_id for it in tasks}, set(map(name_owner, tasks))
        self._compose_services = {it.service_name for it in containers if it.project}
        self.reserving |= {name: owner for name, owner in self._names.items() if owner in owners}
        store = await self.find_store()
        stored = await asyncio.to_thread(lambda: read_notes(store, self.list_copies()))
        self._names = _collect_names(stored) | self._names
        self._names |= learn_names(containers, await EngineVolumes(self.engine).all() if owners else ())
        for_tasks = {name: owner for name, owner in self._names.items() if owner in owners}
        notes = [extend_note(note, for_tasks, containers) for note in stored]
        self.outdated = [note for note in notes if note.is_outdated and note.names]
        wanted = _collect_names(self.outdated) | for_tasks
        needless = [it for it in containers if it.reserved_for and it.name not in wanted]
        if needless or self.reserving.keys() - for_tasks.keys():
            await self.hold_idle()
        self.reserving = for_tasks
        if needless:
            await release_names(self.engine, needless)
        await reserve_names(self.engine, wanted, containers)
        for note in (it for it in notes if it not in stored):
            await asyncio.to_thread(write_note, store, note)

    async def _find_writers(self, containers: Sequence[HostContainer], now: float) -> None:
        managed, first_seen = self.list_managed(), {}
        writers: dict[str, list[ForeignWriter]] = {}
        for container in sorted(containers, key=lambda it: it.name):
            names = managed & container.written.keys() if container.is_foreign else set()
            if not names or (found := await inspect_foreign(self.engine, container)) is None:
                continue
            is_copy = find_original(container, containers, managed) is not None
            if is_running(found) or found.starts_at_boot:
                first_seen[found.id] = self._first_seen.get(found.id, now)
            if is_copy or now - first_seen.get(found.id, now) >= LASTING:
                writer = ForeignWriter(found.name, is_copy, is_running(found), found.starts_at_boot)
                for name in names:
                    writers.setdefault(name, []).append(writer)
        self._first_seen = first_seen
        if writers != self.writers:
            self.writers = writers
            self.report()


def _collect_names(notes: Sequence[NameNote]) -> Names:
    return {name: owner for note in notes for name, owner in note.names.items()}
