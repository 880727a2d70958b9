"""Carries out one job in its folder. A restarted agent runs the job again, so each action first looks for its result.

FOLDER/work-…/    dumps and restic's cache; deleted when the job ends
FOLDER/data       a restored volume, once it is whole and on disk
FOLDER/paused     the containers that are paused for it
FOLDER/starts     how often an agent has begun it without ending it
FOLDER/command    the mark of its running command
"""

from __future__ import annotations

import contextlib
import tempfile
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from msgspec.structs import replace

from swarm_agent.model.backup.backup_messages import JobOrder, OffsiteOrder, Part, PartResult
from swarm_agent.model.backup.backups import JobAction
from swarm_agent.system.reserve import RESERVE
from swarm_agent.volumes import programs

from . import host_folders, offsite, pause, repository, room
from .backup_run import BackupRun
from .download import download
from .errors import BackupError
from .job_parts import Shared, report_list
from .meeting import Alone, Meeting
from .mirror import Mirror
from .restic import DATA, NoRepository, Restic, ResticFailed
from .sync_protocol import on_disk


@dataclass(frozen=True, slots=True)
class JobRun:
    """`step` tells users what the job does now."""

    shared: Shared
    order: JobOrder
    folder: Path
    step: Callable[[str], None]
    meeting: Meeting = field(default_factory=Alone)
    _pruned: set[str] = field(default_factory=set)  # see BackupRun

    async def run(self) -> list[PartResult]:
        """A result for each part. Raises ClusterError or OSError if the job fails as a whole."""
        if (job := self.order.parts[0].job).expire_now or job.action is JobAction.LIST:
            await on_disk(RESERVE.free_portion)  # on a full disk, for restic's lock, cache and new index
        elif job.action is JobAction.BACKUP:
            await self._require_room()
        self.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        for leftover in list(self.folder.glob("work-*")):
            await programs.delete(leftover)
        work = Path(tempfile.mkdtemp(prefix="work-", dir=self.folder))  # a dead agent's rsync may still be ending
        try:
            if (part := self.order.parts[0]).offsite is not None:
                return [await self._offsite(part, part.offsite, work)]
            if job.action is JobAction.PREPARE:
                return await self._plan_backup(work).prepare()
            carry_out = self._mirrored if any(it.mirroring for it in self.order.parts) else self._act
            return await carry_out(self.order.parts, work)
        finally:
            await programs.delete(work)

    async def _require_room(self) -> None:
        """On a full disk, restic would retry for 15 minutes, and then call the repository damaged."""
        await self.shared.working_copies.make_room(0)
        room.require(await self.shared.volumes.root(), 0)

    def _plan_backup(self, work: Path) -> BackupRun:
        return BackupRun(self.shared, self.order, self.folder, work, self.step, self.meeting, self._pruned)

    async def _act(self, parts: list[Part], work: Path) -> list[PartResult]:
        if parts[0].job.action is JobAction.COPY:
            return [PartResult(volume_id=parts[0].volume_id)]
        with contextlib.ExitStack() as secrets:
            restics = [Restic(secrets.enter_context(repository.opened(part.access, work))) for part in parts]
            if parts[0].job.action is JobAction.BACKUP:
                return await self._plan_backup(work).back_up(list(zip(parts, restics, strict=True)))
            if parts[0].job.action is JobAction.RESTORE:
                return [await self._restore(parts[0], restics[0], work)]
            return [await self._list(parts[0], restics[0])]

    async def _offsite(self, part: Part, order: OffsiteOrder, work: Path) -> PartResult:
        with repository.opened(order.access, work) as place:
            restic = Restic(place, offsite.ADVICE)
            if part.job.action is JobAction.RESTORE:
                return await self._restore(part, restic, work)
            job = offsite.OffsiteJob(self.shared.repositories, part, order, restic, work, self.step)
            return await (job.listing() if part.job.action is JobAction.LIST else job.copy())

    async def _mirrored(self, parts: list[Part], work: Path) -> list[PartResult]:
        """Act on this host's copies of repositories in the cluster."""
        repositories, local, results = self.shared.repositories, {part.name: part for part in parts}, []
        mirrors: dict[str, Mirror] = {}  # by volume id
        async with contextlib.AsyncExitStack() as held:
            for part in (it for it in parts if it.mirroring is not None):
                repo = await held.enter_async_context(repositories.held(part.name))
                mirrors[part.volume_id] = Mirror(repositories, repo, part, self.step)
                local[part.name] = replace(part, access=replace(part.access, repository=str(repo.path)))
                await mirrors[part.volume_id].gather()
            for result in await self._act_or_mend(list(local.values()), list(mirrors.values()), work):
                mirror = mirrors.get(result.volume_id)
                results.append(await self._spread(mirror, result) if mirror is not None else result)
        await repositories.look()
        return results

    async def _spread(self, mirror: Mirror, result: PartResult) -> PartResult:
        peer, pruned = "", result.volume_id in self._pruned or bool(result.expired and not result.error)
        if result.snapshot or pruned or self.order.parts[0].job.action is JobAction.COPY:
            peer = await mirror.spread(pruned=pruned)
        return replace(result, identity=await on_disk(mirror.repo.identity), keeper=peer, copy_error=mirror.errors)

    async def _act_or_mend(self, parts: list[Part], mirrors: list[Mirror], work: Path) -> list[PartResult]:
        """restic may have met a damaged file that the other copy can replace."""
        try:
            return await self._act(parts, work)
        except ResticFailed:
            mended = [await mirror.mend_own() for mirror in mirrors]
            if not any(mended):
                raise
        await programs.delete(work)  # restic's cache may have the damaged file
        await on_disk(work.mkdir, 0o700)
        return await self._act(parts, work)

    async def _list(self, part: Part, restic: Restic) -> PartResult:
        try:
            found = await restic.snapshots()
        except NoRepository:
            if not part.job.may_create:
                raise
            found = []
        return await report_list(part, found)

    async def _restore(self, part: Part, restic: Restic, work: Path) -> PartResult:
        snapshot, target = part.job.snapshot, work / "restored"
        if snapshot is None:
            raise BackupError("the leader named no backup to restore")
        if not (self.folder / DATA).exists():
            await self._require_only_tasks(part)
            self.step("downloading and verifying the backup")
            await self.shared.working_copies.make_room(snapshot.size)
            target.mkdir()
            target.chmod(0o755)
            await download(restic, snapshot, target)
            (target if snapshot.dump else target / DATA).rename(self.folder / DATA)
        await programs.sync_disk(self.folder)
        await self._require_only_tasks(part)
        if part.folder is not None:
            await host_folders.check_restore(self.shared.engine, part.folder, self.folder, snapshot.size)
        return PartResult(volume_id=part.volume_id)

    async def _require_only_tasks(self, part: Part) -> None:
        volume = part.folder.volume if part.folder is not None else part.name
        if volume and not part.job.to:
            await pause.require_only_tasks(self.shared.engine, volume, "stop it first, or use --to")
