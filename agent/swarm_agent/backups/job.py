"""Carries out one job in its folder. A restarted agent runs the job again, so each action first looks for its result.

FOLDER/work-…/    copies, dumps and restic's cache; deleted when the job ends
FOLDER/data       a restored volume, once it is whole and on disk
FOLDER/paused     the containers that are paused for it
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import tempfile
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol

from swarm_agent.engine import EngineHttp
from swarm_agent.model import times
from swarm_agent.model.backups import MAX_LISTED, JobAction, JobOrder, Part, PartResult, Snapshot
from swarm_agent.model.errors import ClusterError, reason_of
from swarm_agent.volumes import programs

from . import copies, dump, repository
from .errors import BackupError
from .restic import DATA, DUMP, NoRepository, Restic

log = logging.getLogger(__name__)

BACKUPS_AT_ONCE = 2
"""Each takes the space of its volumes, and restic's memory counts as the agent's."""


class Volumes(Protocol):
    """The host's managed volumes (volumes/keeper.py)."""

    async def root(self) -> Path: ...

    async def data_of(self, volume_id: str, generation: int) -> Path: ...


@dataclass(frozen=True, slots=True)
class Shared:
    """What all jobs of a host use. Only one copies at a time, so that its check of the free space holds."""

    engine: EngineHttp
    volumes: Volumes
    turns: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(BACKUPS_AT_ONCE))
    copying: asyncio.Lock = field(default_factory=asyncio.Lock)


@dataclass(frozen=True, slots=True)
class JobRun:
    """`step` tells users what the job does now."""

    shared: Shared
    order: JobOrder
    folder: Path
    step: Callable[[str], None]

    async def run(self) -> list[PartResult]:
        """A result for each part. Raises ClusterError or OSError if the job fails as a whole."""
        self.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        for leftover in list(self.folder.glob("work-*")):
            await programs.delete(leftover)
        work = Path(tempfile.mkdtemp(prefix="work-", dir=self.folder))  # a dead agent's rsync may still be ending
        try:
            with contextlib.ExitStack() as secrets:
                parts = self.order.parts
                restics = [Restic(secrets.enter_context(repository.opened(part.access, work))) for part in parts]
                if parts[0].job.action is JobAction.BACKUP:
                    return await self._back_up(list(zip(parts, restics, strict=True)), work)
                if parts[0].job.action is JobAction.RESTORE:
                    return [await self._restore(parts[0], restics[0], work)]
                return [await self._list(parts[0], restics[0])]
        finally:
            await programs.delete(work)

    async def _list(self, part: Part, restic: Restic) -> PartResult:
        try:
            found = await restic.snapshots()
        except NoRepository:
            if not part.job.may_create:
                raise
            found = []
        return PartResult(volume_id=part.volume_id, snapshots=found[:MAX_LISTED])

    # --- backups -----------------------------------------------------------------------------------------------------

    async def _back_up(self, parts: list[tuple[Part, Restic]], work: Path) -> list[PartResult]:
        if self.shared.turns.locked():
            self.step("waiting for other backups on this host")
        async with self.shared.turns:
            self.step("opening the repository")  # first, so that no container pauses in vain
            listed = [await _open(part, restic) for part, restic in parts]
            if all(any(it.job == self.order.id for it in found) for found in listed):
                return [await self._store(part, restic, None, work) for part, restic in parts]
            snapshots = await self._capture(work)
            return [await self._store(part, restic, snapshots[part.name], work) for part, restic in parts]

    async def _capture(self, work: Path) -> dict[str, Snapshot]:
        """Put each volume's copy or dump into work/NAME. Returns the snapshots that they will be, by name."""
        parts, engine = self.order.parts, self.shared.engine
        plan, job = parts[0].plan, parts[0].job
        sources = await self._sources()
        for part in parts:
            _place(work, part).mkdir(parents=True)
        if plan.command:
            self.step("running the backup command")
            instant = times.now()
            sizes = [await dump.write(engine, job.container_id, plan.command, _place(work, parts[0]) / DUMP)]
        else:
            pairs = {part.name: (sources[part.name], _place(work, part) / DATA) for part in parts}
            async with self.shared.copying:
                instant = await copies.make(engine, pairs, self.folder, plan.max_pause / times.SECOND, self.step)
            sizes = [(await programs.measure(copy)).size for _, copy in pairs.values()]
        await self._sources()  # they were not pruned or replaced meanwhile
        return {
            part.name: Snapshot(
                time=instant, dump=bool(plan.command), size=size, series=part.series, generation=part.job.generation,
                job=job.id,
            )
            for part, size in zip(parts, sizes, strict=True)
        }  # fmt: skip

    async def _sources(self) -> dict[str, Path]:
        return {it.name: await self.shared.volumes.data_of(it.volume_id, it.job.generation) for it in self.order.parts}

    async def _store(self, part: Part, restic: Restic, snapshot: Snapshot | None, work: Path) -> PartResult:
        """Upload one volume's copy unless `snapshot` is None, and expire its old backups. A backup counts only if the
        repository lists it afterwards."""
        error = ""
        try:
            if snapshot is not None:
                self.step(f"storing {part.name}")
                await restic.backup(_place(work, part), part.name, snapshot)
            if part.plan.keep:
                self.step(f"removing old backups of {part.name}")
                try:
                    await restic.expire(part.series, part.plan.keep)
                except BackupError as failure:
                    error = f"the backup was stored, but the old ones were not removed: {failure}"
            found = await restic.snapshots()
        except ClusterError as failure:
            return PartResult(volume_id=part.volume_id, error=reason_of(failure))
        written = next((it for it in found if it.job == self.order.id), None)
        if written is None:
            error = "the repository does not list the new backup; if older ones have later times, check the clocks"
        return PartResult(volume_id=part.volume_id, error=error, snapshot=written, snapshots=found[:MAX_LISTED])

    # --- restores ----------------------------------------------------------------------------------------------------

    async def _restore(self, part: Part, restic: Restic, work: Path) -> PartResult:
        snapshot, target = part.job.snapshot, work / "restored"
        if snapshot is None:
            raise BackupError("the leader named no backup to restore")
        if not (self.folder / DATA).exists():
            copies.require_room(self.folder, snapshot.size)
            self.step("downloading and verifying the backup")
            target.mkdir()
            target.chmod(0o755)
            await restic.restore(snapshot.id, target)
            if not (target / (DUMP if snapshot.dump else DATA)).exists():
                raise BackupError(f"backup {snapshot.id[:8]} does not hold what its tags say")
            await programs.sync_disk(target)
            (target if snapshot.dump else target / DATA).rename(self.folder / DATA)
        await programs.sync_disk(self.folder)
        return PartResult(volume_id=part.volume_id)


def _place(work: Path, part: Part) -> Path:
    return work / "volumes" / part.name


async def _open(part: Part, restic: Restic) -> list[Snapshot]:
    """The backups in the part's repository, which is created if that is allowed."""
    try:
        return await restic.snapshots()
    except NoRepository as error:
        if not part.job.may_create:
            raise BackupError(
                f"{error}, although it held backups; make it available on this host, "
                f"or start a new one with swarmctl volume backup {part.name} --init"
            ) from None
    log.info("creating the repository %s", part.access.repository)
    await restic.init()
    return []
