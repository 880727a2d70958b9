"""This host's reads from backups. Each lasts as long as its request, and the sweep then removes what it has made."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import msgspec
from msgspec.structs import replace

from swarm_agent.backups import archives, browsing, local_repository, repository, restic_memory
from swarm_agent.backups.restic import Restic
from swarm_agent.model.backup.proof_messages import ServiceCopy
from swarm_agent.model.backup.reads import BackupExec, ReadAction, ReadOrder, ReadSource
from swarm_agent.model.errors import ClusterError, Conflict, reason_of
from swarm_agent.system.background import end, is_set_within, race
from swarm_agent.system.engine import decoded
from swarm_client.rules.backup_frames import FrameKind
from swarm_client.rules.words import format_size

from . import headroom
from .host import RETRY, STOP_SECONDS
from .scratch import ScratchHome
from .starts import ProofTools, ServiceStarts
from .verdicts import Reach

log = logging.getLogger(__name__)

HOME = "backup-reads"
AT_ONCE = 3  # reads of one host; two let a user compare backups
LONGEST_HOURS = 24  # for a service's copy whose user has forgotten the terminal

Send = Callable[[FrameKind, bytes], Awaitable[None]]


class HostReads:
    """`root()` is the agent's folder on the volumes' file system."""

    def __init__(self, tools: ProofTools, root: Callable[[], Awaitable[Path]], marker: Path) -> None:
        self._home = ScratchHome(tools, root, HOME, marker)
        self._running: dict[str, asyncio.Task[Any] | None] = {}
        self._changing = asyncio.Lock()
        self._wake = asyncio.Event()
        self._loop: asyncio.Task[None] | None = None

    def start(self) -> None:
        self._loop = asyncio.create_task(self._keep_sweeping(), name="backup reads")

    async def stop(self) -> None:
        await end(self._loop)
        with contextlib.suppress(TimeoutError):  # the next agent finishes the sweep
            async with asyncio.timeout(STOP_SECONDS):
                await end(*self._running.values())
                await self._try_sweep()

    async def read(self, order: ReadOrder, send: Send) -> None:
        """Carry out an order. An exec goes on until it is cancelled. Raises ClusterError, OSError."""
        if len(self._running) >= AT_ONCE:
            raise headroom.Postponed(
                f"{AT_ONCE} commands are already reading backups on this host; end one, or try again later"
            )
        waits: asyncio.Queue[bool] = asyncio.Queue()
        restic_memory.set_priority(restic_memory.ResticPriority.BACKUP, waits.put_nowait)  # restores go first
        telling = asyncio.create_task(_tell_waits(waits, send), name=f"waits of read {order.id}")
        self._running[order.id] = asyncio.current_task()
        try:
            async with self._changing:
                folder = await self._home.create_folder(order.id)
            repositories = await self._home.root() / local_repository.HOME
            await ReadWork(self._home.tools, repositories, order, folder, send).run()
        finally:
            telling.cancel()
            del self._running[order.id]
            self._wake.set()

    async def _keep_sweeping(self) -> None:
        while True:
            self._wake.clear()
            await is_set_within(self._wake, None if await self._try_sweep() else RETRY)

    async def _try_sweep(self) -> bool:
        try:
            async with self._changing:
                await self._home.sweep(set(self._running))
        except (ClusterError, OSError) as error:
            log.warning("cannot clean up after a read from a backup: %s", reason_of(error))
            return False
        return True


async def _tell_waits(waits: asyncio.Queue[bool], send: Send) -> None:
    while True:
        if await waits.get():
            await send(FrameKind.STEP, restic_memory.WAITING.encode())


@dataclass(frozen=True, slots=True)
class ReadWork:
    """One read in its scratch folder. `repositories` has the host's copies of the repositories in the cluster."""

    tools: ProofTools
    repositories: Path
    order: ReadOrder
    folder: Path
    send: Send

    async def run(self) -> None:
        if self.order.copy is not None:
            outcomes = await race(self._serve_copy(self.order.copy), headroom.watch(self.folder))
            raise next(outcome for outcome in outcomes if isinstance(outcome, Exception))
        if self.order.action in (ReadAction.LIST, ReadAction.LIST_TREE):
            await self._list_files(self.order.sources[0])
        else:
            await self._pack_files(self.order.sources[0])

    @contextlib.contextmanager
    def _open_repository(self, source: ReadSource) -> Iterator[Restic]:
        """Open a repository without a lock, so that no backup waits for a slow reader."""
        location = str(self.repositories / source.name) if source.in_cluster else source.access.repository
        with repository.opened(replace(source.access, repository=location), self.folder) as opened:
            yield Restic(opened)

    async def _tell(self, text: str) -> None:
        await self.send(FrameKind.STEP, text.encode())

    async def _list_files(self, source: ReadSource) -> None:
        recursive = self.order.action is ReadAction.LIST_TREE
        with self._open_repository(source) as restic:
            batches = browsing.list_path(restic, source.snapshot, self.order.path, self.folder, recursive=recursive)
            async with contextlib.aclosing(batches):
                async for batch in batches:
                    await self.send(FrameKind.DATA, msgspec.json.encode(batch))

    async def _download(self, source: ReadSource) -> Path:
        if not self.order.path:
            await self._tell(f"restoring {format_size(source.snapshot.size)} of {source.name} into a temporary folder")
        target = self.folder / "restored" / source.name
        target.mkdir(parents=True)
        with self._open_repository(source) as restic:
            return await browsing.download_path(restic, source.snapshot, self.order.path, target)

    async def _pack_files(self, source: ReadSource) -> None:
        folder, entry = await self._download(source), "."
        if self.order.action is ReadAction.PACK and self.order.path:
            wanted = folder / self.order.path
            folder, entry = wanted.parent, f"./{wanted.name}"
        async with contextlib.aclosing(archives.pack_entry(folder, entry, source.name)) as pieces:
            async for piece in pieces:
                await self.send(FrameKind.DATA, piece)

    async def _serve_copy(self, copy: ServiceCopy) -> None:
        """Start the service on the backups, and create the user's exec in it. It ends only with an error."""
        sources = self.order.sources
        headroom.require(self.folder, self.order.spare + sum(it.snapshot.size for it in sources), headroom.LEAST_MEMORY)
        restored = {source.name: await self._download(source) for source in sources}
        starts = ServiceStarts(self.tools, copy, restored, self.folder, lambda phase: None)
        container, start = await starts.start_copy(self._tell)
        if start.reach is Reach.ENDED:
            output = f". Its last output:\n{start.output}" if start.output else ""
            raise Conflict(f"on the backup, without a network and bind mounts, {start.fault}{output}")
        if start.fault:
            await self._tell(f"Warning: {start.fault}; the command runs anyway")
        created = await self.tools.engine.ask("POST", f"/containers/{container}/exec", body=self.order.command)
        await self.send(FrameKind.DATA, msgspec.json.encode(BackupExec(decoded(dict[str, Any], created)["Id"])))
        await asyncio.sleep(LONGEST_HOURS * 3600)
        raise Conflict(f"the copy of the service was removed after {LONGEST_HOURS} hours")
