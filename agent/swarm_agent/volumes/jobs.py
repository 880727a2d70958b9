"""The long work that orders ask for. A job runs once, and is cancelled and forgotten when its order goes."""

from __future__ import annotations

import asyncio
import logging
import ssl
import time
from collections.abc import Callable, Coroutine, Hashable
from functools import partial
from typing import Any

from msgspec.structs import replace

from swarm_agent.model.volume.volume_messages import MovePhase, MoveProgress, Survey, Transfer, VolumeOrders
from swarm_agent.system.background import end
from swarm_agent.system.engine import EngineGone, EngineRefusal

from . import moves, programs
from .errors import VolumeError
from .moves import FetchImage, IncomingMove, Memory
from .ownership import Ownership
from .programs import FolderUsage
from .store import VolumeStore

log = logging.getLogger(__name__)

PROGRESS_INTERVAL = 1.0  # seconds between two changes of the reported bytes
ENGINE_PAUSE = 1.0  # seconds between attempts while the engine is away

Work = Callable[[], Coroutine[Any, Any, Any]]


class Jobs:
    """`ended()` is called whenever a job has ended."""

    def __init__(
        self, port: int, context: Callable[[], ssl.SSLContext], fetch: FetchImage, ended: Callable[[], None]
    ) -> None:
        self._port, self._context, self._fetch, self._ended = port, context, fetch, ended
        self._tasks: dict[Hashable, asyncio.Task[Any]] = {}
        self._incoming: dict[Hashable, IncomingMove] = {}
        self._memories: dict[tuple[str, str], Memory] = {}  # by volume and move
        self._deleting: dict[str, asyncio.Task[None]] = {}  # by entry of the trash
        self._shown: dict[Hashable, int] = {}  # the bytes of each move, as of `_shown_at`
        self._shown_at = 0.0

    async def stop(self) -> None:
        await end(*self._tasks.values(), *self._deleting.values())
        for memory in self._memories.values():
            memory.forget()

    def memory(self, order: Transfer) -> Memory:
        return self._memories.setdefault((order.name, order.move_id), Memory())

    async def follow(self, orders: VolumeOrders, ownership: Ownership) -> None:
        for over in self._memories.keys() - {(it.name, it.move_id) for it in (*orders.send, *orders.receive)}:
            self._memories.pop(over).forget()
        self._incoming = {
            (key := _receiving(order)): self._incoming.get(key)
            or IncomingMove(
                order,
                ownership,
                self._port,
                self._context,
                partial(self._reserved, key),
                self._fetch,
                self.memory(order),
            )
            for order in orders.receive
        }
        wanted: dict[Hashable, Work] = {key: move.run for key, move in self._incoming.items()}
        wanted |= {_preparing(order): partial(_prepare, ownership, order) for order in orders.send}
        wanted |= {survey: partial(_survey, ownership, survey) for survey in orders.surveys}
        await end(*(self._tasks.pop(key) for key in self._tasks.keys() - wanted.keys()))
        for key in wanted.keys() - self._tasks.keys():
            self._tasks[key] = asyncio.create_task(_with_engine(wanted[key]), name=f"volume job {key}")
            self._tasks[key].add_done_callback(lambda _: self._ended())

    def _reserved(self, asking: Hashable) -> int:
        return sum(it.order.size - it.copied for key, it in self._incoming.items() if key != asking)

    def empty_trash(self, store: VolumeStore) -> None:
        self._deleting = {entry: task for entry, task in self._deleting.items() if not task.done()}
        for entry in set(store.entries("trash")) - self._deleting.keys():
            self._deleting[entry] = asyncio.create_task(_delete(store, entry), name="empty the volumes' trash")

    async def await_deletion(self, store: VolumeStore, entry: str) -> None:
        """Wait until the attempt to delete this entry of the trash has ended."""
        self.empty_trash(store)
        if entry in self._deleting:
            await asyncio.wait([self._deleting[entry]])

    @property
    def is_copying(self) -> bool:
        return any(key in self._tasks and not self._tasks[key].done() for key in self._incoming)

    def incoming(self) -> list[MoveProgress]:
        progress = {key: move.progress() for key, move in self._incoming.items()}
        if time.monotonic() - self._shown_at >= PROGRESS_INTERVAL:
            self._shown, self._shown_at = {key: it.copied for key, it in progress.items()}, time.monotonic()
        return [it if it.done else replace(it, copied=self._shown.get(key, 0)) for key, it in progress.items()]

    def prepared(self, order: Transfer) -> int | str | None:
        """The size of the volume to send, or why it cannot be sent. None while that is unknown."""
        task = self._tasks[_preparing(order)]
        return task.result() if task.done() else None

    def surveyed(self) -> dict[Survey, FolderUsage | None]:
        return {key: task.result() for key, task in self._tasks.items() if isinstance(key, Survey) and task.done()}


def _receiving(order: Transfer) -> Hashable:
    return "receive", order.name, order.move_id, order.peer_address, order.phase is MovePhase.FINISH


def _preparing(order: Transfer) -> Hashable:
    return "prepare", order.name, order.move_id


async def _with_engine(work: Work) -> Any:
    while True:
        try:
            return await work()
        except EngineGone:
            await asyncio.sleep(ENGINE_PAUSE)


async def _prepare(ownership: Ownership, order: Transfer) -> int | str:
    try:
        data = await moves.sendable(ownership, order, final=False)
        return (await programs.measure(data)).size if order.phase is MovePhase.PREPARE else order.size
    except (VolumeError, EngineRefusal, OSError) as error:
        return str(error)


async def _survey(ownership: Ownership, survey: Survey) -> FolderUsage | None:
    try:
        held = await ownership.look(survey.name)
        return await programs.measure(ownership.store.data(survey.name)) if held.has_data else None
    except (VolumeError, EngineRefusal, OSError) as error:
        log.info("cannot measure volume %s: %s", survey.name, error)
        return None


async def _delete(store: VolumeStore, entry: str) -> None:
    try:
        await programs.delete(store.folder("trash", entry))
    except (VolumeError, OSError) as error:
        log.warning("cannot delete a copy of a volume: %s", error)
