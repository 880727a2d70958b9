"""Makes one backup of some volumes of this host: opens their repositories, captures the data, stores and expires."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from pathlib import Path

from msgspec.structs import replace

from swarm_agent.model import times
from swarm_agent.model.backup.backup_messages import JobOrder, Part, PartResult
from swarm_agent.model.backup.backups import MAX_LISTED, STATE, BackupCause, Snapshot, newest_first
from swarm_agent.model.errors import ClusterError, reason_of
from swarm_agent.system.background import await_all
from swarm_agent.volumes import programs

from . import dump, host_folders, repository, retention, room
from .copies import Capture
from .errors import BackupError
from .job_parts import Shared, report_list
from .local_repository import LocalRepository
from .meeting import Meeting
from .restic import DUMP, NoRepository, Restic, ResticFailed
from .sync_protocol import on_disk
from .working_copies import WorkingCopy

log = logging.getLogger(__name__)

COMMAND_TURN = 30.0
"""Seconds after which a running command lets the next backup begin. So a hung one holds up no other."""

_ELSEWHERE = ", or use a repository on another disk"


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
class BackupRun:
    """`folder` is the job's, and `work` is deleted when the job ends. The methods raise ClusterError and OSError."""

    shared: Shared
    order: JobOrder
    folder: Path
    work: Path
    step: Callable[[str], None]
    meeting: Meeting
    pruned: set[str]  # gets the ids of the volumes that are pruned before the backup, and found whole after it
    _working: dict[str, WorkingCopy] = field(default_factory=dict)  # by name

    async def prepare(self) -> list[PartResult]:
        """Update the working copies, unless the disk is too full to keep them."""
        with contextlib.closing(_Turn(self.shared.turns, self.step)) as turn:
            await turn.take()
            async with self._holding_copies() as sound, self.shared.copying:
                lack = sum([await it.copy.measure_lack() for it in self._working.values()])
                if await self.shared.working_copies.has_room(lack):
                    await self._plan_capture(turn).approach()
                sound.update(self._working)
        return [PartResult(volume_id=part.volume_id) for part in self.order.parts]

    async def back_up(self, parts: list[tuple[Part, Restic]]) -> list[PartResult]:
        with contextlib.closing(_Turn(self.shared.turns, self.step)) as turn:
            await turn.take()
            # A host that lacks the data, as after a restored state, must begin no repository.
            async with self._holding_copies() as sound:
                self.step("opening the repository")  # first, so that no container pauses in vain
                listed = await await_all(self._open(part, restic) for part, restic in parts)
                if all(any(it.job == self.order.id for it in found) for found in listed):
                    return await self._store_all(parts, listed, {})
                save = self._expire_and_save if parts[0][0].job.expire_now else self._save
                results = await save(parts, listed, turn)
                sound.update(part.name for (part, _), it in zip(parts, results, strict=True) if not it.error)
                return results

    @contextlib.asynccontextmanager
    async def _holding_copies(self) -> AsyncIterator[set[str]]:
        """Take the working copies. Only those stay afterwards whose names the block adds to the set."""
        sound, copies, sources = set[str](), self.shared.working_copies, await self._find_sources()
        try:
            for part in (it for it in self.order.parts if it.name in sources and not it.plan.command):
                users = host_folders.list_users(part.folder) if part.folder else [part.name]
                self._working[part.name] = await copies.take(
                    part.volume_id, part.job.generation, sources[part.name], users
                )
            yield sound
        finally:
            for name, working in self._working.items():
                await copies.give_back(working, is_sound=name in sound)

    async def _find_sources(self) -> dict[str, Path]:
        sources = {}
        for part in (it for it in self.order.parts if it.volume_id != STATE):
            if part.folder is not None:
                sources[part.name] = await host_folders.locate(self.shared.engine, part.folder, self.folder)
                await host_folders.require_same_folder(self.shared.engine, part.folder, sources[part.name])
            else:
                sources[part.name] = await self.shared.volumes.data_of(part.volume_id, part.job.generation)
        return sources

    async def _open(self, part: Part, restic: Restic) -> list[Snapshot]:
        """Return the backups in the part's repository, which is created if that is allowed."""
        working = self._working.get(part.name)
        # Somebody waits for a manual backup, and nothing has touched the repository since the last one.
        is_known = working and working.checked and part.job.cause is BackupCause.MANUAL and not part.job.expire_now
        if working and is_known and working.checked == await _digest_repository(part):
            return working.listed
        try:
            if part.mirroring is not None:  # cheap on this host's disk, and its copy is about to replace another
                await restic.check()
            return await restic.snapshots()
        except NoRepository as error:
            if not part.job.may_create:
                way = (
                    "start a host that has it"
                    if part.mirroring
                    else "mount it on this host, copy it from a former owner"
                )
                command = "state backup" if part.name == STATE else f"volume backup {part.name}"
                remedy = f"{way}, or start a new one with swarm {command} --init"
                raise BackupError(f"{error}, although it held backups; {remedy}") from None
        except ResticFailed as error:
            # The hosts may keep the state of an earlier cluster, or of a replaced password (api/state_password.py).
            may_begin_anew = part.volume_id == STATE and part.mirroring is not None and part.job.may_create
            if not may_begin_anew or "wrong password" not in str(error):
                raise
            await on_disk(LocalRepository(Path(part.access.repository)).prepare, "", 0)  # sets it aside
        log.info("creating the repository %s", part.access.repository)
        await restic.init()
        return []

    async def _save(
        self, parts: list[tuple[Part, Restic]], listed: list[list[Snapshot]], turn: _Turn
    ) -> list[PartResult]:
        snapshots = await self._capture(turn)
        for (part, _), found in zip(parts, listed, strict=True):
            snapshots[part.name] = replace(snapshots[part.name], number=_next_number(part, found))
        await turn.take()
        return await self._store_all(parts, listed, snapshots)

    async def _expire_and_save(
        self, parts: list[tuple[Part, Restic]], listed: list[list[Snapshot]], turn: _Turn
    ) -> list[PartResult]:
        """Delete old backups first, because the new one may need their room. Report that even if it then fails."""
        limited = [(*pair, found) for pair, found in zip(parts, listed, strict=True) if found and pair[0].plan.keep]
        expired = retention.choose_expired_early([(part, found) for part, _, found in limited])
        for (part, restic, _), old in zip(limited, expired, strict=True):
            self.step(f"removing old backups of {part.name}")
            await _free_room(part, restic, old, self.work)
        try:
            saved = await self._save(parts, [await restic.snapshots() for _, restic in parts], turn)
        except (ClusterError, OSError) as failure:
            await programs.delete(self.work / "volumes")
            await await_all(it.copy.discard() for it in self._working.values())
            error = f"no new backup was made: {reason_of(failure)}"
            saved = [PartResult(volume_id=part.volume_id, error=error) for part, _ in parts]
        results = []
        for (part, restic), before, result in zip(parts, listed, saved, strict=True):
            if part.mirroring is not None:
                await restic.check()  # so that no loss is passed on to the other copy
                self.pruned.add(part.volume_id)
            found = await restic.snapshots()
            results.append(await _report_backup(part, before, found, result.snapshot, result.error))
        return results

    async def _capture(self, turn: _Turn) -> dict[str, Snapshot]:
        """Bring each volume's copy or dump into its place. Returns the snapshots that they will be, by name.

        The dumps come first. So the files that their rows refer to exist in the copies."""
        snapshots, parts = {}, self.order.parts
        for part in (it for it in parts if it.name not in self._working):
            self._find_place(part).mkdir(parents=True)
            instant = times.now()
            size = await (self._save_state(part) if part.volume_id == STATE else self._dump(part, turn))
            snapshots[part.name] = _describe_snapshot(part, instant, size, is_dump=True)
        if self._working or parts[0].job.partner_jobs:
            instant = await self._plan_capture(turn).run()
            for part in (it for it in parts if it.name in self._working):
                size = (await programs.measure(self._working[part.name].copy.target)).size
                snapshots[part.name] = _describe_snapshot(part, instant, size, is_dump=False)
        await self._find_sources()  # they were not pruned or replaced meanwhile
        return snapshots

    def _find_place(self, part: Part) -> Path:
        """Return the folder that has the part's `data` or `dump`."""
        return self._working[part.name].folder if part.name in self._working else self.work / "volumes" / part.name

    async def _save_state(self, part: Part) -> int:
        self.step("saving the cluster's state")
        with (self._find_place(part) / DUMP).open("wb") as file:
            async with contextlib.aclosing(await self.shared.save_state(part.access.password.strip())) as chunks:
                async for chunk in chunks:
                    room.require(self.work, len(chunk))
                    await on_disk(file.write, chunk)
            return file.tell()

    async def _dump(self, part: Part, turn: _Turn) -> int:
        self.step("running the backup command")
        engine, path = self.shared.engine, self._find_place(part) / DUMP
        timer = asyncio.get_running_loop().call_later(COMMAND_TURN, turn.close)
        try:
            return await dump.write(engine, part.job.container_id, part.plan.command, path, self.folder)
        finally:
            timer.cancel()

    def _plan_capture(self, turn: _Turn) -> Capture:
        @contextlib.asynccontextmanager
        async def alone() -> AsyncIterator[None]:
            await turn.take()
            async with self.shared.copying:
                yield

        shared, copies = self.shared, [it.copy for it in self._working.values()]
        limits = [it.plan.max_pause for it in self.order.parts if it.name in self._working]
        max_pause = min(limits or [self.order.parts[0].plan.max_pause]) / times.SECOND
        make_room = shared.working_copies.make_room
        return Capture(
            shared.engine, copies, self.folder, max_pause, self.step, alone, turn.close, make_room, self.meeting
        )

    async def _store_all(
        self, parts: list[tuple[Part, Restic]], listed: list[list[Snapshot]], new: dict[str, Snapshot]
    ) -> list[PartResult]:
        """Upload the copies in `new`, and then expire old backups. `listed`: what each repository had before."""
        errors = {}

        async def store(part: Part, restic: Restic, before: list[Snapshot]) -> tuple[Part, list[Snapshot]]:
            try:
                return part, await self._store(part, restic, new[part.name], before) if part.name in new else before
            except ClusterError as failure:
                errors[part.name] = reason_of(failure)
                return part, before

        repositories = await await_all(store(*pair, before) for pair, before in zip(parts, listed, strict=True))
        results, expired = [], retention.choose_expired(repositories)
        for (part, restic), (_, found), old in zip(parts, repositories, expired, strict=True):
            if part.name in errors:
                results.append(PartResult(volume_id=part.volume_id, error=errors[part.name]))
            else:
                results.append(await self._expire(part, restic, found, old, is_new=part.name in new))
        return results

    async def _store(self, part: Part, restic: Restic, snapshot: Snapshot, before: list[Snapshot]) -> list[Snapshot]:
        """Upload one volume's copy, and return the repository's backups."""
        self.step(f"storing {part.name}")
        working, local = self._working.get(part.name), LocalRepository(Path(part.access.repository))
        parent = next((it.id for it in before if working and it.id == working.parent), "")
        known = await on_disk(local.list_snapshot_ids) if part.mirroring else set()
        await _upload(part, restic, snapshot, self._find_place(part), parent, self.work)
        added = await on_disk(local.list_snapshot_ids) - known if part.mirroring else set()
        if len(added) == 1:  # this job alone writes to that folder, so restic need not list it
            return newest_first([replace(snapshot, id=added.pop()), *before])
        return await restic.snapshots()

    async def _expire(
        self, part: Part, restic: Restic, found: list[Snapshot], old: list[Snapshot], *, is_new: bool
    ) -> PartResult:
        """Delete the `old` backups. The new backup counts only if the repository lists it afterwards."""
        error = ""
        if old:
            self.step(f"removing old backups of {part.name}")
            try:
                async with room.guarded(*await _disks(part, self.work), otherwise=_ELSEWHERE):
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
        elif is_new and (working := self._working.get(part.name)) is not None:
            working.parent, working.listed, working.checked = written.id, found, await _digest_repository(part)
        return await _report_backup(part, old, found, written, error)


def _describe_snapshot(part: Part, instant: str, size: int, *, is_dump: bool) -> Snapshot:
    """restic keeps whole seconds of the time."""
    job, second = part.job, times.parse_rfc3339(instant) // times.SECOND
    return Snapshot(
        time=times.rfc3339(second * times.SECOND), dump=is_dump, size=size, series=part.series, job=job.id,
        generation=job.generation, cause=job.cause, members=job.members, deployment=job.deployment, before=job.before,
    )  # fmt: skip


async def _digest_repository(part: Part) -> str:
    """Return "" unless the repository is in the cluster."""
    return await on_disk(LocalRepository(Path(part.access.repository)).digest_changes) if part.mirroring else ""


def _next_number(part: Part, found: list[Snapshot]) -> int:
    """A restored cluster knows fewer backups than its repository has. A backup without a number would sort before
    all that have one, so a repository that has numbers keeps them at every level."""
    last = max((it.number for it in found), default=0)
    return max(part.job.number, last + 1 if last else 0)


async def _report_backup(
    part: Part, before: list[Snapshot], found: list[Snapshot], written: Snapshot | None, error: str
) -> PartResult:
    """Return a backup job's result. Those of `before` that are not `found` any more have expired."""
    gone = newest_first(set(before).difference(found))
    result = await report_list(part, found)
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


async def _upload(part: Part, restic: Restic, snapshot: Snapshot, place: Path, parent: str, work: Path) -> None:
    """Store the copy in `place`. A dump is deleted afterwards."""
    try:
        async with room.guarded(*await _disks(part, work), otherwise=_ELSEWHERE):
            await restic.backup(place, part.name, snapshot, parent)
    except room.NoRoom:
        await programs.delete(place)
        try:
            await restic.drop_unfinished()
        except BackupError as error:
            log.warning("cannot delete the unfinished backup of %s: %s", part.name, error)
        raise
    if snapshot.dump:
        await programs.delete(place)
