"""Carries out one job in its folder. A restarted agent runs the job again, so each action first looks for its result.

FOLDER/work-…/    copies, dumps and restic's cache; deleted when the job ends
FOLDER/data       a restored volume, once it is whole and on disk
FOLDER/paused     the containers that are paused for it
FOLDER/starts     how often an agent has begun it without ending it
FOLDER/command    the mark of its running command
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import tempfile
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol

from msgspec.structs import replace

from swarm_agent.model import times
from swarm_agent.model.backup.backup_messages import JobOrder, OffsiteOrder, Part, PartResult
from swarm_agent.model.backup.backups import MAX_LISTED, STATE, JobAction, Snapshot, newest_first
from swarm_agent.model.errors import ClusterError, reason_of
from swarm_agent.system.engine import EngineHttp
from swarm_agent.system.reserve import RESERVE
from swarm_agent.volumes import programs

from . import copies, dump, offsite, pause, repository, retention, room
from .download import download
from .errors import BackupError
from .host_repositories import HostRepositories
from .mirror import Mirror
from .restic import DATA, DUMP, NoRepository, Restic, ResticFailed
from .sync_protocol import on_disk

log = logging.getLogger(__name__)

BACKUPS_AT_ONCE = 2
"""Each takes the space of its volumes. restic_memory.py limits the processes."""

COMMAND_TURN = 30.0
"""Seconds after which a running command lets the next backup begin. So a hung one holds up no other."""

_ELSEWHERE = ", or use a repository on another disk"


SaveState = Callable[[bytes], Awaitable[AsyncGenerator[bytes, None]]]
"""Gives the cluster's state, encrypted with a password (node/state_backup.py). Raises ClusterError on a worker."""


class Volumes(Protocol):
    """The host's managed volumes (volumes/local_volumes.py)."""

    async def root(self) -> Path: ...

    async def data_of(self, volume_id: str, generation: int) -> Path: ...


@dataclass(frozen=True, slots=True)
class Shared:
    """What all jobs of a host use. Only one copies at a time, so that its check of the free space holds."""

    engine: EngineHttp
    volumes: Volumes
    repositories: HostRepositories
    save_state: SaveState
    turns: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(BACKUPS_AT_ONCE))
    copying: asyncio.Lock = field(default_factory=asyncio.Lock)


class _Turn:
    """A backup's place among those that work at once. It gives the place up while it waits for a container."""

    def __init__(self, turns: asyncio.Semaphore, step: Callable[[str], None]) -> None:
        self._turns, self._step, self._is_held = turns, step, False

    async def take(self) -> None:
        if not self._is_held:
            if self._turns.locked():
                self._step("waiting for other backups on this host")
            self._is_held = await self._turns.acquire()

    def close(self) -> None:
        if self._is_held:
            self._is_held = False
            self._turns.release()


@dataclass(frozen=True, slots=True)
class JobRun:
    """`step` tells users what the job does now."""

    shared: Shared
    order: JobOrder
    folder: Path
    step: Callable[[str], None]
    _pruned: set[str] = field(default_factory=set)  # volume ids: pruned before the backup, and found whole after it

    async def run(self) -> list[PartResult]:
        """A result for each part. Raises ClusterError or OSError if the job fails as a whole."""
        if (job := self.order.parts[0].job).expire_now or job.action is JobAction.LIST:
            await on_disk(RESERVE.free_portion)  # on a full disk, for restic's lock, cache and new index
        self.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        for leftover in list(self.folder.glob("work-*")):
            await programs.delete(leftover)
        work = Path(tempfile.mkdtemp(prefix="work-", dir=self.folder))  # a dead agent's rsync may still be ending
        try:
            if (part := self.order.parts[0]).offsite is not None:
                return [await self._offsite(part, part.offsite, work)]
            carry_out = self._act if part.mirroring is None else self._mirrored
            return await carry_out(self.order.parts, work)
        finally:
            await programs.delete(work)

    async def _act(self, parts: list[Part], work: Path) -> list[PartResult]:
        if parts[0].job.action is JobAction.COPY:
            return [PartResult(volume_id=parts[0].volume_id)]
        with contextlib.ExitStack() as secrets:
            restics = [Restic(secrets.enter_context(repository.opened(part.access, work))) for part in parts]
            if parts[0].job.action is JobAction.BACKUP:
                return await self._back_up(list(zip(parts, restics, strict=True)), work)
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
        repositories, mirrors, local, results = self.shared.repositories, [], [], []
        async with contextlib.AsyncExitStack() as held:
            for part in parts:
                repo = await held.enter_async_context(repositories.held(part.name))
                mirrors.append(Mirror(repositories, repo, part, self.step))
                local.append(replace(part, access=replace(part.access, repository=str(repo.path))))
                await mirrors[-1].gather()
            for mirror, result in zip(mirrors, await self._act_or_mend(local, mirrors, work), strict=True):
                peer, pruned = "", result.volume_id in self._pruned or bool(result.expired and not result.error)
                if result.snapshot or pruned or parts[0].job.action is JobAction.COPY:
                    peer = await mirror.spread(pruned=pruned)
                identity = await on_disk(mirror.repo.identity)
                results.append(replace(result, identity=identity, keeper=peer, copy_error=mirror.errors))
        await repositories.look()
        return results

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
        return await _listed(part, found)

    # --- backups -----------------------------------------------------------------------------------------------------

    async def _back_up(self, parts: list[tuple[Part, Restic]], work: Path) -> list[PartResult]:
        with contextlib.closing(_Turn(self.shared.turns, self.step)) as turn:
            await turn.take()
            if parts[0][0].volume_id != STATE:
                await self._sources()  # a host that lacks the data, as after a restored state, must begin no repository
            self.step("opening the repository")  # first, so that no container pauses in vain
            listed = [await _open(part, restic) for part, restic in parts]
            if all(any(it.job == self.order.id for it in found) for found in listed):
                return await self._store_all(parts, listed, {}, work)
            save = self._expire_and_save if parts[0][0].job.expire_now else self._save
            return await save(parts, listed, work, turn)

    async def _save(
        self, parts: list[tuple[Part, Restic]], listed: list[list[Snapshot]], work: Path, turn: _Turn
    ) -> list[PartResult]:
        snapshots = await self._capture(work, turn)
        for (part, _), found in zip(parts, listed, strict=True):
            number = _next_number(part, found)
            snapshots[part.name] = replace(snapshots[part.name], number=number, cause=part.job.cause)
        await turn.take()
        return await self._store_all(parts, listed, snapshots, work)

    async def _expire_and_save(
        self, parts: list[tuple[Part, Restic]], listed: list[list[Snapshot]], work: Path, turn: _Turn
    ) -> list[PartResult]:
        """Delete old backups first, because the new one may need their room. Report that even if it then fails."""
        limited = [(*pair, found) for pair, found in zip(parts, listed, strict=True) if found and pair[0].plan.keep]
        expired = retention.choose_expired_early([(part, found) for part, _, found in limited])
        for (part, restic, _), old in zip(limited, expired, strict=True):
            self.step(f"removing old backups of {part.name}")
            await _free_room(part, restic, old, work)
        try:
            saved = await self._save(parts, [await restic.snapshots() for _, restic in parts], work, turn)
        except (ClusterError, OSError) as failure:
            await programs.delete(work / "volumes")
            error = f"no new backup was made: {reason_of(failure)}"
            saved = [PartResult(volume_id=part.volume_id, error=error) for part, _ in parts]
        results = []
        for (part, restic), before, result in zip(parts, listed, saved, strict=True):
            if part.mirroring is not None:
                await restic.check()  # so that no loss is passed on to the other copy
                self._pruned.add(part.volume_id)
            found = await restic.snapshots()
            results.append(await _report_backup(part, before, found, result.snapshot, result.error))
        return results

    async def _capture(self, work: Path, turn: _Turn) -> dict[str, Snapshot]:
        """Put each volume's copy or dump into work/NAME. Returns the snapshots that they will be, by name."""
        if self.order.parts[0].volume_id == STATE:
            return {STATE: await self._save_state(self.order.parts[0], work)}
        parts, sources = self.order.parts, await self._sources()
        plan, job = parts[0].plan, parts[0].job
        for part in parts:
            _place(work, part).mkdir(parents=True)
        if plan.command:
            instant, sizes = times.now(), [await self._dump(parts[0], work, turn)]
        else:
            pairs = {part.name: (sources[part.name], _place(work, part) / DATA) for part in parts}
            instant = await self._copy(pairs, plan.max_pause / times.SECOND, turn)
            sizes = [(await programs.measure(copy)).size for _, copy in pairs.values()]
        await self._sources()  # they were not pruned or replaced meanwhile
        return {
            part.name: Snapshot(
                time=instant, dump=bool(plan.command), size=size, series=part.series, generation=part.job.generation,
                job=job.id,
            )
            for part, size in zip(parts, sizes, strict=True)
        }  # fmt: skip

    async def _save_state(self, part: Part, work: Path) -> Snapshot:
        self.step("saving the cluster's state")
        instant = times.now()
        _place(work, part).mkdir(parents=True)
        with (_place(work, part) / DUMP).open("wb") as file:
            async with contextlib.aclosing(await self.shared.save_state(part.access.password.strip())) as chunks:
                async for chunk in chunks:
                    room.require(work, len(chunk))
                    await on_disk(file.write, chunk)
            return Snapshot(time=instant, dump=True, size=file.tell(), series=part.series, job=part.job.id)

    async def _dump(self, part: Part, work: Path, turn: _Turn) -> int:
        self.step("running the backup command")
        engine, path = self.shared.engine, _place(work, part) / DUMP
        timer = asyncio.get_running_loop().call_later(COMMAND_TURN, turn.close)
        try:
            return await dump.write(engine, part.job.container_id, part.plan.command, path, self.folder)
        finally:
            timer.cancel()

    async def _copy(self, pairs: dict[str, tuple[Path, Path]], max_pause: float, turn: _Turn) -> str:
        @contextlib.asynccontextmanager
        async def alone() -> AsyncIterator[None]:
            await turn.take()
            async with self.shared.copying:
                yield

        return await copies.make(self.shared.engine, pairs, self.folder, max_pause, self.step, alone, turn.close)

    async def _sources(self) -> dict[str, Path]:
        return {it.name: await self.shared.volumes.data_of(it.volume_id, it.job.generation) for it in self.order.parts}

    async def _store_all(
        self, parts: list[tuple[Part, Restic]], listed: list[list[Snapshot]], new: dict[str, Snapshot], work: Path
    ) -> list[PartResult]:
        """Upload the copies in `new`, and then expire old backups. `listed`: what each repository had before."""
        repositories, errors = [], {}
        for (part, restic), before in zip(parts, listed, strict=True):
            try:
                repositories.append((part, await self._store(part, restic, new.get(part.name), work)))
            except ClusterError as failure:
                repositories.append((part, before))
                errors[part.name] = reason_of(failure)
        results, expired = [], retention.choose_expired(repositories)
        for (part, restic), (_, found), old in zip(parts, repositories, expired, strict=True):
            if part.name in errors:
                results.append(PartResult(volume_id=part.volume_id, error=errors[part.name]))
            else:
                results.append(await self._expire(part, restic, found, old, work))
        return results

    async def _store(self, part: Part, restic: Restic, snapshot: Snapshot | None, work: Path) -> list[Snapshot]:
        """Upload one volume's copy unless `snapshot` is None, and return the repository's backups."""
        if snapshot is not None:
            self.step(f"storing {part.name}")
            await _upload(part, restic, snapshot, work)
        return await restic.snapshots()

    async def _expire(
        self, part: Part, restic: Restic, found: list[Snapshot], old: list[Snapshot], work: Path
    ) -> PartResult:
        """Delete the `old` backups. The new backup counts only if the repository lists it afterwards."""
        error = ""
        if old:
            self.step(f"removing old backups of {part.name}")
            try:
                async with room.guarded(*await _disks(part, work), otherwise=_ELSEWHERE):
                    await restic.forget([it.id for it in old])
            except BackupError as failure:
                error = f"the backup was stored, but the old ones were not removed: {failure}"
            try:
                found = await restic.snapshots()
            except ClusterError as failure:
                return PartResult(volume_id=part.volume_id, error=reason_of(failure))
        written = next((it for it in found if it.job == self.order.id), None)
        if written is None:
            error = "the repository does not list the new backup; if older ones have later times, check the clocks"
        return await _report_backup(part, old, found, written, error)

    # --- restores ----------------------------------------------------------------------------------------------------

    async def _restore(self, part: Part, restic: Restic, work: Path) -> PartResult:
        snapshot, target = part.job.snapshot, work / "restored"
        if snapshot is None:
            raise BackupError("the leader named no backup to restore")
        if not (self.folder / DATA).exists():
            await self._require_only_tasks(part)
            self.step("downloading and verifying the backup")
            target.mkdir()
            target.chmod(0o755)
            await download(restic, snapshot, target)
            (target if snapshot.dump else target / DATA).rename(self.folder / DATA)
        await programs.sync_disk(self.folder)
        await self._require_only_tasks(part)
        return PartResult(volume_id=part.volume_id)

    async def _require_only_tasks(self, part: Part) -> None:
        if not part.job.to:
            await pause.require_only_tasks(self.shared.engine, part.name, "stop it first, or use --to")


def _place(work: Path, part: Part) -> Path:
    return work / "volumes" / part.name


def _next_number(part: Part, found: list[Snapshot]) -> int:
    """A restored cluster knows fewer backups than its repository has. A backup without a number would sort before
    all that have one, so a repository that has numbers keeps them at every level."""
    last = max((it.number for it in found), default=0)
    return max(part.job.number, last + 1 if last else 0)


async def _listed(part: Part, found: list[Snapshot]) -> PartResult:
    on_host = bool(found) and await repository.is_on_host(part.access.repository)
    return PartResult(volume_id=part.volume_id, snapshots=found[:MAX_LISTED], on_host=on_host)


async def _report_backup(
    part: Part, before: list[Snapshot], found: list[Snapshot], written: Snapshot | None, error: str
) -> PartResult:
    """Return a backup job's result. Those of `before` that are not `found` any more have expired."""
    gone = newest_first(set(before).difference(found))
    result = await _listed(part, found)
    return replace(result, error=error, snapshot=written, expired=gone[:MAX_LISTED], expired_count=len(gone))


async def _free_room(part: Part, restic: Restic, old: list[Snapshot], work: Path) -> None:
    """Delete the `old` backups, and as much of their data as the disk's room allows."""
    await restic.forget_without_room([it.id for it in old])
    try:
        async with room.guarded(*await _disks(part, work)):
            await restic.prune()
    except room.NoRoom:
        await restic.drop_unfinished()


async def _disks(part: Part, work: Path) -> list[Path]:
    """The folders on this host's disks that restic writes to."""
    return [Path(part.access.repository), work] if await repository.is_on_host(part.access.repository) else [work]


async def _upload(part: Part, restic: Restic, snapshot: Snapshot, work: Path) -> None:
    """Store the part's copy, and delete it."""
    try:
        async with room.guarded(*await _disks(part, work), otherwise=_ELSEWHERE):
            await restic.backup(_place(work, part), part.name, snapshot)
    except room.NoRoom:
        await programs.delete(_place(work, part))
        try:
            await restic.drop_unfinished()
        except BackupError as error:
            log.warning("cannot delete the unfinished backup of %s: %s", part.name, error)
        raise
    await programs.delete(_place(work, part))


async def _open(part: Part, restic: Restic) -> list[Snapshot]:
    """The backups in the part's repository, which is created if that is allowed."""
    try:
        if part.mirroring is not None:  # cheap on this host's disk, and its copy is about to replace another
            await restic.check()
        return await restic.snapshots()
    except NoRepository as error:
        if not part.job.may_create:
            way = "start a host that has it" if part.mirroring else "mount it on this host, copy it from a former owner"
            command = "state backup" if part.name == STATE else f"volume backup {part.name}"
            remedy = f"{way}, or start a new one with swarm {command} --init"
            raise BackupError(f"{error}, although it held backups; {remedy}") from None
    log.info("creating the repository %s", part.access.repository)
    await restic.init()
    return []
