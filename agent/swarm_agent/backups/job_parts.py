"""What the jobs of a host share, and how a job reports a repository's backups."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol

from swarm_agent.model.backup.backup_messages import Part, PartResult
from swarm_agent.model.backup.backups import MAX_LISTED, Snapshot, newest_first
from swarm_agent.system.engine import EngineHttp

from . import repository
from .host_repositories import HostRepositories
from .working_copies import WorkingCopies

BACKUPS_AT_ONCE = 2
"""Each takes the space of its volumes. restic_memory.py limits the processes."""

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
    working_copies: WorkingCopies
    turns: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(BACKUPS_AT_ONCE))
    copying: asyncio.Lock = field(default_factory=asyncio.Lock)


async def report_list(part: Part, found: list[Snapshot]) -> PartResult:
    """Return the result with the newest backups, and with those that a rollback may need."""
    on_host = bool(found) and await repository.is_on_host(part.access.repository)
    chosen = sorted(found, key=lambda it: it.job not in part.spared)[:MAX_LISTED]
    return PartResult(volume_id=part.volume_id, snapshots=newest_first(chosen), on_host=on_host)
