"""Carries out one proof in its scratch folder. It removes nothing: the host's sweep does, however the proof ends."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from msgspec.structs import replace

from swarm_agent.backups import repository, restic_memory, room
from swarm_agent.backups.download import download
from swarm_agent.backups.errors import BackupError
from swarm_agent.backups.host_repositories import HostRepositories
from swarm_agent.backups.mirror import Mirror
from swarm_agent.backups.restic import DATA, Restic, ResticKilled
from swarm_agent.model.backup.backup_messages import Access, Part
from swarm_agent.model.backup.backups import Snapshot
from swarm_agent.model.backup.proof_messages import ProofOrder, ProofResult
from swarm_agent.model.backup.proofs import ProofPhase, ProofVerdict
from swarm_agent.model.errors import ClusterError, reason_of
from swarm_agent.system.background import race

from . import headroom
from .starts import ProofTools, ServiceStarts


@dataclass(slots=True)
class ProofWork:
    """`enter` tells the leader what the proof does now."""

    tools: ProofTools
    repositories: HostRepositories
    order: ProofOrder
    folder: Path
    enter: Callable[[ProofPhase], None]
    _seconds: dict[str, float] = field(default_factory=dict)
    _repairs: list[str] = field(default_factory=list)

    async def run(self) -> ProofResult:
        """A fault of the host or the engine postpones the proof."""
        restic_memory.set_priority(restic_memory.ResticPriority.BACKUP, lambda is_waiting: None)  # restores go first
        result, shortage = await race(self._prove(), headroom.watch(self.folder))
        cause = shortage if isinstance(shortage, Exception) else result
        if isinstance(cause, ClusterError | OSError):
            cause = ProofResult(ProofVerdict.POSTPONED, reason_of(cause))
        if isinstance(cause, BaseException):
            raise cause
        return replace(cause, restore_seconds=self._seconds, repairs=self._repairs)

    async def _prove(self) -> ProofResult:
        parts, copy = self.order.parts, self.order.copy
        space = self.order.spare + sum(_snapshot(part).size for part in parts)
        headroom.require(self.folder, space, max(headroom.LEAST_MEMORY, self._reserved_memory()))
        accesses, restored = {}, {}
        try:
            for part in parts:
                accesses[part.name] = await self._checked(part)
            self.enter(ProofPhase.RESTORING)
            for part in parts:
                restored[part.name] = await self._restore(part, accesses[part.name])
        except (room.NoRoom, ResticKilled):
            raise
        except BackupError as error:
            return ProofResult(ProofVerdict.FAILED, str(error), volume_id=part.volume_id)
        if copy is None:
            return ProofResult(ProofVerdict.READ if _snapshot(parts[0]).dump else ProofVerdict.RESTORED)
        return await ServiceStarts(self.tools, copy, restored, self.folder, self.enter).run()

    def _reserved_memory(self) -> int:
        resources = self.order.copy.task.spec.resources if self.order.copy is not None else None
        return resources.reservations.memory_bytes if resources is not None and resources.reservations else 0

    async def _checked(self, part: Part) -> Access:
        """The repository. One in the cluster is read whole on each host, and mended from its other copy."""
        if part.mirroring is None:
            return part.access
        async with self.repositories.held(part.name) as repo:
            mirror = Mirror(self.repositories, repo, part, lambda step: None)
            await mirror.gather()
            self._repairs += await mirror.mend()
        await self.repositories.look()
        return replace(part.access, repository=str(repo.path))

    async def _restore(self, part: Part, access: Access) -> Path:
        target, work = (self.folder / f"{kind}-{len(self._seconds)}" for kind in ("restored", "work"))
        target.mkdir()
        work.mkdir()
        began = time.monotonic()
        with repository.opened(access, work) as opened:
            await download(Restic(opened), _snapshot(part), target)
        self._seconds[part.volume_id] = time.monotonic() - began
        return target / DATA


def _snapshot(part: Part) -> Snapshot:
    if part.job.snapshot is None:
        raise headroom.Postponed("the leader named no backup")
    return part.job.snapshot
